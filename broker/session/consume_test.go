package session

import (
	"errors"
	"log/slog"
	"testing"

	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/broker/peer/peertest"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/wallclock"
	"warren/mq"
)

// okLane is a single-node lane that responds OK to every request.
type okLane struct {
	peertest.Isolated
	peers *peer.Peers
}

func (l *okLane) Send(_ mq.NodeID, frame []byte) bool {
	if frame[0] == peer.FrameCall {
		p := fields.Read(frame[1:])
		reply := fields.Read(append(fields.AppendUint(nil, p.Uint()), peer.ResponseOK))
		go l.peers.HandleReply(&reply)
	}
	return true
}

// The client looks up a queue, and this node then applies the queue's deletion before the leader does. The
// attach must fail although the leader accepts it.
func TestAttachFailsForLocallyDeletedQueue(t *testing.T) {
	log, now := slog.New(slog.DiscardHandler), func() int64 { return 0 }
	lane := &okLane{}
	lane.peers = peer.New(lane, func(mq.GroupID) bool { return false })
	lane.peers.BeginIncarnation(1, 1)
	lane.peers.SetLeader(1, lane.Self(), 1)
	h := New(lane.peers, metadata.New(lane.peers, metadata.Options{Clock: wallclock.Func(now), Log: log}), Options{Clock: wallclock.Func(now), Log: log})
	s := &Session{home: h, consumers: map[mq.ConsumerID]*consumer{}}
	staleQueue := &meta.Queue{ID: 1, VHost: "/", Name: "q", Group: 1}
	_, err := s.attach(t.Context(), &consumer{session: s, queue: staleQueue, sink: &revokeSink{}})
	if e := (*mq.Error)(nil); !errors.As(err, &e) || e.Code != mq.NotFound {
		t.Errorf("attach = %v, want NotFound", err)
	}
	if n := h.Stats().Consumers; n > 0 {
		t.Errorf("consumers on the deleted queue = %d, want 0", n)
	}
}
