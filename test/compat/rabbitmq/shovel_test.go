package rabbitmq

import (
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

var quorumArgs = amqp091.Table{"x-queue-type": "quorum"}

// setShovel creates the shovel "s" at host, from queue "in" to queue "out". Entries in overrides replace
// those of the definition, and a nil value removes a key.
func setShovel(host, from, to *broker, overrides object) {
	host.t.Helper()
	uri := func(b *broker) string {
		if b == host {
			return b.localURI()
		}
		return b.uri
	}
	value := object{"src-uri": uri(from), "src-queue": "in", "dest-uri": uri(to), "dest-queue": "out"}
	for key, v := range overrides {
		if value[key] = v; v == nil {
			delete(value, key)
		}
	}
	host.setParameter("shovel", "s", value)
}

func TestShovelKeepsOrderAndEveryField(t *testing.T) {
	for _, name := range []string{"Warren pushes", "Warren pulls", "RabbitMQ pushes", "RabbitMQ pulls"} {
		t.Run(name, func(t *testing.T) {
			peer, host := newBrokers(t)
			if strings.HasPrefix(name, "RabbitMQ") {
				host, peer = peer, host
			}
			from, to := host, peer
			if strings.HasSuffix(name, "pulls") {
				from, to = to, from
			}
			from.declareQueue("in", quorumArgs)
			from.publish("", "in", numberedMessages(3000)...)
			setShovel(host, from, to, object{"dest-add-forward-headers": true, "dest-add-timestamp-header": true})
			checkNumberedMessages(t, to.drain("out", 3000))

			from.publish("", "in", messageWithAllFields())
			d := to.drain("out", 1)[0]
			checkAllFields(t, d)
			if _, ok := d.Headers["x-shovelled-timestamp"].(int64); !ok || strings.Contains(fmt.Sprint(d.Headers["x-shovelled"]), "guest") {
				t.Errorf("the shovel's headers are wrong: %v", d.Headers)
			}
		})
	}
}

func TestShovelForwardHeaderMatchesRabbitMQ(t *testing.T) {
	rabbit, warren := newBrokers(t)
	var entries []amqp091.Table
	for _, b := range []*broker{rabbit, warren} {
		setShovel(b, b, b, object{"src-queue": nil, "src-exchange": "amq.topic", "src-exchange-key": "#", "add-forward-headers": true})
		b.awaitStatus("shovels", func(s object) bool { return s["state"] == "running" })
		b.publish("amq.topic", "k", numberedMessages(1)...)
		entry := b.drain("out", 1)[0].Headers["x-shovelled"].([]any)[0].(amqp091.Table)
		entry["shovelled-by"] = entry["shovelled-by"] != ""
		entries = append(entries, entry)
	}
	if !reflect.DeepEqual(entries[0], entries[1]) {
		t.Errorf("RabbitMQ wrote %v, Warren wrote %v", entries[0], entries[1])
	}
}

func TestFailingShovelPreservesDeliveryLimit(t *testing.T) {
	rabbit, warren := newBrokers(t)
	rabbit.declareQueue("in", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 2})
	rabbit.publish("", "in", numberedMessages(50)...)
	setShovel(warren, rabbit, warren, object{"dest-queue": nil, "dest-exchange": "late", "reconnect-delay": 0.05})
	warren.awaitStatus("shovels", func(s object) bool { return strings.Contains(fmt.Sprint(s["reason"]), "no exchange 'late'") })
	rabbit.awaitStatus("queues", func(q object) bool {
		stats, _ := q["message_stats"].(object)
		redelivered, _ := stats["redeliver"].(float64)
		return redelivered >= 10*50
	})
	warren.declareQueue("out", nil)
	setShovel(warren, rabbit, warren, nil)
	checkNumberedMessages(t, warren.drain("out", 50))
}

func TestShovelWaitsForFullDestination(t *testing.T) {
	rabbit, warren := newBrokers(t)
	rabbit.declareQueue("out", amqp091.Table{"x-max-length": 10, "x-overflow": "reject-publish"})
	warren.declareQueue("in", nil)
	warren.publish("", "in", numberedMessages(30)...)
	setShovel(warren, warren, rabbit, nil)
	seen := map[string]bool{}
	for range 3 {
		for _, d := range rabbit.drain("out", 10) {
			seen[string(d.Body)] = true
		}
	}
	if len(seen) != 30 {
		t.Errorf("%d of 30 messages arrived", len(seen))
	}
}

func TestShovelSurvivesDestinationDeletion(t *testing.T) {
	rabbit, warren := newBrokers(t)
	setShovel(warren, warren, rabbit, object{"reconnect-delay": 1})
	warren.awaitStatus("shovels", func(s object) bool { return s["state"] == "running" })
	rabbit.mustRequest(http.MethodDelete, "/api/queues/"+rabbit.vhost+"/out", nil, nil)
	warren.publish("", "in", numberedMessages(100)...)
	checkNumberedMessages(t, rabbit.drain("out", 100))
}

func TestShovelDeleteAfterWithDedupKey(t *testing.T) {
	rabbit, warren := newBrokers(t)
	rabbit.declareQueue("in", quorumArgs)
	rabbit.publish("", "in", append(numberedMessages(100), numberedMessages(150)...)...)
	setShovel(warren, rabbit, warren, object{"dedup-key": "message-id", "src-delete-after": 220})
	harness.Await(t, "the shovel to delete itself", func() bool {
		status, _ := warren.request(http.MethodGet, warren.parameterPath("shovel", "s"), nil)
		return status == http.StatusNotFound
	}, func() string { return fmt.Sprint(warren.readyCount("out")) })
	checkNumberedMessages(t, warren.drain("out", 120))
	rabbit.awaitReady("in", 30)
}

func TestShovelDeletesSourceQueue(t *testing.T) {
	rabbit, warren := newBrokers(t)
	setShovel(warren, rabbit, warren, object{"src-queue": nil, "src-exchange": "amq.fanout"})
	var queue string
	rabbit.awaitStatus("queues", func(q object) bool {
		queue = q["name"].(string)
		return q["durable"] == true && strings.HasPrefix(queue, "shovel: ")
	})
	warren.mustRequest(http.MethodDelete, warren.parameterPath("shovel", "s"), nil, nil)
	rabbit.awaitReady(queue, -1)
}

// RabbitMQ supports conditional deletion only for classic queues.
func TestShovelForwardsBacklogAfterEdit(t *testing.T) {
	for kind, wantRemaining := range map[string]int{"classic": -1, "quorum": 0} {
		t.Run(kind, func(t *testing.T) {
			rabbit, warren := newBrokers(t)
			setShovel(warren, rabbit, warren, object{
				"src-queue": nil, "src-exchange": "amq.fanout", "src-queue-args": object{"x-queue-type": kind}, "dest-uri": "amqp:///missing",
			})
			warren.awaitStatus("shovels", func(s object) bool { return strings.Contains(fmt.Sprint(s["reason"]), "destination") })
			var queue string
			rabbit.awaitStatus("queues", func(q object) bool {
				queue = q["name"].(string)
				return true
			})
			rabbit.publish("amq.fanout", "", amqp091.Publishing{Body: []byte("backlog")})
			rabbit.declareQueue("in", nil)
			rabbit.publish("", "in", amqp091.Publishing{Body: []byte("new")})
			setShovel(warren, rabbit, warren, nil)
			warren.drain("out", 2)
			rabbit.publish("amq.fanout", "", amqp091.Publishing{Body: []byte("unbound")})
			rabbit.awaitReady(queue, wantRemaining)
		})
	}
}
