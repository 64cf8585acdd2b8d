package session

import (
	"log/slog"
	"testing"
	"time"

	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/internal/buffer"
	"warren/mq"
)

// noLane is that of a node on its own.
type noLane struct{}

func (noLane) Self() mq.NodeID                        { return "node" }
func (noLane) Send(mq.NodeID, []byte) bool            { return false }
func (noLane) Peers() []mq.NodeID                     { return nil }
func (noLane) Dead(mq.NodeID) bool                    { return false }
func (l noLane) Give(to mq.NodeID, frame []byte) bool { return l.Send(to, frame) }
func (noLane) Buffers() *buffer.Pool                  { return nil }
func (noLane) Away(mq.NodeID) time.Duration           { return 0 }

func TestNothingIsSentInTheNameOfNoSession(t *testing.T) {
	log, now := slog.New(slog.DiscardHandler), func() int64 { return 0 }
	peers := peer.New(noLane{}, func(mq.GroupID) bool { return false })
	b := New(peers, metadata.New(peers, metadata.Options{NowMs: now, Log: log}), Options{NowMs: now, Log: log})
	// A group can be led here, and have dead letters, before this node has a
	// session. All such nodes would count their batches under the same name.
	if o, err := b.outbox(1); err == nil {
		t.Fatalf("an outbox of %+v", o.Origin)
	}
}
