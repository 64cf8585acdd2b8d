package transfer

import (
	"sync/atomic"
	"testing"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

// waitCountingLog counts how often a leader waits for its followers.
type waitCountingLog struct {
	brokertest.Replica
	waits *atomic.Int32
}

func (l waitCountingLog) AwaitStored() bool {
	l.waits.Add(1)
	return true
}

func (waitCountingLog) ExpediteCommitted() uint64 { return 1 }

func TestHandoverWaitsOnlyForReplicasThatDoNotOrderTheirWrites(t *testing.T) {
	for level, want := range map[int]int32{meta.LevelCauses - 1: 2, meta.LevelCauses: 0} {
		brokertest.RunSimulated(t, func(t *testing.T) {
			var waits atomic.Int32
			h := brokertest.NewClusterWithLogs(t, 3, 2, func(r brokertest.Replica) peer.GroupLog { return waitCountingLog{r, &waits} })
			h.MustPropose(t, meta.SetLevel(level))
			brokertest.SetUpDeadLettering(t, h)

			s := h.Nodes[0].Connect(t)
			s.PublishTo(t, "", "q", "m", -1)
			s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
			testwait.For(t, "the dead letter", func() bool { return s.ReadyCount(t, "dead") == 1 })
			h.AwaitEmpty(t, "q")

			if waits.Load() != want {
				t.Errorf("at level %d, the leaders waited %d times, want %d", level, waits.Load(), want)
			}
		})
	}
}
