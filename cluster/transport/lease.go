package transport

import (
	"sync"
	"time"
)

// ackTable records, per peer, the send time and term of the newest request that the peer accepted. Leases are
// computed from it. It uses send times, because the peer cannot have received a request earlier.
type ackTable struct {
	mu    sync.Mutex
	peers map[string]ack
	term  uint64 // the newest of all acks

	invalidatedAt map[string]time.Time // by peer: responses to requests sent until then are ignored

	suspendedTerm  uint64    // no lease in this term or an earlier one
	suspendedUntil time.Time // the end of that suspension
}

type ack struct {
	term   uint64
	sentAt time.Time
}

func (a *ackTable) record(peer string, term uint64, sentAt time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	old := a.peers[peer]
	if !sentAt.After(a.invalidatedAt[peer]) {
		return
	}
	if term < old.term || (term == old.term && !sentAt.After(old.sentAt)) {
		return
	}
	if a.peers == nil {
		a.peers = map[string]ack{}
	}
	a.peers[peer] = ack{term, sentAt}
	a.term = max(a.term, term)
}

// lastAccepted returns the send time of the newest request of term that a peer has accepted.
func (a *ackTable) lastAccepted(peer string, term uint64) (sentAt time.Time, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	p, ok := a.peers[peer]
	return p.sentAt, ok && p.term == term
}

// invalidate ignores a peer's responses to all requests sent so far, including those in flight.
func (a *ackTable) invalidate(peer string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.peers, peer)
	if a.invalidatedAt == nil {
		a.invalidatedAt = map[string]time.Time{}
	}
	a.invalidatedAt[peer] = time.Now()
}

// suspend disables the lease of the current term for leaseSuspension. A later term has its own lease.
func (a *ackTable) suspend() {
	a.mu.Lock()
	a.suspendedTerm, a.suspendedUntil = a.term, time.Now().Add(leaseSuspension)
	a.mu.Unlock()
}

// hasLease reports whether a majority of voters accepted a request of term that was sent after since.
func (a *ackTable) hasLease(term uint64, voters []string, self string, since time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if term <= a.suspendedTerm && time.Now().Before(a.suspendedUntil) {
		return false
	}
	n := 0
	for _, id := range voters {
		if p := a.peers[id]; id == self || (p.term == term && p.sentAt.After(since)) {
			n++
		}
	}
	return n > len(voters)/2
}
