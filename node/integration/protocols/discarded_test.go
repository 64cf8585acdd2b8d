package protocols

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/amqp/v10/wire"
	"warren/management/diagnosis"
	"warren/management/timeline"
	"warren/node/nodetest"
)

// pipeline sends what f does on a channel in one write, as a client does that has not yet heard of its error.
func (n erringNode) pipeline(f func(ch *amqp091.Channel)) {
	nc := &heldConn{Conn: n.dial(n.AMQP)}
	c, err := amqp091.Open(nc, amqp091.Config{SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: "guest", Password: "guest"}}, Vhost: "/"})
	nodetest.MustSucceed(n.T, err)
	n.T.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	nodetest.MustSucceed(n.T, err)

	nc.held = []byte{}
	f(ch)
	nc.release(n.T)
}

func (n erringNode) publishThree(ch *amqp091.Channel, exchange string) {
	for range 3 {
		n.publish(ch, exchange, 1)
	}
}

func (n erringNode) transaction() *amqp091.Channel {
	ch, err := n.Dial("transactional").Channel()
	nodetest.MustSucceed(n.T, err)
	nodetest.MustSucceed(n.T, ch.Tx())
	return ch
}

func stompSend(destination, headers string) string {
	return "SEND\ndestination:" + destination + "\ncorrelation-id:id\n" + headers + "\n"
}

// discards has mistakes that each lose three messages with the ID "id", and the cause that doctor must give.
var discards = map[string]struct {
	provoke func(n erringNode)
	cause   string
}{
	"AMQP 0-9-1 closed channel": {func(n erringNode) {
		n.pipeline(func(ch *amqp091.Channel) {
			_ = ch.Ack(7, false)
			n.publishThree(ch, "amq.direct")
		})
	}, "3 publishes of guest were refused, and may be lost: discarded after basic.ack had failed: unknown delivery tag 7"},

	"AMQP 0-9-1 missing exchange": {func(n erringNode) {
		n.pipeline(func(ch *amqp091.Channel) { n.publishThree(ch, "odrers") })
	}, "3 publishes of guest were refused, and may be lost: no exchange 'odrers'"},

	"AMQP 0-9-1 closed connection": {func(n erringNode) {
		n.pipeline(func(ch *amqp091.Channel) {
			_ = ch.Publish("", "orders", false, true, amqp091.Publishing{MessageId: "id"})
			n.publish(ch, "amq.direct", 1)
			n.publish(ch, "amq.direct", 1)
		})
	}, "3 publishes of guest were refused, and may be lost: immediate=true"},

	"AMQP 0-9-1 open transaction": {func(n erringNode) {
		ch := n.transaction()
		n.publish(ch, "amq.direct", 1)
		n.publish(ch, "amq.direct", 1)
		n.publish(ch, "odrers", 1)
	}, "3 publishes of guest were refused, and may be lost: no exchange 'odrers'"},

	"AMQP 0-9-1 commit": {func(n erringNode) {
		ch := n.transaction()
		nodetest.MustSucceed(n.T, ch.ExchangeDeclare("brief", "fanout", false, false, false, false, nil))
		n.publishThree(ch, "brief")
		nodetest.MustSucceed(n.T, ch.ExchangeDelete("brief", false, false))
		_ = ch.TxCommit()
	}, "discarded after a commit had failed: no exchange 'brief'"},

	"AMQP 1.0 ended session": {func(n erringNode) {
		s := n.amqp10().Session
		l := s.AttachSender("")
		for range 3 {
			s.Transfer(wire.Transfer{Handle: l}, amqp10Message("/exchanges/amq.direct/k", 1))
		}
	}, "write permission"},

	"MQTT closed connection": {func(n erringNode) {
		n.mqtt(mqttMessage(false), mqttMessage(false), mqttMessage(false))
	}, "3 publishes of app were refused"},

	"STOMP rejected frames": {func(n erringNode) {
		n.stomp("app-secret", stompSend("/bogus/x", ""), stompSend("/exchange/o", "priority:abc\n"), stompSend("/exchange/o", "transaction:none\n"))
	}, "Header 'priority' must be"},

	"STOMP closed connection": {func(n erringNode) {
		send := stompSend("/exchange/o/k", "")
		n.stomp("app-secret", "SUBSCRIBE\nid:s\ndestination:/amq/queue/odrers\n\n", send, send, send)
	}, "3 publishes of app were refused, and may be lost: discarded after SUBSCRIBE had failed"},
}

func TestDiscardedPublishesAreCountedAndFound(t *testing.T) {
	for name, c := range discards {
		t.Run(name, func(t *testing.T) {
			nodetest.RunSimulated(t, func(t *testing.T) {
				n := startErringNode(t)
				c.provoke(n)
				nodetest.PassTime(t, 3*time.Second)

				if out, err := n.RunCtl("doctor", nil); err == nil || !strings.Contains(out, c.cause) {
					t.Errorf("doctor = %v, %s", err, out)
				}

				var listing timeline.Listing
				n.API("guest").Decode(t, http.StatusOK, "GET", "/api/warren/timeline?kind=client_error", nil, &listing)
				var counted uint64
				for _, e := range listing.Entries {
					if e.Level == diagnosis.Warning {
						counted += e.Count
					}
				}

				var found timeline.Found
				n.API("guest").Decode(t, http.StatusOK, "GET", "/api/warren/find-message?id=id", nil, &found)
				if counted != 3 || len(found.Matches) != 3 {
					t.Errorf("%d messages are counted and %d are found, want 3", counted, len(found.Matches))
				}
			})
		})
	}
}
