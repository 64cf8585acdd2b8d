package protocols

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/amqp/v10/v10test"
	v10wire "warren/amqp/v10/wire"
	"warren/frontend/mqtt/mqtttest"
	"warren/frontend/mqtt/wire"
	"warren/internal/budget"
	"warren/node/listener"
	"warren/node/nodetest"
)

// crowdBodyBytes is more than one frame of AMQP 1.0.
const crowdBodyBytes = 200 << 10

// largePublishers connect a client each, and return a function that sends one large message to a queue.
var largePublishers = map[string]func(n shortNode, queue string) (send func()){
	"MQTT": func(n shortNode, queue string) func() {
		c := nodetest.MustConnectMQTT(n.t, n.DialMQTT(), &wire.Connect{User: "guest", Password: "guest", CleanStart: true})
		p := &wire.Publish{Topic: []byte(queue), QoS: 1, ID: 1, Payload: make([]byte, crowdBodyBytes)}
		return func() { _ = c.Send(p) }
	},
	"MQTT with a late topic": func(n shortNode, queue string) func() {
		c := nodetest.MustConnectMQTT(n.t, n.DialMQTT(), &wire.Connect{User: "guest", Password: "guest", CleanStart: true})
		packet := wire.Append(nil, wire.V5, &wire.Publish{Topic: []byte(queue), Payload: make([]byte, crowdBodyBytes)})
		return func() {
			_, _ = c.Conn.Write(packet[:7])
			nodetest.PassTime(n.t, time.Millisecond)
			_, _ = c.Conn.Write(packet[7:])
		}
	},
	"STOMP": func(n shortNode, queue string) func() {
		return n.prepareSTOMPSend(fmt.Sprintf("destination:/amq/queue/%s\ncontent-length:%d", queue, crowdBodyBytes))
	},
	"STOMP without a length": func(n shortNode, queue string) func() {
		return n.prepareSTOMPSend("destination:/topic/" + queue)
	},
	"AMQP 1.0": func(n shortNode, queue string) func() {
		nc, err := n.DialTCP("tcp", n.AMQP)
		nodetest.MustSucceed(n.t, err)
		s := v10test.Begin(n.t, nc)
		link := s.AttachSender("/queues/" + queue)
		return func() { s.Transfer(v10wire.Transfer{Handle: link}, v10test.Data(make([]byte, crowdBodyBytes))) }
	},
}

func (n shortNode) prepareSTOMPSend(headers string) (send func()) {
	nc, err := n.DialTCP("tcp", n.PortAddress(listener.STOMP, 0))
	nodetest.MustSucceed(n.t, err)
	n.t.Cleanup(func() { nc.Close() })
	go func() { _, _ = io.Copy(io.Discard, nc) }()

	return func() {
		fmt.Fprintf(nc, "CONNECT\naccept-version:1.2\n\n\x00SEND\n%s\n\n%s\x00", headers, strings.Repeat("x", crowdBodyBytes))
	}
}

func TestABlockedCrowdOfAnyProtocolLeavesMemoryForOtherPublishers(t *testing.T) {
	for name, connect := range largePublishers {
		t.Run(name, func(t *testing.T) {
			withLargeQueue(t, func(t *testing.T, n shortNode, ch *amqp091.Channel) {
				const publishers = 20
				for _, queue := range []string{"large", "small"} {
					nodetest.MustSucceed(t, ch.QueueBind(queue, queue, "amq.topic", false, nil))
				}
				accounts := n.Alarm.Budget
				accounts.Override(budget.Publishes, 4*crowdBodyBytes)
				accounts.Override(budget.BlockedPublishes, 10*crowdBodyBytes)
				accounts.Override(budget.Backlogs, crowdBodyBytes) // AMQP 1.0 fills this one first

				for range publishers {
					go connect(n, "large")()
					nodetest.PassTime(t, 50*time.Millisecond)
				}
				if used := accounts.Account(budget.Publishes).Used(); used != 0 {
					t.Errorf("blocked messages hold %d bytes of the account for publishes", used)
				}
				go connect(n, "small")()
				n.awaitCount("small", 1)

				n.headroom.Store(100 << 30)
				n.awaitCount("large", largeQueueMessages+publishers)
				nodetest.Await(t, "the memory to be released", func() bool {
					return accounts.Account(budget.Publishes).Used() == 0 && accounts.Account(budget.BlockedPublishes).Used() == 0
				})
			})
		})
	}
}

// The client's PINGREQ is behind its message, and the client would disconnect without a response.
func TestAnMQTTPublisherThatWaitsInItsSocketIsKeptAlive(t *testing.T) {
	withLargeQueue(t, func(t *testing.T, n shortNode, ch *amqp091.Channel) {
		const keepAliveSeconds = 2
		nodetest.MustSucceed(t, ch.QueueBind("large", "large", "amq.topic", false, nil))
		n.Alarm.Budget.Override(budget.BlockedPublishes, crowdBodyBytes)
		c := nodetest.MustConnectMQTT(t, n.DialMQTT(), &wire.Connect{User: "guest", Password: "guest", CleanStart: true, KeepAlive: keepAliveSeconds})

		// The second message has only the alias of the first.
		alias := wire.Properties{}.WithInt(wire.TopicAlias, 1)
		go func() {
			_ = c.Send(&wire.Publish{Topic: []byte("large"), Properties: alias, QoS: 1, ID: 1, Payload: make([]byte, crowdBodyBytes)},
				&wire.Publish{Properties: alias, QoS: 1, ID: 2, Payload: make([]byte, crowdBodyBytes)})
		}()
		for range 10 {
			nodetest.MustSucceed(t, c.Conn.SetReadDeadline(time.Now().Add(keepAliveSeconds*time.Second)))
			_, err := mqtttest.Expect[*wire.Pingresp](c)
			nodetest.MustSucceed(t, err)
		}

		n.headroom.Store(100 << 30)
		n.awaitCount("large", largeQueueMessages+2)
	})
}
