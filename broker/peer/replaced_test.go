package peer

import (
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/mq"
)

// silentLane records the addressees of its frames, and delivers none.
type silentLane struct {
	Lane
	sentTo chan mq.NodeID
}

func (silentLane) Self() mq.NodeID { return "self" }

func (l silentLane) Send(to mq.NodeID, _ []byte) bool {
	l.sentTo <- to
	return true
}

func TestRequestLeavesReplacedLeaderThatStaysConnected(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		lane := silentLane{sentTo: make(chan mq.NodeID, 4)}
		ps := New(lane, func(mq.GroupID) bool { return false })
		ps.SetLeader(1, "hung", 1)
		go func() { _, _ = CallVerify.Send(t.Context(), ps.ToShard(1), struct{}{}) }()
		<-lane.sentTo

		ps.SetLeader(1, "successor", 2)
		start := time.Now()
		if to := <-lane.sentTo; to != "successor" || time.Since(start) < replacedLeaderWait {
			t.Errorf("the request was repeated to %q after %v", to, time.Since(start))
		}
	})
}
