package undo

import (
	"slices"
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/queuearg"
)

var keepForAMinute = []any{queuearg.KeepAcknowledged, "1m"}

func TestReplayCopiesAPeriodInTheOriginalOrder(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 3000, keepForAMinute...)
		consumer, all := s.ConsumeUnacked(t, "q", 3000)
		if err := s.Cancel(t.Context(), consumer); err != nil {
			t.Fatal(err)
		}

		var pauses []time.Time
		for part := range slices.Chunk(all, 1000) {
			for _, d := range slices.Backward(part) {
				s.MustSettle(t, mq.Ack, d)
				brokertest.AdvanceTime(6 * time.Millisecond)
			}
			brokertest.AdvanceTime(time.Second)
			pauses = append(pauses, time.Now())
			brokertest.AdvanceTime(time.Second)
		}
		restoreReplicas(h, h.GroupOf("q"))
		if err := h.RelocateQueue(t, h.Nodes[0], "q", 3-h.GroupOf("q")); err != nil {
			t.Fatal(err)
		}

		h.Nodes[1].MustReplay(t, "q", trash.ReplayOptions{Since: pauses[0], Until: pauses[1]})
		brokertest.WantHeaders(t, "the first copy", s.MustGet(t, "q"), route.ReplayedHeader, "q")
		wantQueue(t, s, "q", want[1001:2000])
	})
}

func TestReplayCanBeRepeated(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 100, keepForAMinute...)
		s.MustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
		s.GetAll(t, "q")
		brokertest.AdvanceTime(time.Second)

		brokertest.FailRandomProposals(h, 1)
		for range 20 {
			h.Nodes[1].MustReplay(t, "q", trash.ReplayOptions{To: "other"})
			wantQueue(t, s, "other", want)
		}
	})
}

func TestOnlyAcknowledgedMessagesAreFoundAndReplayed(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, _ := fill(t, h, 4)
		s.MustSettle(t, mq.Ack, s.MustGet(t, "q"))
		brokertest.AdvanceTime(time.Second)
		h.Administer(brokertest.PolicyOf("q", "keep-acknowledged", "1m"))
		s.MustSettle(t, mq.Ack, s.MustGet(t, "q"))
		s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
		s.MustChange(t, purge)

		found := h.Nodes[0].BrowseAll(t, "q", browse.Query{Acknowledged: true, Count: 10, BodyBytes: 10})
		if len(found) != 1 || string(found[0].Content.Body()) != "1" || found[0].AckedMs == 0 {
			t.Errorf("found %+v", found)
		}
		h.Nodes[0].MustReplay(t, "q", trash.ReplayOptions{})
		wantQueue(t, s, "q", []string{"1"})
	})
}

func TestAcknowledgedMessagesEndWithTheirTimeOrTheirPolicy(t *testing.T) {
	for name, end := range map[string]func(*brokertest.Cluster){
		"time":   func(*brokertest.Cluster) { brokertest.AdvanceTime(time.Minute) },
		"policy": func(h *brokertest.Cluster) { h.Administer(meta.PolicyClear{VHost: "/", Name: "p"}) },
		"zero":   func(h *brokertest.Cluster) { h.Administer(brokertest.PolicyOf("q", "keep-acknowledged", "0s")) },
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
				h.Administer(brokertest.PolicyOf("q", "keep-acknowledged", "1m"))
				s, _ := fill(t, h, 100)
				s.GetAll(t, "q")

				brokertest.AdvanceTime(30 * time.Second)
				if h.Nodes[2].StoredBytes() == 0 {
					t.Fatal("nothing is kept")
				}
				end(h)
				wantNothingKept(t, h)
			})
		})
	}
}

func TestTransientQueueRefusesToKeepAcknowledged(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		_, err := h.Nodes[0].Connect(t).Change(t.Context(), mq.QueueDeclare{Name: "q", Exclusive: true, Args: brokertest.Args(keepForAMinute...)})
		brokertest.WantCode(t, err, mq.PreconditionFailed, "must be durable")
	})
}

func TestReplayHasExactlyTheMessagesOfItsPeriod(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		s, want := fill(t, h, 1000, queuearg.KeepAcknowledged, "1h")
		var before []time.Time
		for range want {
			before = append(before, time.Now())
			s.MustSettle(t, mq.Ack, s.MustGet(t, "q"))
			brokertest.AdvanceTime(300 * time.Millisecond)
		}
		restoreReplicas(h, h.GroupOf("q"))

		for _, first := range []int{1, 2, 3, 500} {
			h.Nodes[1].MustReplay(t, "q", trash.ReplayOptions{Since: before[first], Until: before[first+2].Add(-time.Millisecond)})
			wantQueue(t, s, "q", want[first:first+2])
		}
	})
}
