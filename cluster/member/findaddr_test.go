package member

import (
	"context"
	"errors"
	"net/netip"
	"testing"
)

func TestRunningNodeFindsItsAddress(t *testing.T) {
	initial, other := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	route := func(_ context.Context, peer string) (netip.Addr, error) {
		if peer == "unroutable:1" {
			return netip.Addr{}, errors.New("network is unreachable")
		}
		return other, nil
	}
	for name, c := range map[string]struct {
		own   []netip.Addr
		peers []string
		want  netip.Addr
	}{
		"a second address":    {[]netip.Addr{other, initial}, []string{"peer:1"}, initial},
		"a new address":       {[]netip.Addr{other}, []string{"unroutable:1", "peer:1"}, other},
		"only other networks": {[]netip.Addr{other}, []string{"unroutable:1"}, netip.Addr{}},
	} {
		if got, ok := findAddr(t.Context(), initial, c.own, c.peers, route); got != c.want || ok != c.want.IsValid() {
			t.Errorf("%s: got %v, %v; want %v", name, got, ok, c.want)
		}
	}
}
