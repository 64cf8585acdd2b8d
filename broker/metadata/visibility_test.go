package metadata

import (
	"log/slog"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/mq"
)

// pairLane is the lane of a node with one peer.
type pairLane struct{ recordingLane }

func (*pairLane) Peers() []mq.NodeID { return []mq.NodeID{"b"} }

// A reconnected node with a large backlog reports its progress repeatedly. Changes must not wait for it again
// until it has caught up.
func TestLaggingNodeExcludedUntilCaughtUp(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		v := newVisibility(&pairLane{}, meta.New().View(), slog.New(slog.DiscardHandler))
		defer v.close()
		timeUntilVisible := func(index uint64) time.Duration {
			start, done := time.Now(), make(chan struct{})
			v.recordApplied("a", index, levelReport{})
			v.whenVisible(index, func(bool) { close(done) })
			<-done
			return time.Since(start)
		}
		if took := timeUntilVisible(100); took != VisibleWait {
			t.Fatalf("the first change took %v, want VisibleWait", took)
		}
		for index := range uint64(10) {
			v.recordApplied("b", 50+index, levelReport{})
			if took := timeUntilVisible(101 + index); took > 0 {
				t.Fatalf("change %d took %v, want no wait for the lagging node", 101+index, took)
			}
		}
		v.recordApplied("b", 100, levelReport{}) // reaches the index at which it was excluded
		if took := timeUntilVisible(111); took != VisibleWait {
			t.Errorf("change took %v, want it to wait for the caught-up node", took)
		}
	})
}
