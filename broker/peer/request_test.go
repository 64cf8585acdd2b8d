package peer

import (
	"testing"

	"warren/internal/fields"
	"warren/mq"
)

type recordingLane struct {
	Lane
	frame []byte
}

func (l *recordingLane) Send(_ mq.NodeID, frame []byte) bool {
	l.frame = frame
	return true
}

func TestResponseFromBeforeRestartIgnored(t *testing.T) {
	lane := &recordingLane{}
	newCalls(lane).callAsync("node2", CallWindow.Number(), func([]byte, error) {})
	call := fields.Read(lane.frame[1:])
	oldRequest := Request{Lane: lane, From: "node1", ID: call.Uint()}

	restarted := newCalls(lane)
	restarted.callAsync("node2", CallWindow.Number(), func([]byte, error) {
		t.Error("request completed by a response from before the restart")
	})
	oldRequest.Done()
	restarted.handleReply(new(fields.Read(lane.frame[1:])))
}
