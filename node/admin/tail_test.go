package admin

import (
	"context"
	"testing"

	"warren/broker"
	"warren/broker/route/tail"
	"warren/broker/session"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/node/peers"
)

// failingTransport has two peers: "old" does not support tails, and "silent" does not respond.
type failingTransport struct{ peers.Transport }

func (failingTransport) Peers() []string { return []string{"old", "silent"} }

func (failingTransport) Call(context.Context, string, uint8, []byte) ([]byte, error) {
	return nil, context.DeadlineExceeded
}

func TestTailReportsUnobservedNodes(t *testing.T) {
	s := Tails{ID: "self", Broker: &broker.Broker{Home: &session.Home{Tails: tail.New(nil)}}, Peers: peers.Network{Transport: failingTransport{}}}
	got, err := s.readAllTaps(t.Context(), []*meta.Node{{ID: "self"}, {ID: "silent"}, {ID: "down"}}, tail.Request{Close: true}, &cursor{})
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"", api.GapUnreachable, api.GapUnreachable} {
		if got[i].Gap != want {
			t.Errorf("node %d has the gap %q, want %q", i, got[i].Gap, want)
		}
	}
}
