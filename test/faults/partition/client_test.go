package partition

import (
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/load"
	"warren/test/harness/nemesis"
)

const (
	confirmTimeout = 45 * time.Second // measured from the cluster's recovery
)

type testbed struct {
	*nemesis.Testbed
	t         *testing.T
	nodeCount int
}

func newTestbed(t *testing.T, n int, flags ...string) *testbed {
	t.Helper()
	return &testbed{nemesis.NewTestbed(t, n, flags...), t, n}
}

// channel opens a channel in confirm mode on a new connection to a node. It is closed when the test ends.
func (b *testbed) channel(node int) *amqp091.Channel {
	b.t.Helper()
	return b.channelWithHeartbeat(node, load.DefaultHeartbeat)
}

func (b *testbed) channelWithHeartbeat(node int, heartbeat time.Duration) *amqp091.Channel {
	b.t.Helper()
	return load.ChannelOn(b.t, load.Connect(b.t, b.Cluster.Node(node).URL(), heartbeat))
}

func bind(t testing.TB, ch *amqp091.Channel, queue, key, exchange string) {
	t.Helper()
	if err := ch.QueueBind(queue, key, exchange, false, nil); err != nil {
		t.Fatalf("bind %s to %s: %v", queue, exchange, err)
	}
}

// publisher publishes messages and tracks their confirms and returns.
type publisher struct {
	t       testing.TB
	ch      *amqp091.Channel
	returns <-chan amqp091.Return
	sent    []sentMessage
}

type sentMessage struct {
	id      string
	queues  []string // queues that must hold it if it is confirmed
	confirm *amqp091.DeferredConfirmation
}

func newPublisher(t testing.TB, ch *amqp091.Channel) *publisher {
	return &publisher{t: t, ch: ch, returns: ch.NotifyReturn(make(chan amqp091.Return, 100))}
}

// send publishes a message that should be routed to queues.
func (p *publisher) send(id, exchange, key string, mandatory bool, queues ...string) {
	p.t.Helper()
	confirm, err := p.ch.PublishWithDeferredConfirm(exchange, key, mandatory, false, amqp091.Publishing{MessageId: id, DeliveryMode: amqp091.Persistent})
	if err != nil {
		p.t.Fatalf("publish %s: %v", id, err)
	}
	p.sent = append(p.sent, sentMessage{id, queues, confirm})
}

func (p *publisher) awaitConfirms() {
	p.t.Helper()
	for _, m := range p.sent {
		select {
		case <-m.confirm.Done():
			if !m.confirm.Acked() {
				p.t.Errorf("%s was rejected", m.id)
			}
		case <-time.After(confirmTimeout):
			p.t.Fatalf("%s was not confirmed in %v", m.id, confirmTimeout)
		}
	}
}

// checkConfirmedStored waits for all confirms, and fails the test for each confirmed message that is missing
// from one of its queues.
func (p *publisher) checkConfirmedStored(ch *amqp091.Channel) {
	p.t.Helper()
	want := map[string][]string{}
	for _, m := range p.sent {
		select {
		case <-m.confirm.Done():
		case <-time.After(confirmTimeout):
			p.t.Errorf("%s was neither confirmed nor rejected in %v", m.id, confirmTimeout)
			continue
		}
		p.t.Logf("%s was confirmed: %v", m.id, m.confirm.Acked())
		for _, q := range m.queues {
			want[q] = append(want[q], "") // check the queue even if nothing was confirmed
			if m.confirm.Acked() {
				want[q] = append(want[q], m.id)
			}
		}
	}
	for {
		select {
		case r := <-p.returns:
			p.t.Errorf("%s was returned though its queue is declared: %d %s", r.MessageId, r.ReplyCode, r.ReplyText)
			continue
		default:
		}
		break
	}
	for q, ids := range want {
		ids = slices.DeleteFunc(ids, func(id string) bool { return id == "" })
		var lost []string
		load.TakeAll(p.t, ch, q, func(got []amqp091.Delivery) bool {
			lost = slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
				return slices.ContainsFunc(got, func(d amqp091.Delivery) bool { return d.MessageId == id })
			})
			return len(lost) == 0
		})
		if len(lost) > 0 {
			p.t.Errorf("confirmed messages %v are missing from %s", lost, q)
		}
	}
}

// without returns the elements of ids that are not in others.
func without[T comparable](ids, others []T) []T {
	return slices.DeleteFunc(slices.Clone(ids), func(id T) bool { return slices.Contains(others, id) })
}

// arrivalTimeout ends the wait for a message that is never delivered. It allows for an election, and for TCP's
// backoff after a partition.
const arrivalTimeout = 45 * time.Second
