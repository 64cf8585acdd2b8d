package broker

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"warren/broker/admin/move"
	"warren/broker/browse"
	"warren/internal/testwait"
	"warren/internal/tuning"
	"warren/mq"
)

// withLimits runs a test on three nodes with the same limits and two groups.
func withLimits(t *testing.T, l tuning.Limits, test func(t *testing.T, h *testCluster)) {
	t.Helper()
	runSimulated(t, func(t *testing.T) {
		h := buildCluster(t, 3, 2, int64(tuning.Lower(l.BodyMemoryBytes, 1<<20)), func(_ int, o *Options) { o.Limits = l }).withNewestLevel(t)
		h.awaitLeaders(t)
		test(t, h)
	})
}

// longestFrame returns the size of the longest frame between two nodes during do.
func (h *testCluster) longestFrame(do func()) (longest int) {
	h.mu.Lock()
	h.onFrame = func(from, to mq.NodeID, f []byte) {
		if from != to {
			longest = max(longest, len(f))
		}
	}
	h.mu.Unlock()
	do()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.onFrame = nil
	return longest
}

func TestTunedPartSize(t *testing.T) {
	withLimits(t, tuning.Limits{PartBytes: 128, LendAboveBytes: 128, PieceBytes: 128}, func(t *testing.T, h *testCluster) {
		h.nodes[0].open(t).mustDeclare(t, durableQueue)
		s, body := h.nodes[2].open(t), strings.Repeat("0123456789abcdef", 128)
		h.setLeader(h.nodes[0].View().Queue("/", "q").Group, h.nodes[0])
		longest := h.longestFrame(func() {
			s.publishTo(t, "", "q", body, -1)
			if got := string(s.mustGet(t, "q").Content.Body()); got != body {
				t.Errorf("body = %q, want %q", got, body)
			}
		})
		if longest > 400 {
			t.Errorf("longest frame has %d bytes, want at most 400", longest)
		}
	})
}

func TestTunedBatchAndBackupPageSize(t *testing.T) {
	withLimits(t, tuning.Limits{OutboxBytes: 1, BackupPageBytes: 1}, func(t *testing.T, h *testCluster) {
		h.nodes[0].open(t).mustDeclare(t, durableQueue)
		home := h.nodes[2]
		h.setLeader(home.View().Queue("/", "q").Group, h.nodes[0])
		longest := h.longestFrame(func() {
			home.open(t).publishBacklog(t, "q", 20)
			wantRange(t, "backup", storedNumbers(t, home.readBackup(t, home.mustCapture(t), "q")), 0, 19)
		})
		if longest > 400 {
			t.Errorf("a frame has %d bytes, which is more than one message", longest)
		}
	})
}

func TestTunedLinkCreditAndReservation(t *testing.T) {
	withLimits(t, tuning.Limits{LinkMessages: 3, ReserveMessages: 2}, func(t *testing.T, h *testCluster) {
		s, in := h.nodes[0].open(t), newInbox()
		s.mustDeclare(t, durableQueue)
		s.publishBacklog(t, "q", 20)
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		testwait.For(t, "deliveries", func() bool { return len(in.all()) >= 3 })
		synctest.Wait()
		q := h.nodes[0].View().Queue("/", "q")
		if n, mark := len(in.all()), h.nodes[0].state(t, q.Group).Queue(q.ID).HighWater(); n != 3 || mark > 6 {
			t.Errorf("%d deliveries with high-water mark %d, want 3 and at most 6", n, mark)
		}
	})
}

func TestTunedRefusedMax(t *testing.T) {
	withLimits(t, tuning.Limits{RefusedMax: 2, RefusedWaitMs: 1}, func(t *testing.T, h *testCluster) {
		s := h.nodes[0].open(t)
		s.mustChange(t,
			mq.QueueDeclare{Name: "full", Durable: true, Args: rejectPublishArgs(0)},
			mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-message-ttl", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "full")})
		s.publishBacklog(t, "q", 10)
		q := h.nodes[0].View().Queue("/", "q")
		testwait.For(t, "two messages to remain", func() bool { return h.nodes[0].state(t, q.Group).Queue(q.ID).Count() == 2 })
	})
}

func TestOrderUnderRandomLimits(t *testing.T) {
	const count = 40
	for seed := range uint64(iterations(20)) {
		l := tuning.Draw(rand.New(rand.NewPCG(seed, 0)))
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Logf("%+v", l)
			withLimits(t, l, func(t *testing.T, h *testCluster) {
				setUpDeadLettering(t, h, "x-message-ttl", int32(1))
				home := h.nodes[2]
				s := home.open(t)
				s.mustDeclare(t, mq.QueueDeclare{Name: "moved", Durable: true})
				s.publishBacklog(t, "moved", count) // leaves a gap beyond the high-water mark
				s.mustChange(t, mq.QueuePurge{Name: "moved"})
				s.publishBacklog(t, "q", count)
				h.awaitEmpty(t, "q")
				if err := h.relocateQueue(t, home, "dead", home.View().Queue("/", "q").Group); err != nil {
					t.Fatal(err)
				}
				wantRange(t, "backup", storedNumbers(t, home.readBackup(t, home.mustCapture(t), "dead")), 0, count-1)
				wantMoved(t, home.runMove(t, "dead", move.Order{To: browse.Destination{Queue: "moved"}}), move.Done, count, 0)
				wantRange(t, "deliveries", bodyNumbers(t, s.consumeAll(t, "moved", count)), 0, count-1)
			})
		})
	}
}
