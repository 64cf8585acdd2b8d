package admission

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// AllowFor is how long a host stays admitted after allow_join. A node that has joined by then needs no
	// further permission.
	AllowFor = time.Hour
	// resolveEvery limits how often unknown peers can make a node resolve its join list.
	resolveEvery = 500 * time.Millisecond
	// resolvedFor is how long the resolved addresses of the join list stay valid.
	resolvedFor   = 10 * time.Second
	lookupTimeout = 2 * time.Second
)

// trustedHosts are the hosts that an operator has named, in the join list or with allow_join.
type trustedHosts struct {
	join       []string
	lookupSlot chan struct{} // cap 1: full during a lookup

	mu           sync.Mutex
	joinHosts    map[netip.Addr]bool
	resolvedAt   time.Time
	allowedUntil map[netip.Addr]time.Time
}

func newTrustedHosts(join []string) *trustedHosts {
	return &trustedHosts{join: join, lookupSlot: make(chan struct{}, 1), allowedUntil: map[netip.Addr]time.Time{}}
}

func (t *trustedHosts) has(host netip.Addr) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.joinHosts[host] && time.Since(t.resolvedAt) < resolvedFor || time.Now().Before(t.allowedUntil[host])
}

// isAllowed reports whether allow_join has named a host.
func (t *trustedHosts) isAllowed(host netip.Addr) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Now().Before(t.allowedUntil[host])
}

func (t *trustedHosts) allow(host netip.Addr) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(t.allowedUntil, func(_ netip.Addr, until time.Time) bool { return until.Before(now) })
	t.allowedUntil[host.Unmap().WithZone("")] = now.Add(AllowFor)
}

// refresh resolves the join list, at most once per resolveEvery. A name that does not resolve admits no host.
func (t *trustedHosts) refresh(ctx context.Context) {
	select {
	case t.lookupSlot <- struct{}{}:
		defer func() { <-t.lookupSlot }()
	case <-ctx.Done():
		return
	}
	t.mu.Lock()
	resolvedRecently := time.Since(t.resolvedAt) < resolveEvery
	t.mu.Unlock()
	if resolvedRecently {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrsByName := make([][]netip.Addr, len(t.join))
	var lookups sync.WaitGroup
	for i, addr := range t.join {
		name, _, _ := net.SplitHostPort(addr)
		lookups.Go(func() { addrsByName[i], _ = net.DefaultResolver.LookupNetIP(ctx, "ip", name) })
	}
	lookups.Wait()
	joinHosts := map[netip.Addr]bool{}
	for _, host := range slices.Concat(addrsByName...) {
		joinHosts[host.Unmap().WithZone("")] = true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.joinHosts, t.resolvedAt = joinHosts, time.Now()
}
