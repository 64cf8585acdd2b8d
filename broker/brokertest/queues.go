package brokertest

import (
	"testing"
	"time"

	"warren/broker/topology/arguments"
	"warren/mq"
)

// DurableQueue declares the queue "q".
var DurableQueue = mq.QueueDeclare{Name: "q", Durable: true}

// DeleteAsync deletes a queue in the background.
func DeleteAsync(t *testing.T, s *Client, op mq.QueueDelete) <-chan error {
	done := make(chan error, 1)
	go func() { _, err := s.Change(t.Context(), op); done <- err }()
	return done
}

// SetUpDeadLettering declares "q" in group 1 and "dead" in group 2. The dead letters of "q" go to "dead"
// through the exchange "dlx".
func SetUpDeadLettering(t *testing.T, h *Cluster, extraArgs ...any) {
	t.Helper()
	h.AwaitLeaders(t)
	first, second := h.Nodes[0].Connect(t), h.Nodes[1].Connect(t)
	first.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: Args(append(extraArgs, "x-dead-letter-exchange", "dlx")...)})
	second.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
	for _, op := range []mq.Op{mq.ExchangeDeclare{Name: "dlx", Type: "fanout", Durable: true}, mq.QueueBind{Queue: "dead", Exchange: "dlx"}} {
		if _, err := first.Change(t.Context(), op); err != nil {
			t.Fatal(err)
		}
	}
	v := h.Nodes[0].View()
	if q, dead := v.Queue("/", "q"), v.Queue("/", "dead"); q.Group == dead.Group {
		t.Fatalf("both queues are in group %d", q.Group)
	}
}

// SetUpDelayedExchange declares the delayed direct exchange "later" in group 1, and binds the queue "q" in
// group 2 to it with the key "k".
func SetUpDelayedExchange(t *testing.T, h *Cluster) {
	t.Helper()
	h.AwaitLeaders(t)
	h.Nodes[0].Connect(t).MustChange(t, mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Durable: true, Args: Args(arguments.DelayedType, "direct")})
	h.Nodes[1].Connect(t).MustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueBind{Queue: "q", Exchange: "later", RoutingKey: "k"})
}

// Args returns a table of alternating keys and values.
func Args(kv ...any) (t mq.Table) {
	for i := 0; i < len(kv); i += 2 {
		t = append(t, mq.Field{Key: kv[i].(string), Value: kv[i+1]})
	}
	return t
}

// ReadyCount returns the number of ready messages in a queue.
func (s *Client) ReadyCount(t *testing.T, queue string) uint32 {
	t.Helper()
	r, err := s.Change(t.Context(), mq.QueueDeclare{Name: queue, Passive: true})
	if err != nil {
		t.Fatal(err)
	}
	return r.Messages
}

// RejectPublishArgs returns the arguments of a queue that refuses messages beyond a limit.
func RejectPublishArgs(limit int32) mq.Table {
	return Args("x-max-length", limit, "x-overflow", "reject-publish")
}

// DeadLetterArgs returns the arguments of a queue whose dead letters go to the queue "dead".
func DeadLetterArgs(extraArgs ...any) mq.Table {
	return Args(append(extraArgs, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")...)
}

// SetPaused pauses or resumes the queue "q".
func (s *Client) SetPaused(t *testing.T, paused bool) {
	t.Helper()
	s.MustChange(t, mq.QueuePause{Name: "q", Paused: paused})
}

// IsQueueDeleted reports whether no node knows a queue.
func (h *Cluster) IsQueueDeleted(name string) bool {
	for _, n := range h.Nodes {
		if n.View().Queue("/", name) != nil {
			return false
		}
	}
	return true
}

// GroupOf returns the group of a queue, as the first node knows it.
func (h *Cluster) GroupOf(queue string) mq.GroupID {
	return h.Nodes[0].View().Queue("/", queue).Group
}

// HourMs is an hour as the value of a queue argument.
const HourMs = int32(3600_000)

// DeclareDelayedRetry declares the queue "q" with delayed retries.
func (s *Client) DeclareDelayedRetry(t *testing.T, durable bool, kind string, minMs, maxMs int32, more ...any) {
	t.Helper()
	a := Args(append([]any{arguments.RetryType, kind, arguments.RetryMin, minMs, arguments.RetryMax, maxMs}, more...)...)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: durable, Args: a})
}

// SlowCommit is the time that a commit takes after NewSlowQueue.
const SlowCommit = 300 * time.Millisecond

// NewSlowQueue declares "q" in a group whose commits take SlowCommit.
func NewSlowQueue(t *testing.T, arguments ...any) (*Cluster, *Client) {
	h := NewCluster(t, 3, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: Args(arguments...)})
	h.SetCommitDelay(1, SlowCommit)
	return h, s
}
