package stomp_test

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/frontend"
	"warren/frontend/frontendtest"
	"warren/frontend/stomp"
	"warren/internal/simtime"
	"warren/mq"
	"warren/node/settings"
)

func TestFailedCommitAcknowledgesNothing(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		must(tc.openAMQPChannel().QueueDeclare("out", true, false, false, false, amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"}))
		c := tc.connect()
		c.sendConfirmed("/amq/queue/out", "fits")
		c.sendConfirmed("in", "request")
		c.sendWithReceipt("SUBSCRIBE", "", "destination:in", "ack:client")
		request := c.expectMessage("request")
		c.send("BEGIN", "", "transaction:t")
		c.send("SEND", "result", "destination:/amq/queue/out", "transaction:t")
		c.send("ACK", "", request, "transaction:t")
		c.send("COMMIT", "", "transaction:t", "receipt:r")
		c.expectFatal("Message rejected", "a queue is full", "receipt-id:r")
		tc.awaitQueueCounts("in 1 0; out 1 0")
	})
}

// The broker removes line ends from a declared name, but not from a routing key. AMQP clients and the
// HTTP API cannot name a queue or a binding that is not UTF-8.
func TestUnusableNamesAreRejected(t *testing.T) {
	for _, command := range []string{
		"SEND\ndestination:/queue/a\\nb", "SEND\ndestination:/queue/\\r", "SEND\ndestination:/queue/\xff",
		"SUBSCRIBE\ndestination:/topic/\xff", "SUBSCRIBE\ndestination:/topic/t\nx-queue-name:\xff",
	} {
		t.Run(command, func(t *testing.T) {
			withNode(t, nil, func(t *testing.T, tc testCluster) {
				c := tc.connect()
				c.send(command, "", "receipt:r")
				c.expectError("Invalid destination", "UTF-8", "receipt-id:r")
				tc.awaitQueueCounts("")
			})
		})
	}
}

// stomp.js and other clients trim the names of headers.
func TestPaddedHeaderCannotSpoofBrokerHeader(t *testing.T) {
	withNode(t, nil, func(t *testing.T, tc testCluster) {
		c := tc.connect()
		c.sendWithReceipt("SEND", "m", "destination:q", "user-id :admin", "\ufeffuser-id:admin", "\tack:x", "content-length :0", " other :kept")
		c.sendWithReceipt("SUBSCRIBE", "", "destination:q")
		c.expectMessage("m", "user-id :(none)", "\ufeffuser-id:(none)", "\tack:(none)", "content-length :(none)", " other :kept")
	})
}

func TestAuthMechanismsCanForbidPasswords(t *testing.T) {
	withNode(t, func(c *settings.Config) { c.Mechanisms = []string{"EXTERNAL"} }, func(t *testing.T, tc testCluster) {
		c := tc.dial(1)
		c.send("CONNECT", "", "login:guest", "passcode:guest")
		c.expectFatal("Bad CONNECT", "Access refused")
	})
	withNode(t, func(c *settings.Config) { c.Mechanisms = []string{"AMQPLAIN"} }, func(t *testing.T, tc testCluster) { tc.connect() })
}

func TestDefaultPasswordOnlyForDefaultUser(t *testing.T) {
	withNode(t, func(c *settings.Config) { c.STOMP.DefaultUser, c.STOMP.DefaultPass = "visitor", "guest" }, func(t *testing.T, tc testCluster) {
		c := tc.dial(1)
		c.send("CONNECT", "", "login:guest")
		c.expectFatal("Bad CONNECT", "Access refused for user 'guest'")
	})
}

// Each new consumer gets its own link credit, even while the previous consumer's messages still wait
// for the socket, so credit alone does not bound the memory.
func TestResubscribingWithoutReadingHoldsBoundedMemory(t *testing.T) {
	withNode(t, func(c *settings.Config) { c.ConsumerMax = 1 }, func(t *testing.T, tc testCluster) {
		const messages, rounds = 300, 100
		c := tc.connect()
		for range messages {
			c.sendConfirmed("q", strings.Repeat(" ", 10_000))
		}
		for range rounds {
			c.send("SUBSCRIBE", "", "id:s", "destination:q", "ack:client", "prefetch-count:3")
			c.send("UNSUBSCRIBE", "", "id:s")
		}
		time.Sleep(10 * time.Second)
		if ready := must(strconv.Atoi(tc.formatList("queues", "messages_ready"))); ready < messages/2 {
			t.Errorf("only %d of %d messages are still in the queue", ready, messages)
		}
		for range messages { // reading lets the connection continue
			c.expect("MESSAGE")
		}
	})
}

// slowPauseBroker is a broker in which a delivery is still in flight when its consumer is paused.
type slowPauseBroker struct {
	frontend.Broker
	frontend.BrokerSession
}

func (b *slowPauseBroker) Open(ctx context.Context, user mq.User, vhost string, forceClose func(*mq.Error)) (_ frontend.BrokerSession, err error) {
	b.BrokerSession, err = b.Broker.Open(ctx, user, vhost, forceClose)
	return b, err
}

func (b *slowPauseBroker) Pause(ctx context.Context, ids ...mq.ConsumerID) error {
	time.Sleep(2 * time.Second)
	must(b.Publish(ctx, &mq.Publish{Content: append(mq.NewContent("", "q", []byte{0, 0}, 0), "late"...)}))
	time.Sleep(time.Second)
	return b.BrokerSession.Pause(ctx, ids...)
}

// The delivery arrives after the close timeout. It must still be written, because its queue has already
// removed the message.
func TestClosingConnectionWritesLateAutoAckMessages(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		b := frontendtest.New()
		c := testCluster{t: t}.newClient(frontendtest.Pipe(t, &slowPauseBroker{Broker: b}, frontend.Config{CloseTimeout: time.Second}, stomp.New(stomp.Config{}))).login()
		c.sendWithReceipt("SUBSCRIBE", "", "destination:q")
		b.ForceCloseAll(mq.Errorf(mq.ConnectionForced, "drained"))
		c.expectMessage("late")
		c.expectFatal("connection_forced", "drained")
	})
}
