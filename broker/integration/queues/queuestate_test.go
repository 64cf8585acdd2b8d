package queues

import (
	"encoding/binary"
	"testing"
	"time"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/broker/shard"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/basic"
)

func publishWithTimestamp(t *testing.T, s *brokertest.Client, queue string, timestamp uint64) {
	t.Helper()
	acks := brokertest.NewConfirms()
	properties := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(nil, uint16(basic.HasTimestamp)), timestamp)
	if o, err := s.Publish(t.Context(), &mq.Publish{Content: mq.NewContent("", queue, properties, 0), ExpirationMs: -1, Confirm: acks, Tag: 1}); err != nil || o != mq.Pending {
		t.Fatal(o, err)
	}
	s.Flush()
	testwait.For(t, "the confirm", func() bool { return acks.Count() == 1 })
}

func statsOf(b *broker.Broker, queue string) *shard.QueueStats {
	id := b.View().Queue("/", queue).ID
	st := b.QueueStats([]mq.QueueID{id})[id]
	return &st
}

func TestHeadTimestampIncludesUnacked(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s, b := h.Nodes[0].Connect(t), h.Nodes[0].Broker
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	publishWithTimestamp(t, s, "q", 1000)
	publishWithTimestamp(t, s, "q", 2000)
	first := s.MustGet(t, "q")
	if got := statsOf(b, "q").Head; got != (shard.Head{Known: true, HasTimestamp: true, Timestamp: 1000}) {
		t.Errorf("head = %+v, want the timestamp of the unacknowledged message", got)
	}
	s.MustSettle(t, mq.Ack, first)
	testwait.For(t, "the second message to be the head", func() bool { return statsOf(b, "q").Head.Timestamp == 2000 })
	s.MustSettle(t, mq.Ack, s.MustGet(t, "q"))
	testwait.For(t, "the head timestamp to be cleared", func() bool { return statsOf(b, "q").Head == shard.Head{Known: true} })
}

func TestHeadOnDiskReadWithoutPageIn(t *testing.T) {
	brokertest.RunSimulated(t, testHeadOnDiskReadWithoutPageIn)
}

func testHeadOnDiskReadWithoutPageIn(t *testing.T) {
	h := brokertest.NewPagingCluster(t, 1, 1, brokertest.TinyMemory)
	n := h.Nodes[0]
	s := n.Connect(t)
	for i, name := range []string{"a", "b", "filler"} {
		s.MustDeclare(t, mq.QueueDeclare{Name: name, Durable: true})
		publishWithTimestamp(t, s, name, uint64(1000+i))
		s.PublishBacklog(t, name, 3000)
	}
	h.AwaitPageOut(t)
	if got := statsOf(n.Broker, "a").Head; got.Known {
		t.Fatalf("the head is not on disk: %+v", got)
	}
	testwait.For(t, "both heads", func() bool {
		return statsOf(n.Broker, "a").Head.Timestamp == 1000 && statsOf(n.Broker, "b").Head.Timestamp == 1001
	})
	before := n.Pager.Stats()
	if st := statsOf(n.Broker, "a"); !st.Head.Known || st.Memory > 3000*100 || before.ChunksIn > 0 {
		t.Errorf("head %+v, %d bytes of memory, %d chunks paged in; want a known head without a page-in", st.Head, st.Memory, before.ChunksIn)
	}
}

func TestIdleSinceNotBeforeLastUse(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		s, b := h.Nodes[0].Connect(t), h.Nodes[0].Broker
		sample := func() { b.EachChangedQueue(100, func(*shard.QueueStats) {}) }
		leaderStart := time.Now()
		testwait.For(t, "the leader to be older than the queue", func() bool { return time.Since(leaderStart) > 5*time.Millisecond })
		declaredMs := b.Parts().NowMs()
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		sample()
		if got := b.IdleSinceMs(statsOf(b, "q"), 0); got < declaredMs {
			t.Errorf("a queue that was declared at %d is idle since %d", declaredMs, got)
		}
		publishWithTimestamp(t, s, "q", 1)
		if got := b.IdleSinceMs(statsOf(b, "q"), 0); got != 0 {
			t.Errorf("idle since %d right after a publish, want 0", got)
		}
		usedMs := b.Parts().NowMs()
		sample()
		if got := b.IdleSinceMs(statsOf(b, "q"), time.Minute); got != 0 {
			t.Errorf("IdleSinceMs = %d before the minimum idle time, want 0", got)
		}
		if got := b.IdleSinceMs(statsOf(b, "q"), 0); got < usedMs {
			t.Errorf("a queue that was used at %d is idle since %d", usedMs, got)
		}
	})
}
