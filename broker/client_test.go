package broker

import (
	"slices"
	"sync"
	"testing"

	"warren/broker/session"
	"warren/mq"
)

// client is a session on a node.
type client struct {
	*session.Session
	node *testNode
}

// open opens a session as guest.
func (n *testNode) open(t *testing.T) *client {
	t.Helper()
	return n.openAs(t, "guest", "/")
}

func (n *testNode) openAs(t *testing.T, user, vhost string) *client {
	t.Helper()
	s, err := n.Open(t.Context(), mq.User{Name: user}, vhost, func(*mq.Error) {})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return &client{s, n}
}

// consumer returns a consumer as it is listed for operators, or nil.
func (n *testNode) consumer(t *testing.T, id mq.ConsumerID) *session.Consumer {
	t.Helper()
	for _, c := range n.Consumers(t.Context(), "/", "") {
		if c.ID == id {
			return &c
		}
	}
	return nil
}

// pendingBytes returns the size of the batches that await a result from group g, and the size of the direct
// replies in flight to node.
func (n *testNode) pendingBytes(g mq.GroupID, node mq.NodeID) (group, replies int) {
	if o := n.Outboxes.Get(g); o != nil {
		group = o.PendingBytes()
	}
	return group, n.Replies.InFlight(node)
}

// confirms records publish outcomes.
type confirms struct {
	mu       sync.Mutex
	outcomes map[uint64]mq.Outcome
	changed  chan struct{}
}

func newConfirms() *confirms {
	return &confirms{outcomes: map[uint64]mq.Outcome{}, changed: make(chan struct{}, 1)}
}

func (c *confirms) Confirm(tag uint64, o mq.Outcome) {
	c.mu.Lock()
	if _, duplicate := c.outcomes[tag]; duplicate {
		panic("confirmed twice")
	}
	c.outcomes[tag] = o
	c.mu.Unlock()
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (c *confirms) outcome(tag uint64) mq.Outcome {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outcomes[tag]
}

func (c *confirms) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.outcomes)
}

// inbox records a consumer's deliveries.
type inbox struct {
	mu         sync.Mutex
	deliveries []mq.Delivery
	cancelErr  error
	changed    chan struct{}
}

func newInbox() *inbox { return &inbox{changed: make(chan struct{}, 1)} }

func (i *inbox) Deliver(d mq.Delivery) {
	i.mu.Lock()
	i.deliveries = append(i.deliveries, d)
	i.mu.Unlock()
	i.wake()
}

func (i *inbox) Cancelled(err error) {
	i.mu.Lock()
	i.cancelErr = err
	i.mu.Unlock()
	i.wake()
}

func (i *inbox) wake() {
	select {
	case i.changed <- struct{}{}:
	default:
	}
}

func (i *inbox) all() []mq.Delivery {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.Clone(i.deliveries)
}

func (s *client) mustDeclare(t *testing.T, d mq.QueueDeclare) {
	t.Helper()
	if _, err := s.Change(t.Context(), d); err != nil {
		t.Fatal(err)
	}
}

func (s *client) mustPublish(t *testing.T, queue, body string, c mq.Confirmer, tag uint64) {
	t.Helper()
	p := &mq.Publish{Content: append(mq.NewContent("", queue, []byte{0, 0}, len(body)), body...), ExpirationMs: -1, Confirm: c, Tag: tag}
	if o, err := s.Publish(t.Context(), p); err != nil || o != mq.Pending {
		t.Fatalf("publish to %q: %v, %v", queue, o, err)
	}
	s.Flush()
}

func (s *client) mustConsume(t *testing.T, spec mq.ConsumeSpec, to mq.Sink) mq.ConsumerID {
	t.Helper()
	id, err := s.Consume(t.Context(), spec, to)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func (s *client) settle(t *testing.T, v mq.Verdict, ds ...mq.Delivery) {
	t.Helper()
	var h []mq.Held
	for i := range ds {
		h = append(h, ds[i].Held())
	}
	if err := s.Settle(t.Context(), mq.Settlement{Verdict: v, Held: h}); err != nil {
		t.Fatal(err)
	}
	s.Flush()
}

func encodeMessage(body string) []byte {
	return append(mq.NewContent("", "q", []byte{0, 0}, len(body)), body...)
}
