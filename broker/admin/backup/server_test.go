package backup

import (
	"testing"
	"time"

	"warren/broker/peer"
	"warren/broker/peer/peertest"
	"warren/internal/fields"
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
		held := &heldCapture{busy: make(chan struct{}, 1), capture: &Capture{bodies: &segment.View{}}, idleTimer: time.AfterFunc(time.Hour, func() {})}
		s.captures[7] = held
		held.lock() // simulates a page read
		l := signalLane{sent: make(chan struct{}, 1)}
		request := fields.Read(fields.AppendUint([]byte{opRelease}, 7))
		s.Serve(peer.Request{Lane: l, From: "b"}, 1, &request)
		time.Sleep(time.Second) // a read can wait for a full disk
		if len(l.sent) > 0 {
			t.Error("capture was released during a read")
		}
		held.unlock()
		<-l.sent
		if held.capture != nil {
			t.Error("capture was not released")
		}
	})
}
