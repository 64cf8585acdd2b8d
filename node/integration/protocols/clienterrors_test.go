package protocols

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/amqp/v10/v10test"
	"warren/amqp/v10/wire"
	mqttwire "warren/frontend/mqtt/wire"
	streamwire "warren/frontend/stream/wire"
	"warren/management/timeline"
	"warren/mq"
	"warren/mq/chunk"
	"warren/node/listener"
	"warren/node/nodetest"
)

const messageBytesMax = 1000

// erringNode serves all protocols. Its user app may write to the names that begin with "o", and may declare one more queue.
type erringNode struct{ *nodetest.Node }

func startErringNode(t *testing.T) erringNode {
	cfg := nodetest.SingleNodeConfig(t, "one")
	cfg.MQTT.Listen, cfg.STOMP.Listen, cfg.Stream.Listen = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.MaxMessageBytes = messageBytesMax
	n := nodetest.Start(t, cfg).AwaitReady()

	nodetest.Declare(t, n.Channel(), "orders")
	n.DeclareStream("offsets", amqp091.Table{})
	n.ExpectCtl("", "add_user", "app", "app-secret")
	n.ExpectCtl("", "set_user_tags", "app", "management")
	n.ExpectCtl("", "set_permissions", "app", "^o", "^o", "^o")
	n.ExpectCtl("", "set_vhost_limits", `{"max-queues": 2}`)
	return erringNode{n}
}

func (n erringNode) dial(address string) net.Conn {
	nc, err := n.DialTCP("tcp", address)
	nodetest.MustSucceed(n.T, err)
	n.T.Cleanup(func() { nc.Close() })
	return nc
}

func (n erringNode) connection() *amqp091.Connection {
	c, err := n.TryDial("app:app-secret")
	nodetest.MustSucceed(n.T, err)
	n.T.Cleanup(func() { c.Close() })
	return c
}

func (n erringNode) channel() *amqp091.Channel {
	ch, err := n.connection().Channel()
	nodetest.MustSucceed(n.T, err)
	return ch
}

func (n erringNode) publish(ch *amqp091.Channel, exchange string, bodyBytes int) {
	_ = ch.Publish(exchange, "k", false, false, amqp091.Publishing{MessageId: "id", Body: make([]byte, bodyBytes)})
}

func (n erringNode) amqp10() v10test.Management {
	return manage(n.Node, v10test.Login{User: "app", Password: "app-secret"})
}

func (n erringNode) stomp(password string, frames ...string) {
	nc := n.dial(n.PortAddress(listener.STOMP, 0))
	go func() { _, _ = io.Copy(io.Discard, nc) }()
	fmt.Fprintf(nc, "CONNECT\naccept-version:1.2\nlogin:app\npasscode:%s\n\n\x00%s\x00", password, strings.Join(frames, "\x00"))
}

func (n erringNode) mqtt(packets ...mqttwire.Packet) {
	c := nodetest.MustConnectMQTT(n.T, n.DialMQTT(), &mqttwire.Connect{ClientID: "c", User: "app", Password: "app-secret", CleanStart: true})
	nodetest.MustSucceed(n.T, c.Send(packets...))
}

func (n erringNode) streams() *streamwire.Client {
	c, err := streamwire.Connect(n.dial(n.Stream), "app", "app-secret", "/")
	nodetest.MustSucceed(n.T, err)
	return c
}

func (n erringNode) publishOverHTTP(exchange string) {
	body := `{"properties": {"message_id": "id"}, "routing_key": "k", "payload": "", "payload_encoding": "string"}`
	n.RequestAs("app", "POST", "/api/exchanges/%2f/"+exchange+"/publish", body)
}

func amqp10Message(to string, bodyBytes int) []byte {
	return append(v10test.Addressing{MessageID: "id", To: to}.Section(), v10test.Data(make([]byte, bodyBytes))...)
}

func mqttMessage(retain bool) *mqttwire.Publish {
	return &mqttwire.Publish{Topic: []byte("t"), Retain: retain, Properties: mqttwire.Properties{}.WithString(mqttwire.CorrelationData, "id")}
}

// clientErrors has the events that each mistake leaves, as "via action reason object level", and the record of its message.
var clientErrors = map[string]struct {
	provoke       func(n erringNode)
	event, record string
}{
	"AMQP 0-9-1 login": {
		func(n erringNode) { _, _ = n.TryDial("app:wrong") },
		"amqp login login_refused  notice", "",
	},
	"AMQP 0-9-1 vhost": {
		func(n erringNode) { _, _ = n.ConnectAs("app:app-secret", "typo") },
		"amqp connection.open access_refused  notice", "",
	},
	"AMQP 0-9-1 other argument": {
		func(n erringNode) {
			_, _ = n.channel().QueueDeclare("orders", true, false, false, false, amqp091.Table{"x-message-ttl": 5})
		},
		"amqp queue.declare precondition_failed orders notice", "",
	},
	"AMQP 0-9-1 limit of queues": {
		func(n erringNode) { _, _ = n.channel().QueueDeclare("other", true, false, false, false, nil) },
		"amqp queue.declare limit_reached other notice", "",
	},
	"AMQP 0-9-1 limit of channels": {
		func(n erringNode) {
			n.ExpectCtl("", "set_user_limits", "app", `{"max-channels": 0}`)
			_, _ = n.connection().Channel()
		},
		"amqp channel.open limit_reached  notice", "",
	},
	"AMQP 0-9-1 unknown delivery tag": {
		func(n erringNode) { _ = n.channel().Ack(7, false) },
		"amqp basic.ack precondition_failed  notice", "",
	},
	"AMQP 0-9-1 missing exchange": {
		func(n erringNode) { n.publish(n.channel(), "odrers", 1) },
		"amqp basic.publish not_found odrers warning", "no_exchange odrers",
	},
	"AMQP 0-9-1 publish and close": {
		func(n erringNode) {
			c := n.connection()
			ch, _ := c.Channel()
			n.publish(ch, "odrers", 1)
			c.Close()
		},
		"amqp basic.publish not_found odrers warning", "no_exchange odrers",
	},
	"AMQP 0-9-1 transaction": {
		func(n erringNode) {
			ch := n.channel()
			nodetest.MustSucceed(n.T, ch.Tx())
			n.publish(ch, "amq.direct", 1)
		},
		"amqp basic.publish access_refused amq.direct warning", "forbidden amq.direct",
	},
	"AMQP 0-9-1 size": {
		func(n erringNode) { n.publish(n.channel(), "out", 2*messageBytesMax) },
		"amqp basic.publish precondition_failed  warning", "invalid out",
	},

	"AMQP 1.0 login": {
		func(n erringNode) { _, _ = n.ConnectAMQP10("", v10test.Login{User: "app", Password: "wrong"}) },
		"amqp10 login login_refused  notice", "",
	},
	"AMQP 1.0 other argument": {
		func(n erringNode) {
			m := n.amqp10()
			m.Call("GET", "/queues/other", nil, "404")
			m.Call("PUT", "/queues/orders", withArguments(mq.Field{Key: "x-message-ttl", Value: int32(5)}), "409")
		},
		"amqp10 management precondition_failed orders notice", "",
	},
	"AMQP 1.0 missing target": {
		func(n erringNode) {
			n.amqp10().Attach(&wire.Attach{Source: &wire.Source{}, Target: &wire.Target{Terminus: wire.Terminus{Address: "/exchanges/odrers"}}})
		},
		"amqp10 attach not_found odrers notice", "",
	},
	"AMQP 1.0 missing exchange": {
		func(n erringNode) {
			s := n.amqp10().Session
			outcomeOfTransfer(s, s.AttachSender(""), amqp10Message("/exchanges/odrers/k", 1))
		},
		"amqp10 transfer not_found odrers warning", "no_exchange odrers",
	},
	"AMQP 1.0 malformed address": {
		func(n erringNode) {
			s := n.amqp10().Session
			outcomeOfTransfer(s, s.AttachSender(""), amqp10Message("", 1))
		},
		"amqp10 transfer precondition_failed  warning", "invalid amq.default",
	},

	"MQTT login": {
		func(n erringNode) {
			nodetest.TryMQTT(n.T, n.DialMQTT(), &mqttwire.Connect{ClientID: "c", User: "app", Password: "wrong"})
		},
		"mqtt login login_refused  notice", "",
	},
	"MQTT publish": {
		func(n erringNode) { n.mqtt(mqttMessage(false)) },
		"mqtt PUBLISH access_refused amq.topic warning", "forbidden amq.topic",
	},
	"MQTT retain and disconnect": {
		func(n erringNode) { n.mqtt(mqttMessage(true), &mqttwire.Disconnect{}) },
		"mqtt PUBLISH access_refused amq.topic warning", "forbidden amq.topic",
	},

	"STOMP login": {
		func(n erringNode) { n.stomp("wrong") },
		"stomp login login_refused  notice", "",
	},
	"STOMP missing queue": {
		func(n erringNode) { n.stomp("app-secret", "SUBSCRIBE\nid:s\ndestination:/amq/queue/odrers\n\n") },
		"stomp SUBSCRIBE not_found odrers notice", "",
	},
	"STOMP unknown command": {
		func(n erringNode) { n.stomp("app-secret", "PUSH\n\n") },
		"stomp unknown invalid_request  notice", "",
	},
	"STOMP send and disconnect": {
		func(n erringNode) {
			n.stomp("app-secret", "SEND\ndestination:/exchange/odrers/k\ncorrelation-id:id\n\n", "DISCONNECT\n\n")
		},
		"stomp SEND not_found odrers warning", "no_exchange odrers",
	},

	"stream login": {
		func(n erringNode) { _, _ = streamwire.Connect(n.dial(n.Stream), "app", "wrong", "/") },
		"stream login login_refused  notice", "",
	},
	"stream missing": {
		func(n erringNode) {
			c := n.streams()
			_, _ = c.Call(&streamwire.StreamStats{Stream: "odrers"})
			_, _ = c.Call(&streamwire.DeclarePublisher{Stream: "odrers"})
		},
		"stream declare_publisher not_found odrers notice", "",
	},
	"stream size": {
		func(n erringNode) {
			c := n.streams()
			_, err := c.Call(&streamwire.DeclarePublisher{Stream: "offsets"})
			nodetest.MustSucceed(n.T, err)
			entry := chunk.AppendEntry(nil, amqp10Message("", 2*messageBytesMax))
			nodetest.MustSucceed(n.T, c.Send(&streamwire.Publish{Entries: []mq.StreamEntry{{ID: 1, Entry: entry}}}))
		},
		"stream publish precondition_failed  warning", "invalid amq.default",
	},

	"HTTP login": {
		func(n erringNode) { n.HTTPCall("GET", "/api/overview", "app") },
		"http login login_refused  notice", "",
	},
	"HTTP other argument": {
		func(n erringNode) {
			n.RequestAs("app", "GET", "/api/queues/%2f/other", "")
			n.RequestAs("app", "PUT", "/api/queues/%2f/orders", `{"durable": true, "arguments": {"x-message-ttl": 5}}`)
		},
		"http request precondition_failed orders notice", "",
	},
	"HTTP missing exchange": {
		func(n erringNode) { n.publishOverHTTP("odrers") },
		"http request not_found odrers notice", "no_exchange odrers",
	},
	"HTTP forbidden exchange": {
		func(n erringNode) { n.publishOverHTTP("amq.direct") },
		"http request access_refused amq.direct notice", "forbidden amq.direct",
	},
}

func TestErrorsOfEveryProtocolSurviveRestart(t *testing.T) {
	for name, c := range clientErrors {
		t.Run(name, func(t *testing.T) {
			nodetest.RunSimulated(t, func(t *testing.T) {
				n := startErringNode(t)
				c.provoke(n)
				nodetest.PassTime(t, 3*time.Second)

				cfg := n.RestartConfig()
				n.Stop()
				server := nodetest.Start(t, cfg).AwaitReady().API("guest")

				var listing timeline.Listing
				server.Decode(t, http.StatusOK, "GET", "/api/warren/timeline?kind=client_error&user=app", nil, &listing)
				var events []string
				for _, e := range listing.Entries {
					events = append(events, fmt.Sprintf("%s %s %s %s %s, %d", e.Via, e.Action, e.Reason, e.Object, e.Level, e.Count))
				}
				if !slices.Equal(events, []string{c.event + ", 1"}) {
					t.Errorf("the events are %q, want %q once", events, c.event)
				}

				var found timeline.Found
				server.Decode(t, http.StatusOK, "GET", "/api/warren/find-message?id=id", nil, &found)
				records := ""
				for _, m := range found.Matches {
					records += m.Reason + " " + m.Object
				}
				if records != c.record {
					t.Errorf("the records are %q, want %q", records, c.record)
				}
			})
		})
	}
}

func TestMessagesBehindRefusedPublishAreFound(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := startErringNode(t)
		nc := &heldConn{Conn: n.dial(n.AMQP)}
		c, err := amqp091.Open(nc, amqp091.Config{SASL: []amqp091.Authentication{&amqp091.PlainAuth{Username: "guest", Password: "guest"}}, Vhost: "/"})
		nodetest.MustSucceed(t, err)
		defer c.Close()
		ch, err := c.Channel()
		nodetest.MustSucceed(t, err)

		nc.held = []byte{}
		nodetest.MustSucceed(t, ch.Publish("odrers", "", false, false, amqp091.Publishing{}))
		nodetest.MustSucceed(t, ch.Publish("", "orders", false, false, amqp091.Publishing{MessageId: "behind", Body: []byte("m")}))
		nc.release(t)
		nodetest.PassTime(t, time.Second)

		n.ExpectCtl("an earlier error had closed its channel", "find_message", "behind")
	})
}

// heldConn collects what is written while held is not nil.
type heldConn struct {
	net.Conn
	held []byte
}

func (c *heldConn) Write(b []byte) (int, error) {
	if c.held == nil {
		return c.Conn.Write(b)
	}
	c.held = append(c.held, b...)
	return len(b), nil
}

func (c *heldConn) release(t *testing.T) {
	b := c.held
	c.held = nil
	_, err := c.Conn.Write(b)
	nodetest.MustSucceed(t, err)
}

func TestLimitOfConnectionsPerAddressIsRecorded(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.AddressConnectionMax = 1
		n := nodetest.Start(t, cfg).AwaitReady()
		n.Channel()

		_, _ = n.TryDial("guest:guest")
		n.ExpectCtl("reached a limit (1 time). [the client's address already has 1 connections", "timeline")
	})
}
