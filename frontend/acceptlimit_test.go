package frontend

import (
	"bytes"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"warren/internal/simtime"
)

func TestAddressLimitAffectsOnlyThatAddress(t *testing.T) {
	var limiter acceptLimiter
	limits := AcceptLimits{PerAddress: 2}
	addrA, addrB := netip.MustParseAddr("203.0.113.1"), netip.MustParseAddr("203.0.113.2")
	now := time.Now()
	for range limits.PerAddress {
		if got := limiter.Acquire(addrA, limits, now); got != "" {
			t.Fatalf("refusal below the limit = %q, want none", got)
		}
	}
	if got := limiter.Acquire(addrA, limits, now); !strings.Contains(got, "connection_max_per_address") {
		t.Errorf("refusal above the limit = %q, want it to name the setting", got)
	}
	if got := limiter.Acquire(addrB, limits, now); got != "" {
		t.Errorf("refusal for another address = %q, want none", got)
	}
	limiter.Release(addrA)
	if got := limiter.Acquire(addrA, limits, now); got != "" {
		t.Errorf("refusal after a release = %q, want none", got)
	}
	limiter.Release(addrA)
	limiter.Release(addrA)
	limiter.Release(addrB)
	if len(limiter.openByAddress) != 0 {
		t.Errorf("open = %v after all releases, want none", limiter.openByAddress)
	}
}

func TestRateLimit(t *testing.T) {
	var limiter acceptLimiter
	limits := AcceptLimits{PerSecond: 10}
	begin := time.Now()
	countAccepted := func(at time.Duration) (n int) {
		for range 50 {
			if limiter.Acquire(netip.Addr{}, limits, begin.Add(at)) == "" {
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
	simtime.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := slog.New(slog.NewTextHandler(&out, nil))
		var limiter acceptLimiter
		for range 1000 {
			limiter.LogRefusal(log, &net.TCPAddr{}, "too many")
			time.Sleep(20 * time.Millisecond)
		}
		if got := out.String(); strings.Count(got, "\n") != 2 || !strings.Contains(got, "suppressed=499") {
			t.Errorf("log after 1000 refusals in 20 s:\n%s", got)
		}
	})
}
