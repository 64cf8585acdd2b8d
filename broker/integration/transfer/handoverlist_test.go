package transfer

import (
	"slices"
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/fsm/meta"
	"warren/internal/tuning"
	"warren/mq"
)

func TestNewLeaderDoesNotResendBacklogOfAnotherDestination(t *testing.T) {
	brokertest.WithLimits(t, tuning.Limits{HandoversInFlight: 8}, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		declareFullDestination(t, s, true)
		want := s.PublishNumbers(t, "q", 500)
		brokertest.AdvanceTime(5 * time.Second)
		h.SetLeader(h.GroupOf("q"), h.Nodes[2])
		s.PublishTo(t, "", "q", "last", -1)
		for _, name := range []string{"copy", "dead"} {
			got := s.GetUntilIdle(t, name)
			if !slices.Equal(got, append(want, "last")) {
				t.Errorf("%s got %d dead letters, want %d in order", name, len(got), len(want)+1)
			}
		}
		for _, n := range h.Nodes {
			repeated := n.Shard(h.GroupOf("copy")).Stats().Deduplicated
			if repeated > 20 {
				t.Errorf("%s got %d dead letters again, want hardly any", n.ID, repeated)
			}
		}
	})
}

// The leader fails before the end of the move is committed, and a later ticket waits behind that of the move.
func TestMoveThatIsBeingAbandonedSurvivesFailover(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.DeadLetterArgs()})
		h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.RejectPublishArgs(1)})
		s.PublishTo(t, "", "dead", "own", -1)
		s.PublishTo(t, "", "q", "rejected", -1)
		held := s.MustGet(t, "q")
		s.PublishTo(t, "", "q", "moved", -1)
		_, err := s.Node.Mover().Begin(&move.Order{Queue: s.Node.View().Queue("/", "q"), To: browse.Destination{Queue: "dead"}})
		if err != nil {
			t.Fatal(err)
		}
		brokertest.AdvanceTime(100 * time.Millisecond)
		s.MustSettle(t, mq.Discard, held)
		brokertest.AdvanceTime(100 * time.Millisecond)
		l := h.Groups[1]
		l.Mu.Lock()
		l.ShouldFail = func() bool { return l.Leader == h.Nodes[0].ID }
		l.Mu.Unlock()
		brokertest.AdvanceTime(time.Second)
		s.MustGet(t, "dead")
		brokertest.AdvanceTime(time.Second)
		h.SetLeader(1, h.Nodes[2])
		brokertest.WantSameElements(t, append(s.GetUntilIdle(t, "dead"), s.GetAll(t, "q")...), []string{"moved", "rejected"})
	})
}

func TestMoveIntoFullQueueLeavesNoGaps(t *testing.T) {
	for pause, wantAll := range map[time.Duration]bool{100 * time.Millisecond: true, 950 * time.Millisecond: false} {
		brokertest.WithLimits(t, tuning.Limits{MoveStepMessages: 20}, func(t *testing.T, h *brokertest.Cluster) {
			s := h.Nodes[0].Connect(t)
			s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.RejectPublishArgs(2)})
			want := s.PublishNumbers(t, "q", 60)
			_, err := s.Node.Mover().Begin(&move.Order{Queue: s.Node.View().Queue("/", "q"), To: browse.Destination{Queue: "full"}})
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for brokertest.AdvanceTime(pause); s.ReadyCount(t, "full") > 0; brokertest.AdvanceTime(pause) {
				got = append(got, string(s.MustGet(t, "full").Content.Body()))
			}
			stayed := s.GetAll(t, "q")
			if !slices.Equal(append(got, stayed...), want) || wantAll && len(stayed) > 0 {
				t.Errorf("with a get every %v, %q were moved and %q stayed", pause, got, stayed)
			}
		})
	}
}

// The second dead letter is sent before its source learns that the first was refused, and meets no limit.
func TestDestinationRefusesDeadLetterThatOvertakes(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		brokertest.SetUpDeadLettering(t, h, "x-message-ttl", int32(1))
		s := h.Nodes[0].Connect(t)
		h.Administer(brokertest.PolicyOf("^dead$", "max-length", int64(0), "overflow", "reject-publish"))
		h.DropResults(h.Nodes[0], 2)
		s.PublishTo(t, "", "q", "first", -1)
		brokertest.AdvanceTime(100 * time.Millisecond)
		h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
		s.PublishTo(t, "", "q", "second", -1)
		brokertest.AdvanceTime(100 * time.Millisecond)
		h.Mu.Lock()
		h.DropFrame = nil
		h.Mu.Unlock()
		h.SetLeader(2, h.Nodes[2])
		got := s.GetUntilIdle(t, "dead")
		if !slices.Equal(got, []string{"first", "second"}) {
			t.Errorf("got %q, want the original order", got)
		}
	})
}
