//go:build external

package migration

import (
	"fmt"
	"net/http"
	"os"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
)

// A migration resets the expiry timer of a quorum queue on RabbitMQ by briefly consuming from it. While that
// consumer holds a message, a full queue appears to have capacity for another. This must not cause a message
// to be dropped.
func TestRenewalDropsNothingFromFullQueue(t *testing.T) {
	if os.Getenv("RABBITMQ_URL") == "" {
		t.Skip("only RabbitMQ's quorum queues are renewed by a consumer")
	}
	const count, limit = 5, 3
	b := newTestbed(t)
	b.liftDeliveryLimit()
	b.proxy.maxBytesBeforeCut, b.proxy.latency = 1, 100*time.Millisecond
	source := confirmChannel(t, b.connect(b.sourceAMQP[0].Host))
	check(t, source.ExchangeDeclare(exchange, "direct", true, false, false, false, nil))
	var queues []*queue
	for i := range count {
		q := newQueue(t, fmt.Sprint("q", i), count, false)
		_, err := source.QueueDeclare(q.name, true, false, false, false, amqp.Table{"x-queue-type": "quorum", "x-max-length": limit})
		check(t, err)
		check(t, source.QueueBind(q.name, q.name, exchange, false, nil))
		check(t, q.publish(source, limit))
		queues = append(queues, q)
	}
	b.migrate(append([]string{"start"}, b.sourceArgs()...)...)
	b.awaitQueues("the links run", func(api.MigrationQueue) bool { return true })
	b.callSourceAPI(http.MethodPut, "/api/policies/"+vhost+"/hour", map[string]any{
		"pattern": "^q", "apply-to": "queues", "definition": map[string]int64{"expires": time.Hour.Milliseconds()},
	})
	warren := confirmChannel(t, b.connect(b.cluster.Node(1).AMQP()))
	for _, q := range queues {
		check(t, q.publish(warren, 1))
	}
	<-time.After(45 * time.Second) // covers one renewal of each queue
	b.migrate("abandon")
	for _, q := range queues {
		q.drain(source)
		q.drain(warren)
		if confirmed, lost, _ := q.messageCounts(); lost > 0 {
			t.Errorf("%s: %d of %d confirmed messages were lost", q.name, lost, confirmed)
		}
	}
}
