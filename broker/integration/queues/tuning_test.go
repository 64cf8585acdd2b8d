package queues

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"warren/broker/admin/move"
	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/internal/testwait"
	"warren/internal/tuning"
	"warren/mq"
)

func TestTunedPartSize(t *testing.T) {
	brokertest.WithLimits(t, tuning.Limits{PartBytes: 128, LendAboveBytes: 128, PieceBytes: 128}, func(t *testing.T, h *brokertest.Cluster) {
		h.Nodes[0].Connect(t).MustDeclare(t, brokertest.DurableQueue)
		s, body := h.Nodes[2].Connect(t), strings.Repeat("0123456789abcdef", 128)
		h.SetLeader(h.Nodes[0].View().Queue("/", "q").Group, h.Nodes[0])
		longest := h.LongestFrame(func() {
			s.PublishTo(t, "", "q", body, -1)
			if got := string(s.MustGet(t, "q").Content.Body()); got != body {
				t.Errorf("body = %q, want %q", got, body)
			}
		})
		if longest > 400 {
			t.Errorf("longest frame has %d bytes, want at most 400", longest)
		}
	})
}

func TestTunedBatchAndBackupPageSize(t *testing.T) {
	brokertest.WithLimits(t, tuning.Limits{OutboxBytes: 1, BackupPageBytes: 1}, func(t *testing.T, h *brokertest.Cluster) {
		h.Nodes[0].Connect(t).MustDeclare(t, brokertest.DurableQueue)
		home := h.Nodes[2]
		h.SetLeader(home.View().Queue("/", "q").Group, h.Nodes[0])
		longest := h.LongestFrame(func() {
			home.Connect(t).PublishBacklog(t, "q", 20)
			brokertest.WantRange(t, "backup", brokertest.StoredNumbers(t, home.ReadBackup(t, home.MustCapture(t), "q")), 0, 19)
		})
		if longest > 400 {
			t.Errorf("a frame has %d bytes, which is more than one message", longest)
		}
	})
}

func TestTunedLinkCreditAndReservation(t *testing.T) {
	brokertest.WithLimits(t, tuning.Limits{LinkMessages: 3, ReserveMessages: 2}, func(t *testing.T, h *brokertest.Cluster) {
		s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
		s.MustDeclare(t, brokertest.DurableQueue)
		s.PublishBacklog(t, "q", 20)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		testwait.For(t, "deliveries", func() bool { return len(in.All()) >= 3 })
		synctest.Wait()
		q := h.Nodes[0].View().Queue("/", "q")
		if n, mark := len(in.All()), h.Nodes[0].State(t, q.Group).Queue(q.ID).HighWater(); n != 3 || mark > 6 {
			t.Errorf("%d deliveries with high-water mark %d, want 3 and at most 6", n, mark)
		}
	})
}

func TestTunedRefusedMax(t *testing.T) {
	brokertest.WithLimits(t, tuning.Limits{RefusedMax: 2, RefusedWaitMs: 1}, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		s.MustChange(t,
			mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.RejectPublishArgs(0)},
			mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-message-ttl", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "full")})
		s.PublishBacklog(t, "q", 10)
		q := h.Nodes[0].View().Queue("/", "q")
		testwait.For(t, "two messages to remain", func() bool { return h.Nodes[0].State(t, q.Group).Queue(q.ID).Count() == 2 })
	})
}

func TestOrderUnderRandomLimits(t *testing.T) {
	const count = 40
	for seed := range uint64(brokertest.Iterations(20)) {
		l := tuning.Draw(rand.New(rand.NewPCG(seed, 0)))
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Logf("%+v", l)
			brokertest.WithLimits(t, l, func(t *testing.T, h *brokertest.Cluster) {
				brokertest.SetUpDeadLettering(t, h, "x-message-ttl", int32(1))
				home := h.Nodes[2]
				s := home.Connect(t)
				s.MustDeclare(t, mq.QueueDeclare{Name: "moved", Durable: true})
				s.PublishBacklog(t, "moved", count) // leaves a gap beyond the high-water mark
				s.MustChange(t, mq.QueuePurge{Name: "moved"})
				s.PublishBacklog(t, "q", count)
				h.AwaitEmpty(t, "q")
				if err := h.RelocateQueue(t, home, "dead", home.View().Queue("/", "q").Group); err != nil {
					t.Fatal(err)
				}
				brokertest.WantRange(t, "backup", brokertest.StoredNumbers(t, home.ReadBackup(t, home.MustCapture(t), "dead")), 0, count-1)
				brokertest.WantMoved(t, home.RunMove(t, "dead", move.Order{To: browse.Destination{Queue: "moved"}}), move.Done, count, 0)
				brokertest.WantRange(t, "deliveries", brokertest.BodyNumbers(t, consumeAll(t, s, "moved", count)), 0, count-1)
			})
		})
	}
}
