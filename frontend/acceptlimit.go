package frontend

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"
)

// AcceptLimits are the limits of a Door; 0 means no limit.
type AcceptLimits struct {
	PerAddress int // connections that one address has
	PerSecond  int // connections that begin in a second
}

// acceptLimiter counts the connections of each address, and limits the rate of new ones.
type acceptLimiter struct {
	mu     sync.Mutex
	inside map[netip.Addr]int // connections
	// tokens is a token bucket of new connections. Its rate and its size are Limits.PerSecond.
	tokens     float64
	refilled   time.Time
	logged     time.Time // the last refusal in the log
	suppressed int       // refusals since then
}

// refusalLogInterval is the shortest time between two refusals in the log.
const refusalLogInterval = 10 * time.Second

// Enter counts a new connection, or returns the reason to refuse it.
func (d *acceptLimiter) Enter(a netip.Addr, l AcceptLimits, now time.Time) (refusal string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if most := l.PerAddress; most > 0 && d.inside[a] >= most {
		return fmt.Sprintf("the client's address already has %d connections (connection_max_per_address)", most)
	}
	if most := float64(l.PerSecond); most > 0 {
		d.tokens = min(most, d.tokens+most*now.Sub(d.refilled).Seconds())
		d.refilled = now
		if d.tokens < 1 {
			return fmt.Sprintf("more than %d connections arrived within one second (connection_rate_max)", l.PerSecond)
		}
		d.tokens--
	}
	if d.inside == nil {
		d.inside = map[netip.Addr]int{}
	}
	d.inside[a]++
	return ""
}

// Leave reverses a successful Enter.
func (d *acceptLimiter) Leave(a netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.inside[a]--; d.inside[a] == 0 {
		delete(d.inside, a)
	}
}

// LogRefusal logs a refusal at a limited rate, because refused clients retry.
func (d *acceptLimiter) LogRefusal(log *slog.Logger, peer net.Addr, refusal string, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.Sub(d.logged) < refusalLogInterval {
		d.suppressed++
		return
	}
	log.Warn("connection refused", "peer", peer.String(), "reason", refusal, "suppressed", d.suppressed)
	d.logged, d.suppressed = now, 0
}

// addressOf is a peer's address without its port; the zero Addr for a pipe.
func addressOf(a net.Addr) netip.Addr {
	t, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Addr{}
	}
	return t.AddrPort().Addr().Unmap()
}
