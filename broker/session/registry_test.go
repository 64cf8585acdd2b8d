package session

import (
	"log/slog"
	"testing"

	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/broker/peer/peertest"
	"warren/fsm/meta"
	"warren/internal/costtest"
	"warren/internal/wallclock"
	"warren/mq"
)

func newHome(lane peer.Lane, rules Rules) *Home {
	log, now := slog.New(slog.DiscardHandler), func() int64 { return 0 }
	peers := peer.New(lane, func(mq.GroupID) bool { return false })
	m := metadata.New(peers, metadata.Options{Clock: wallclock.Func(now), Log: log, Changed: func([]meta.Change) {}})
	m.Apply([]peer.LogEntry{{Index: 1, Term: 1, Data: meta.AppendEntry(nil, 1, 0,
		meta.ClusterInit{ClusterID: "test", DefaultUser: "guest", DefaultVHost: "/", Groups: [][]mq.NodeID{{"node"}}},
		meta.SetLevel(meta.LevelNewest),
		meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1})}})
	return New(peers, m, Options{Clock: wallclock.Func(now), Log: log, Rules: rules})
}

func addSession(t *testing.T, h *Home) *Session {
	s := &Session{home: h, vhost: "/", user: "guest", consumers: map[mq.ConsumerID]*consumer{}, getters: map[mq.QueueID]*consumer{}}
	if err := h.sessions.add(s, mq.User{Name: s.user}); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestCheckingLimitsDoesNotSlowWithOtherConnections(t *testing.T) {
	costtest.Linear(t, 6400, func(n int) func() {
		h := newHome(peertest.Isolated{}, Rules{ConnectionMax: n, ChannelMax: n})
		return func() {
			for range n {
				s := addSession(t, h)
				if err := s.checkConnectionLimits(t.Context()); err != nil {
					t.Fatal(err)
				}
				if err := s.OpenChannel(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
	})
}

func TestChannelCountReleasedOnceOnRemove(t *testing.T) {
	h := newHome(peertest.Isolated{}, Rules{})
	removed, other := addSession(t, h), addSession(t, h)
	h.sessions.addChannels(removed, 2)
	h.sessions.addChannels(other, 3)
	h.sessions.remove(removed)
	removed.CloseChannel()
	for key, want := range map[scope]int64{{}: 1, {vhost: "/"}: 1, {user: "other"}: 0, {channels: true}: 3, {user: "guest", channels: true}: 3} {
		if got := h.sessions.count(key); got != want {
			t.Errorf("count(%+v) = %d, want %d", key, got, want)
		}
	}
}
