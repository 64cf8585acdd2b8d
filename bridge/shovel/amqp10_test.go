package shovel_test

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	"warren/mq/amqp10/codec"
	"warren/node/settings"
	"warren/test/harness/amqp10"
	"warren/test/sim/linktest"
)

// between returns a shovel within one cluster from the queue "in" to the queue "out", with further keys.
func between(srcProtocol, destProtocol string, keys object) object {
	value := localShovel(object{"src-protocol": srcProtocol, "dest-protocol": destProtocol})
	for end, queue := range map[string]string{"src-": "in", "dest-": "out"} {
		if value[end+"protocol"] == "amqp10" {
			value[end+"address"] = "/queues/" + queue
		} else {
			value[end+"queue"] = queue
		}
	}
	maps.Copy(value, keys)
	return value
}

func withInAndOut(t *testing.T, test func(t *testing.T, c *linktest.Cluster)) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.DeclareQueue("in", nil)
		c.DeclareQueue("out", nil)
		test(t, c)
	})
}

func beginSession(t *testing.T, c *linktest.Cluster) *v10test.Session {
	nc, err := c.DialAMQP(t.Context(), c.Node(0))
	if err != nil {
		t.Fatal(err)
	}
	return v10test.Begin(t, nc)
}

func section(code uint64, value any) []byte {
	return amqp10.Append(codec.AppendDescriptor(nil, code), value)
}

// expectMessagesWhole sends messages that AMQP 0-9-1 cannot represent to "in", and expects them in "out".
func expectMessagesWhole(t *testing.T, c *linktest.Cluster, largeBytes int) {
	const footer = 0x78
	annotations := section(amqp10.MessageAnnotations, amqp10.Map{amqp10.Symbol("x-cc"), amqp10.List{"copy"}})
	properties := section(amqp10.Properties, amqp10.List{[]byte{1}, nil, "to", "subject"})
	large := bytes.Repeat([]byte("0123456"), largeBytes/7)
	producer, consumer := beginSession(t, c), beginSession(t, c)
	sender := producer.AttachSender("/queues/in")
	consumer.Grant(consumer.AttachReceiver("/queues/out"), 9)
	for i, rest := range [][]byte{
		nil,
		section(amqp10.Value, "text"),
		section(amqp10.Value, large),
		section(amqp10.ApplicationProperties, amqp10.Map{"long", strings.Repeat("h", 200<<10)}),
		slices.Concat(v10test.Data([]byte("a")), v10test.Data(large), section(footer, amqp10.Map{amqp10.Symbol("x-sum"), "1"})),
	} {
		producer.Transfer(wire.Transfer{Handle: sender}, slices.Concat(annotations, properties, rest))
		v10test.Expect[*wire.Disposition](producer)
		if _, got := consumer.Receive(); !bytes.HasSuffix(got, slices.Concat(properties, rest)) || !bytes.Contains(got, []byte("x-original-cc")) {
			t.Errorf("message %d arrived as %.400q", i, got)
		}
	}
}

func TestAMQP10MessageStaysWhole(t *testing.T) {
	for _, protocols := range [][2]string{{"local", "local"}, {"amqp10", "amqp10"}, {"amqp10", "amqp091"}, {"amqp091", "amqp10"}} {
		t.Run(protocols[0]+" to "+protocols[1], func(t *testing.T) {
			withInAndOut(t, func(t *testing.T, c *linktest.Cluster) {
				c.SetParameter("shovel", "s", between(protocols[0], protocols[1], object{"dest-add-forward-headers": true, "dest-add-timestamp-header": true}))
				expectMessagesWhole(t, c, 300<<10)
				if once := c.AwaitShovel("s", "running")["exactly_once"]; once != (protocols[0] == "local") {
					t.Errorf("exactly_once is %v", once)
				}
			})
		})
	}
}

func TestAMQP10MessageLargerThanBudgetStaysWhole(t *testing.T) {
	smallHost := func(cluster int, cfg *settings.Config) {
		if cluster == 0 {
			cfg.MemoryHighWatermarkBytes = 1
		}
	}
	for _, protocol := range []string{"local", "amqp10"} {
		t.Run(protocol, func(t *testing.T) {
			linktest.RunWith(t, []int{1, 1}, smallHost, func(t *testing.T, c []*linktest.Cluster) {
				host, broker := c[0], c[1]
				broker.DeclareQueue("in", nil)
				broker.DeclareQueue("out", nil)
				host.SetParameter("shovel", "s", between(protocol, protocol, object{"src-uri": broker.URIs(), "dest-uri": broker.URIs()}))
				expectMessagesWhole(t, broker, int(linksAccount(host).Limit)+100)
				host.Await("the shovel to release its memory", func() bool { return linksAccount(host).Used == 0 })
			})
		})
	}
}

func TestAMQP10DestinationEditsMessage(t *testing.T) {
	withInAndOut(t, func(t *testing.T, c *linktest.Cluster) {
		c.With(func(ch *amqp091.Channel) error {
			return ch.Publish("", "in", false, false, amqp091.Publishing{MessageId: "id", ContentType: "old", Headers: amqp091.Table{"a": "old", "b": "kept"}})
		})
		c.SetParameter("shovel", "s", between("amqp091", "amqp10", object{
			"dest-properties": object{"content_type": "new", "creation_time": 5000}, "dest-application-properties": object{"a": 1},
			"dest-message-annotations": object{"x-opt-partition-key": "p"}, "dest-add-forward-headers": true,
		}))
		d := c.Drain("out", 1)[0]
		got := fmt.Sprint([]any{d.MessageId, d.ContentType, d.Timestamp.Unix(), d.Headers["a"], d.Headers["b"], d.Headers["x-opt-partition-key"], d.Headers["x-opt-shovel-name"]})
		if want := "[id new 5 1 kept p s]"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestAMQP10SourceStopsAfterCount(t *testing.T) {
	withInAndOut(t, func(t *testing.T, c *linktest.Cluster) {
		c.Publish("", "in", linktest.Numbered(5)...)
		c.SetParameter("shovel", "s", between("amqp10", "amqp10", object{"src-delete-after": 3}))
		awaitShovelDeleted(c)
		expectBodies(t, c.Drain("out", 3), "0", "1", "2")
		expectBodies(t, c.Drain("in", 2), "3", "4")
	})
}

func TestUnroutableMessageOutlastsLostConnections(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		host, source := c[0], c[1]
		source.DeclareQueue("in", amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 1})
		source.Publish("", "in", "kept")
		host.SetParameter("shovel", "s", between("amqp10", "amqp10", object{"src-uri": source.URIs(), "dest-address": "/exchanges/amq.fanout"}))
		for range 3 {
			host.Await("the destination to release the message", func() bool {
				return strings.Contains(fmt.Sprint(host.AwaitShovel("s", "running")["blocked"]), "releases")
			})
			host.Reset(source)
			<-time.After(time.Second)
		}
		host.DeclareQueue("out", nil)
		host.Bind("out", "", "amq.fanout")
		expectBodies(t, host.Drain("out", 1), "kept")
	})
}

func TestMalformedAMQP10MessageStaysAtSource(t *testing.T) {
	withInAndOut(t, func(t *testing.T, c *linktest.Cluster) {
		twoValues := bytes.Repeat(section(amqp10.Value, "v"), 2)
		c.Publish("", "in", "before")
		c.With(func(ch *amqp091.Channel) error {
			return ch.Publish("", "in", false, false, amqp091.Publishing{Type: "amqp-1.0", Body: twoValues})
		})
		c.AwaitReady("in", 2)
		c.SetParameter("shovel", "s", between("amqp10", "local", object{"reconnect-delay": 0}))
		awaitTerminationReason(c, "cannot be read")
		expectBodies(t, c.Drain("out", 1), "before")
		expectBodies(t, c.Drain("in", 1), string(twoValues))
	})
}

func TestAMQP10FailureIsExplained(t *testing.T) {
	withInAndOut(t, func(t *testing.T, c *linktest.Cluster) {
		remote := c.URIs()[0]
		anonymous := strings.Replace(remote, "guest:guest@", "", 1)
		for reason, keys := range map[string]object{
			"no queue 'from'":       {"src-address": "/queues/from"},
			"no queue 'to'":         {"dest-address": "/queues/to"},
			"check the credentials": {"src-uri": strings.Replace(remote, ":guest", ":wrong", 1)},
			`"vhost:missing"`:       {"src-uri": remote + "?hostname=vhost:missing&connection_attempts=3"},
			"put a login":           {"src-uri": anonymous},
			"requires SASL":         {"src-uri": anonymous + "?sasl=none"},
		} {
			c.SetParameter("shovel", "s", between("amqp10", "amqp10", keys))
			awaitTerminationReason(c, reason)
		}
		if !strings.Contains(c.Log(), "connection_attempts") {
			t.Error("the log has no warning about the ignored parameter")
		}
	})
}

func TestUnsupportedAMQP10SettingIsRefusedButImported(t *testing.T) {
	withInAndOut(t, func(t *testing.T, c *linktest.Cluster) {
		for key, value := range map[string]object{
			"src-delete-after":  between("amqp10", "local", object{"src-delete-after": "queue-length"}),
			"src-consumer-args": between("amqp10", "local", object{"src-consumer-args": object{"x-priority": 1}}),
			"dedup-key":         between("amqp10", "local", object{"dedup-key": "message-id"}),
			"dest-properties":   between("local", "amqp10", object{"dest-properties": object{"subject": 1}}),
		} {
			status, response := c.Request(http.MethodPut, "/api/parameters/shovel/%2F/s", object{"value": value})
			if status != http.StatusBadRequest || !bytes.Contains(response, []byte(key)) {
				t.Errorf("%s: status %d: %s", key, status, response)
			}
			c.Do(http.MethodPost, "/api/definitions", object{"parameters": []object{{"component": "shovel", "vhost": "/", "name": "s", "value": value}}}, nil)
			awaitTerminationReason(c, key)
		}
	})
}

func TestAMQP10EndsHaveTheirAuthorsPermissions(t *testing.T) {
	withInAndOut(t, func(t *testing.T, c *linktest.Cluster) {
		c.Do(http.MethodPut, "/api/vhosts/other", object{}, nil)
		c.Do(http.MethodPut, "/api/users/maker", object{"password": "maker", "tags": "policymaker"}, nil)
		c.Do(http.MethodPut, "/api/permissions/%2F/maker", object{"configure": "^$", "write": "^amq.default$", "read": "^in$"}, nil)
		c.User = "maker"
		for key, value := range map[string]string{"src-address": "/queues/out", "dest-address": "/exchanges/amq.topic/k", "src-uri": "amqp://?hostname=vhost:other"} {
			status, response := c.Request(http.MethodPut, "/api/parameters/shovel/%2F/s", object{"value": between("amqp10", "amqp10", object{key: value})})
			if status < http.StatusBadRequest || !bytes.Contains(response, []byte(key)) {
				t.Errorf("%s: status %d: %s", key, status, response)
			}
		}
		c.SetParameter("shovel", "s", between("amqp10", "local", object{"dest-predeclared": true}))
		c.User = ""
		c.Publish("", "in", "allowed")
		expectBodies(t, c.Drain("out", 1), "allowed")
		c.With(func(ch *amqp091.Channel) error {
			return ch.Publish("", "in", false, false, amqp091.Publishing{UserId: "guest"})
		})
		awaitTerminationReason(c, "user_id")
	})
}

func TestLoopThroughAMQP10AddressIsDetected(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.SetParameter("shovel", "s", localShovel(object{"src-exchange": "amq.fanout", "dest-protocol": "amqp10", "dest-address": "/exchanges/amq.fanout"}))
		c.AwaitShovel("s", "running")
		c.Publish("amq.fanout", "", "once")
		awaitTerminationReason(c, "into its own source")
	})
}

func TestLoopThroughOwnAMQP10PortIsDetected(t *testing.T) {
	withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
		c.SetParameter("shovel", "s", object{"src-uri": "amqp://", "src-exchange": "amq.fanout",
			"dest-uri": c.URIs(), "dest-protocol": "amqp10", "dest-address": "/exchanges/amq.fanout"})
		c.AwaitShovel("s", "running")
		c.Publish("amq.fanout", "", "once")
		awaitTerminationReason(c, "into its own source")
	})
}

func TestChangeToAMQP10SourceForwardsFormerBacklog(t *testing.T) {
	withInAndOut(t, func(t *testing.T, c *linktest.Cluster) {
		c.SetParameter("shovel", "s", localShovel(object{"src-exchange": "amq.fanout", "dest-protocol": "amqp10", "dest-address": "/queues/missing"}))
		c.AwaitShovel("s", "terminated")
		c.Publish("amq.fanout", "", "backlog")
		c.Publish("", "in", "new")
		c.SetParameter("shovel", "s", between("amqp10", "amqp10", nil))
		expectBodies(t, c.Drain("out", 2), "backlog", "new")
	})
}

func TestBlockedShovelTakesNoMoreFromAMQP10Source(t *testing.T) {
	for name, room := range map[string]int{"from the start": 0, "after a message": 1} {
		t.Run(name, func(t *testing.T) {
			withSingleNode(t, func(t *testing.T, c *linktest.Cluster) {
				c.DeclareQueue("in", nil)
				c.DeclareQueue("out", nil)
				c.SetPolicy("full", "^out$", "queues", object{"max-length": 1 + room, "overflow": "reject-publish"})
				c.Publish("", "out", "old")
				c.Publish("", "in", "a", "b")
				c.SetParameter("shovel", "s", between("amqp10", "amqp091", nil))
				<-time.After(10 * time.Second)
				c.Publish("", "in", "c", "d")
				<-time.After(10 * time.Second)
				if got, want := c.Ready("in"), 3-room; got != want {
					t.Errorf("the source has %d ready messages, want %d", got, want)
				}
				c.SetPolicy("full", "^out$", "queues", object{"max-length": 100})
				expectBodies(t, c.Drain("out", 5), "old", "a", "b", "c", "d")
			})
		})
	}
}
