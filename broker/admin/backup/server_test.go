package backup

import (
	"testing"
	"time"

	"warren/broker/peer"
	"warren/broker/peer/peertest"
	"warren/internal/simtime"
	"warren/internal/tuning"
	"warren/mq"
	"warren/storage/segment"
)

type signalLane struct {
	peertest.Isolated
	sent chan struct{}
}

func (signalLane) Self() mq.NodeID                             { return "a" }
func (l signalLane) SendOwned(to mq.NodeID, frame []byte) bool { return l.Send(to, frame) }
func (l signalLane) Send(mq.NodeID, []byte) bool               { l.sent <- struct{}{}; return true }

func TestReleaseDoesNotBlockOnPageRead(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		s := NewServer(nil, nil, tuning.Limits{})
		held := &heldCapture{CaptureLock: peer.NewCaptureLock(), capture: &Capture{bodies: &segment.View{}}}
		number := s.captures.Add(held)
		held.Lock() // simulates a page read
		l := signalLane{sent: make(chan struct{}, 1)}
		s.serveRelease(peer.Request{Lane: l, From: "b"}, number)
		time.Sleep(time.Second) // a read can wait for a full disk
		if len(l.sent) > 0 {
			t.Error("capture was released during a read")
		}
		held.Unlock()
		<-l.sent
		if held.capture != nil {
			t.Error("capture was not released")
		}
	})
}
