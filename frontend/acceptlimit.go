package frontend

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"
)

// AcceptLimits limit new client connections; 0 means no limit.
type AcceptLimits struct {
	PerAddress int // open connections of one address
	PerSecond  int // new connections per second
}

// acceptLimiter limits client connections before their handshake, by address and by rate. Server.Serve also limits
// them by the free file descriptors.
type acceptLimiter struct {
	mu            sync.Mutex
	openByAddress map[netip.Addr]int // the number of open connections
	// tokens is a token bucket of new connections. Its rate and its size are AcceptLimits.PerSecond.
	tokens     float64
	lastRefill time.Time
	lastLogged time.Time // when a refusal was last logged
	suppressed int       // refusals not logged since lastLogged
}

// refusalLogInterval is the shortest time between two refusals in the log.
const refusalLogInterval = 10 * time.Second

// Acquire counts a new connection, or returns the reason to refuse it.
func (d *acceptLimiter) Acquire(a netip.Addr, l AcceptLimits, now time.Time) (refusal string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if limit := l.PerAddress; limit > 0 && d.openByAddress[a] >= limit {
		return fmt.Sprintf("the client's address already has %d connections (connection_max_per_address)", limit)
	}
	if limit := float64(l.PerSecond); limit > 0 {
		d.tokens = min(limit, d.tokens+limit*now.Sub(d.lastRefill).Seconds())
		d.lastRefill = now
		if d.tokens < 1 {
			return fmt.Sprintf("more than %d connections arrived within one second (connection_rate_max)", l.PerSecond)
		}
		d.tokens--
	}
	if d.openByAddress == nil {
		d.openByAddress = map[netip.Addr]int{}
	}
	d.openByAddress[a]++
	return ""
}

// Release reverses a successful Acquire.
func (d *acceptLimiter) Release(a netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.openByAddress[a]--; d.openByAddress[a] == 0 {
		delete(d.openByAddress, a)
	}
}

// LogRefusal logs a refusal at a limited rate, because refused clients retry.
func (d *acceptLimiter) LogRefusal(log *slog.Logger, peer net.Addr, refusal string, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.Sub(d.lastLogged) < refusalLogInterval {
		d.suppressed++
		return
	}
	log.Warn("connection refused", "peer", peer.String(), "reason", refusal, "suppressed", d.suppressed)
	d.lastLogged, d.suppressed = now, 0
}

// addressOf returns a peer's address without its port; the zero Addr for a pipe.
func addressOf(a net.Addr) netip.Addr {
	t, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Addr{}
	}
	return t.AddrPort().Addr().Unmap()
}
