package session

import (
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/peer/peertest"
	"warren/internal/simtime"
	"warren/mq"
)

// silentLane accepts frames and never responds.
type silentLane struct{ peertest.Isolated }

func (silentLane) Send(mq.NodeID, []byte) bool { return true }

func TestSettlePacingTimesOut(t *testing.T) {
	const n = 2 * maxReturnsPerFrame
	for verdict, perStep := range map[mq.Verdict]int{mq.Discard: maxRangeLength, mq.Requeue: maxReturnsPerFrame, mq.Ack: n} {
		simtime.Test(t, func(t *testing.T) {
			h := newHome(silentLane{}, Rules{})
			h.Begin(1, 1)
			h.peers.SetLeader(1, "node", 1)
			defer h.Outboxes.End(1)
			s, q := addSession(t, h), h.meta.View().Queue("/", "q")
			c := s.ensureGetter(q, nil)
			var held []mq.Held
			for seq := range mq.Seq(n) {
				c.unacked.Set(seq+1, struct{}{})
				held = append(held, mq.Held{Consumer: c.id, Group: q.Group, Queue: q.ID, Seq: seq + 1})
			}
			go s.Settle(t.Context(), mq.Settlement{Verdict: verdict, Held: held})
			for want := n - perStep; want >= 0; want -= perStep {
				synctest.Wait()
				if _, unsettled := c.prepareResume(); len(unsettled) != want {
					t.Errorf("verdict %v: %d messages are still unsettled, want %d", verdict, len(unsettled), want)
				}
				time.Sleep(throttleTimeout)
			}
		})
	}
}
