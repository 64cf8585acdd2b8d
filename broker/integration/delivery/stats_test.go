package delivery

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/dispatch"
	"warren/broker/topology/arguments"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

func TestDropCounters(t *testing.T) { brokertest.RunSimulated(t, testDropCounters) }

func testDropCounters(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	n := h.Nodes[0]
	s := n.Connect(t)
	s.MustChange(t,
		mq.QueueDeclare{Name: "once", Durable: true, Args: brokertest.Args(arguments.DedupExchange, true)},
		mq.QueueDeclare{Name: "slow", Durable: true, Args: brokertest.Args("x-consumer-timeout", int32(100))},
		mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.Args("x-max-length", int32(0), "x-overflow", "reject-publish")})
	for range 3 {
		s.PublishWithHeaders(t, "", "once", "m", brokertest.Args(format.DedupHeader, "a"))
	}
	acks := brokertest.NewConfirms()
	s.MustPublish(t, "full", "m", acks, 1)
	testwait.For(t, "the refusal", func() bool { return acks.Outcome(1) == mq.Refused })
	stuckInbox := newRevokeInbox()
	s.MustConsume(t, mq.ConsumeSpec{Queue: "slow", Prefetch: 1}, stuckInbox)
	s.PublishTo(t, "", "slow", "m", -1)
	testwait.For(t, "the revoke", func() bool { return len(stuckInbox.revoked()) > 0 })
	_, name, err := s.Replies(brokertest.NewInbox())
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
	if got.Deduplicated != 2 || got.Refused != 1 || got.Revoked == 0 {
		t.Errorf("stats = %+v, want 2 deduplicated, 1 refused and some revoked", got)
	}
}

// Settled messages are not counted, however long the commit takes.
func TestUncommittedSettlementsNotCounted(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	n := h.Nodes[0]
	s := n.Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	for range 3 {
		s.PublishTo(t, "", "q", "m", -1)
	}
	in := brokertest.NewInbox()
	s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 3}, in)
	testwait.For(t, "deliveries", func() bool { return len(in.All()) == 3 })
	h.Groups[1].Mu.Lock()
	h.Groups[1].ShouldFail = func() bool { return true }
	h.Groups[1].Mu.Unlock()
	s.MustSettle(t, mq.Ack, in.All()[:2]...)
	testwait.For(t, "0 ready messages and 1 unacknowledged one", func() bool {
		st := n.Shard(1).Stat(n.View().Queue("/", "q").ID)
		return st.Ready == 0 && st.Unacked == 1
	})
}
