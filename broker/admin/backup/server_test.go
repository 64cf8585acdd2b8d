package backup

import (
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/peer"
	"warren/internal/buffer"
	"warren/internal/fields"
	"warren/internal/tuning"
	"warren/mq"
	"warren/storage/segment"
)

// answers counts the frames that are sent.
type answers struct{ sent chan struct{} }

func (answers) Self() mq.NodeID                        { return "a" }
func (answers) Peers() []mq.NodeID                     { return nil }
func (answers) Dead(mq.NodeID) bool                    { return false }
func (l answers) Give(to mq.NodeID, frame []byte) bool { return l.Send(to, frame) }
func (answers) Buffers() *buffer.Pool                  { return nil }
func (answers) Away(mq.NodeID) time.Duration           { return 0 }
func (l answers) Send(mq.NodeID, []byte) bool          { l.sent <- struct{}{}; return true }

func TestFramesDoNotWaitForTheDiskWhenABackupIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewServer(nil, nil, tuning.Limits{})
		x := &kept{capture: &Capture{bodies: &segment.View{}}, idle: time.AfterFunc(time.Hour, func() {})}
		s.kept[7] = x
		x.mu.Lock() // a page is read
		l := answers{make(chan struct{}, 1)}
		ask := fields.Read(fields.AppendUint([]byte{askRelease}, 7))
		s.Serve(peer.Request{Lane: l, From: "b"}, 1, &ask)
		if len(l.sent) > 0 {
			t.Error("it was let go of while it was read")
		}
		x.mu.Unlock()
		<-l.sent
		if x.capture != nil {
			t.Error("the capture is kept")
		}
	})
}
