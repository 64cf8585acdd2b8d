package member

import (
	"context"
	"net"
	"net/netip"
	"os"
	"testing"
)

// Debian maps the host's own name to a loopback address. All nodes have the same join list.
func TestAdvertisedSkipsImplicitLoopback(t *testing.T) {
	route := func(_ context.Context, name string) (netip.Addr, error) {
		return map[string]netip.Addr{
			"me:1": netip.MustParseAddr("127.0.1.1"), "other:1": netip.MustParseAddr("10.0.0.1"),
			"127.0.0.1:1": netip.MustParseAddr("127.0.0.1"), "localhost:1": netip.MustParseAddr("127.0.0.1"),
		}[name], nil
	}
	for _, c := range []struct {
		join []string
		want string
	}{
		{[]string{"me:1", "other:1"}, "10.0.0.1"},
		{[]string{"127.0.0.1:1", "other:1"}, "127.0.0.1"}, // all of them are on this host
		{[]string{"localhost:1", "me:1"}, "127.0.0.1"},
	} {
		if got := outboundAddr(t.Context(), c.join, route); got.String() != c.want {
			t.Errorf("join list %v: address = %s, want %s", c.join, got, c.want)
		}
	}
	fallback := outboundAddr(t.Context(), nil, route)
	if got := outboundAddr(t.Context(), []string{"me:1"}, route); got != fallback {
		t.Errorf("join list with only this host: address = %s, want %s", got, fallback)
	}

	name, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	advertised, ip, err := Advertised(t.Context(), name, &net.TCPAddr{IP: net.IPv6unspecified, Port: 7}, nil)
	if err != nil {
		t.Skipf("the host name does not resolve: %v", err)
	}
	if advertised != net.JoinHostPort(name, "7") || ip.Port() != 7 || ip.Addr().IsLoopback() && !fallback.IsLoopback() {
		t.Errorf("advertised = %s, gossip address = %s; this host's address is %s", advertised, ip, fallback)
	}
}
