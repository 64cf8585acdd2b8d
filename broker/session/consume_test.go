package session

import (
	"errors"
	"log/slog"
	"testing"

	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// okLane is that of a node on its own, which says yes to all that it asks itself.
type okLane struct {
	nopLane
	peers *peer.Peers
}

func (l *okLane) Send(_ mq.NodeID, frame []byte) bool {
	if frame[0] == peer.FrameCall {
		p := fields.Read(frame[1:])
		reply := fields.Read(append(fields.AppendUint(nil, p.Uint()), peer.AnswerOK))
		go l.peers.Replied(&reply)
	}
	return true
}

// This node applies the deletion of a queue before its leader does, and just after a client's
// question for the queue has found it.
func TestAttachFailsForLocallyDeletedQueue(t *testing.T) {
	log, now := slog.New(slog.DiscardHandler), func() int64 { return 0 }
	lane := &okLane{}
	lane.peers = peer.New(lane, func(mq.GroupID) bool { return false })
	lane.peers.Begin(1, 1)
	lane.peers.Leads(1, lane.Self(), 1)
	h := New(lane.peers, metadata.New(lane.peers, metadata.Options{NowMs: now, Log: log}), Options{NowMs: now, Log: log})
	s := &Session{home: h, consumers: map[mq.ConsumerID]*consumer{}}
	found := &meta.Queue{ID: 1, VHost: "/", Name: "q", Group: 1}
	_, err := s.attach(t.Context(), &consumer{session: s, queue: found, sink: &recallSink{}})
	if e := (*mq.Error)(nil); !errors.As(err, &e) || e.Code != mq.NotFound {
		t.Errorf("consume: %v, want that there is no queue", err)
	}
	if n := h.Stats().Consumers; n > 0 {
		t.Errorf("%d consumers wait at a queue that is gone", n)
	}
}
