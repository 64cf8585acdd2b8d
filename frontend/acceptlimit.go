package frontend

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"warren/internal/loglimit"
)

// AcceptLimits limits new client connections. A zero field means no limit.
type AcceptLimits struct {
	PerAddress int // open connections of one address
	PerSecond  int // new connections per second
}

// acceptLimiter limits client connections before their handshake, by address and by rate.
type acceptLimiter struct {
	mu            sync.Mutex
	openByAddress map[netip.Addr]int // the number of open connections
	// tokens is a token bucket of new connections. Its rate and its size are AcceptLimits.PerSecond.
	tokens     float64
	lastRefill time.Time
	refusals   loglimit.Limiter
}

// refusalLogInterval is the shortest time between two refusals in the log.
const refusalLogInterval = 10 * time.Second

// Acquire counts a new connection, or returns the reason to refuse it.
func (limiter *acceptLimiter) Acquire(address netip.Addr, limits AcceptLimits, now time.Time) (refusal string) {
	limiter.mu.Lock()
	defer limiter.mu.Unlock()
	if limit := limits.PerAddress; limit > 0 && limiter.openByAddress[address] >= limit {
		return fmt.Sprintf("the client's address already has %d connections (connection_max_per_address)", limit)
	}
	if limit := float64(limits.PerSecond); limit > 0 {
		limiter.tokens = min(limit, limiter.tokens+limit*now.Sub(limiter.lastRefill).Seconds())
		limiter.lastRefill = now
		if limiter.tokens < 1 {
			return fmt.Sprintf("more than %d connections arrived within one second (connection_rate_max)", limits.PerSecond)
		}
		limiter.tokens--
	}
	if limiter.openByAddress == nil {
		limiter.openByAddress = map[netip.Addr]int{}
	}
	limiter.openByAddress[address]++
	return ""
}

// Release reverses a successful Acquire.
func (limiter *acceptLimiter) Release(address netip.Addr) {
	limiter.mu.Lock()
	defer limiter.mu.Unlock()
	if limiter.openByAddress[address]--; limiter.openByAddress[address] == 0 {
		delete(limiter.openByAddress, address)
	}
}

// LogRefusal logs a refusal at a limited rate, because refused clients retry.
func (limiter *acceptLimiter) LogRefusal(log *slog.Logger, peer net.Addr, refusal string) {
	if suppressed, due := limiter.refusals.Count("", refusalLogInterval); due {
		log.Warn("connection refused", "peer", peer.String(), "reason", refusal, "suppressed", suppressed)
	}
}

// addressOf returns a peer's address without its port; the zero Addr for a pipe.
func addressOf(a net.Addr) netip.Addr {
	t, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Addr{}
	}
	return t.AddrPort().Addr().Unmap()
}
