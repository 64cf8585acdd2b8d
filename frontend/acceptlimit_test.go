package frontend

import (
	"bytes"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"
)

func TestAddressLimitAffectsOnlyThatAddress(t *testing.T) {
	var d acceptLimiter
	l := AcceptLimits{PerAddress: 2}
	ann, bob := netip.MustParseAddr("203.0.113.1"), netip.MustParseAddr("203.0.113.2")
	now := time.Now()
	for range l.PerAddress {
		if got := d.Acquire(ann, l, now); got != "" {
			t.Fatalf("refusal below the limit = %q, want none", got)
		}
	}
	if got := d.Acquire(ann, l, now); !strings.Contains(got, "connection_max_per_address") {
		t.Errorf("refusal above the limit = %q", got)
	}
	if got := d.Acquire(bob, l, now); got != "" {
		t.Errorf("refusal for another address = %q, want none", got)
	}
	d.Release(ann)
	if got := d.Acquire(ann, l, now); got != "" {
		t.Errorf("refusal after a release = %q, want none", got)
	}
	d.Release(ann)
	d.Release(ann)
	d.Release(bob)
	if len(d.openByAddress) != 0 {
		t.Errorf("open = %v after all releases, want none", d.openByAddress)
	}
}

func TestRateLimit(t *testing.T) {
	var d acceptLimiter
	l := AcceptLimits{PerSecond: 10}
	begin := time.Now()
	countAccepted := func(at time.Duration) (n int) {
		for range 50 {
			if d.Acquire(netip.Addr{}, l, begin.Add(at)) == "" {
				n++
			}
		}
		return n
	}
	for _, tt := range []struct {
		at   time.Duration
		want int
	}{{0, 10}, {100 * time.Millisecond, 1}, {600 * time.Millisecond, 5}, {time.Minute, 10}} {
		if got := countAccepted(tt.at); got != tt.want {
			t.Errorf("at %v: accepted %d, want %d", tt.at, got, tt.want)
		}
	}
}

func TestRefusalLogIsRateLimited(t *testing.T) {
	var out bytes.Buffer
	log := slog.New(slog.NewTextHandler(&out, nil))
	var d acceptLimiter
	now := time.Now()
	for i := range 1000 {
		d.LogRefusal(log, &net.TCPAddr{}, "too many", now.Add(time.Duration(i)*20*time.Millisecond))
	}
	if got := out.String(); strings.Count(got, "\n") != 2 || !strings.Contains(got, "suppressed=499") {
		t.Errorf("log after 1000 refusals in 20 s:\n%s", got)
	}
}
