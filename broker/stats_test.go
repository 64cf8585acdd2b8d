package broker

import (
	"testing"
	"time"

	"warren/broker/dispatch"
	"warren/broker/topology/arguments"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

func TestDropCounters(t *testing.T) { runSimulated(t, testDropCounters) }

func testDropCounters(t *testing.T) {
	h := newCluster(t, 1, 1)
	n := h.nodes[0]
	s := n.open(t)
	s.mustChange(t,
		mq.QueueDeclare{Name: "once", Durable: true, Args: args(arguments.DedupExchange, true)},
		mq.QueueDeclare{Name: "slow", Durable: true, Args: args("x-consumer-timeout", int32(100))},
		mq.QueueDeclare{Name: "full", Durable: true, Args: args("x-max-length", int32(0), "x-overflow", "reject-publish")})
	for range 3 {
		s.publishWithHeaders(t, "", "once", "m", args(format.DedupHeader, "a"))
	}
	acks := newConfirms()
	s.mustPublish(t, "full", "m", acks, 1)
	testwait.For(t, "the refusal", func() bool { return acks.outcome(1) == mq.Refused })
	stuckInbox := newRecallInbox()
	s.mustConsume(t, mq.ConsumeSpec{Queue: "slow", Prefetch: 1}, stuckInbox)
	s.publishTo(t, "", "slow", "m", -1)
	testwait.For(t, "the recall", func() bool { return len(stuckInbox.recalled()) > 0 })
	_, name, err := s.Replies(newInbox())
	if err != nil {
		t.Fatal(err)
	}
	for i := range dispatch.LinkMessages + 3 {
		if i == dispatch.LinkMessages+1 {
			<-time.After(time.Minute) // the requester counts as stalled
		}
		p := &mq.Publish{Content: mq.NewContent("", name, []byte{0, 0}, 0), ExpirationMs: -1}
		if _, err := s.Publish(t.Context(), p); err != nil {
			t.Fatal(err)
		}
	}
	testwait.For(t, "dropped replies", func() bool { return n.Stats().RepliesDropped == 2 })
	got := n.Stats().Shards
	if got.Deduplicated != 2 || got.Refused != 1 || got.Recalled == 0 {
		t.Errorf("stats = %+v, want 2 deduplicated, 1 refused and some recalled", got)
	}
}

// Settled messages are not counted, however long the commit takes.
func TestUncommittedSettlementsNotCounted(t *testing.T) {
	h := newCluster(t, 1, 1)
	n := h.nodes[0]
	s := n.open(t)
	s.mustDeclare(t, durableQueue)
	for range 3 {
		s.publishTo(t, "", "q", "m", -1)
	}
	in := newInbox()
	s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
	testwait.For(t, "deliveries", func() bool { return len(in.all()) == 2 })
	h.groups[1].mu.Lock()
	h.groups[1].shouldFail = func() bool { return true }
	h.groups[1].mu.Unlock()
	s.settle(t, mq.Ack, in.all()...)
	testwait.For(t, "the third delivery", func() bool { return len(in.all()) == 3 })
	if st := n.Shard(1).Stat(n.View().Queue("/", "q").ID); st.Ready != 0 || st.Unacked != 1 {
		t.Errorf("Stat = %+v, want 0 ready and 1 unacked", st)
	}
}
