package streams

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"warren/frontend/stream"
	"warren/internal/remote"
	"warren/internal/simtime"
)

// fakeTransport connects a directory to the handlers of its peers. A peer without a handler does not respond.
type fakeTransport struct {
	handlers map[string]remote.Handler
	localID  string
}

func (n fakeTransport) Peers() []string                  { return slices.Collect(maps.Keys(n.handlers)) }
func (n fakeTransport) OnCall(_ uint8, h remote.Handler) { n.handlers[n.localID] = h }

func (n fakeTransport) Call(ctx context.Context, peer string, _ uint8, request []byte) ([]byte, error) {
	if h := n.handlers[peer]; h != nil {
		return h(ctx, n.localID, request)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestPeersListsNodesWithAdvertisedHost(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		handlers := map[string]remote.Handler{"frozen": nil}
		for name, c := range map[string]stream.Config{
			"default": {},
			"host":    {Advertised: stream.Address{Host: "a"}},
			"all":     {Advertised: stream.Address{Host: "b", Port: 1}, AdvertisedTLS: stream.Address{Host: "c", Port: 2}},
		} {
			node := Advertised{Name: name}
			node.Add(c, false, 5552)
			node.Add(c, true, 5551)
			node.Add(c, false, 6000)
			(&Directory{Transport: fakeTransport{handlers, name}, Own: func() Advertised { return node }}).HandlePeers()
		}
		d := Directory{Transport: fakeTransport{handlers: handlers}}
		wantPeers := func(tls bool, want map[string]stream.Address) {
			t.Helper()
			if got := d.Peers(t.Context(), tls); !maps.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		}
		start := time.Now()
		wantPeers(false, map[string]stream.Address{"host": {Host: "a", Port: 5552}, "all": {Host: "b", Port: 1}})
		wantPeers(true, map[string]stream.Address{"host": {Host: "a", Port: 5551}, "all": {Host: "c", Port: 2}})
		if waited := time.Since(start); waited != callTimeout {
			t.Errorf("two calls waited %v for an unresponsive node, want one callTimeout", waited)
		}

		delete(handlers, "all")
		time.Sleep(2 * cacheTTL)
		wantPeers(false, map[string]stream.Address{"host": {Host: "a", Port: 5552}})
	})
}
