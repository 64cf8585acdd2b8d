package transfer

import (
	"strings"
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/broker/outbox/blocking"
	"warren/internal/tuning"
	"warren/mq"
)

func beginCopy(t *testing.T, h *brokertest.Cluster, count, bytes int) (s *brokertest.Client, number uint64) {
	t.Helper()
	s = h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "from", Durable: true})
	s.MustDeclare(t, mq.QueueDeclare{Name: "to", Durable: true})
	for range count {
		s.MustPublish(t, "from", strings.Repeat("x", bytes), nil, 0)
	}
	s.Flush()
	s.WantReady(t, "from", uint32(count))

	h.SetCommitDelay(h.GroupOf("to"), 100*time.Millisecond)
	number, err := h.Nodes[0].Mover().Begin(&move.Order{Queue: h.Nodes[0].View().Queue("/", "from"), Copy: true, To: browse.Destination{Queue: "to"}})
	if err != nil {
		t.Fatal(err)
	}
	return s, number
}

func TestAlarmStopsAMoveOfLargeMessagesSoon(t *testing.T) {
	brokertest.WithLimits(t, tuning.Limits{}, func(t *testing.T, h *brokertest.Cluster) {
		const count = 50
		s, number := beginCopy(t, h, count, 200<<10)
		brokertest.AdvanceTime(50 * time.Millisecond)

		h.Nodes[0].SetAlarm(mq.Alarm{Disk: true, Text: "low on disk"})
		brokertest.AdvanceTime(10 * time.Second)
		if got := s.ReadyCount(t, "to"); got > count/4 {
			t.Errorf("%d of %d messages were copied despite the alarm", got, count)
		}

		h.Nodes[0].SetAlarm(mq.Alarm{})
		brokertest.WantMoved(t, h.Nodes[0].AwaitMove(t, number), move.Done, count, 0)
	})
}

func TestCopyWaitsBeforeTheAlarm(t *testing.T) {
	brokertest.WithLimits(t, tuning.Limits{}, func(t *testing.T, h *brokertest.Cluster) {
		report := func(r blocking.DiskReport) {
			for _, n := range h.Nodes {
				n.Blocked.SetDiskReport(r)
			}
		}

		report(blocking.DiskReport{NearlyShort: true, IsCritical: true})
		s, number := beginCopy(t, h, 1, 10)
		brokertest.AdvanceTime(time.Second)
		s.WantReady(t, "to", 0)
		if reason := h.Nodes[0].Mover().All()[0].Waits; !strings.Contains(reason, "has no room") {
			t.Errorf("the copy waits because of %q", reason)
		}

		report(blocking.DiskReport{})
		brokertest.WantMoved(t, h.Nodes[0].AwaitMove(t, number), move.Done, 1, 0)
	})
}
