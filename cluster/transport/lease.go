package transport

import (
	"sync"
	"time"
)

// ackTable remembers, per peer, the newest send time of something that the
// peer answered with success, and in which term: what a lease is made of. Send
// times, not answer times: the peer cannot have heard it earlier.
type ackTable struct {
	mu    sync.Mutex
	peers map[string]ack
	term  uint64 // the newest of all acks

	invalidated map[string]time.Time // answers of a peer to what was sent by then do not count

	suspendedTerm  uint64    // no lease in this term or an earlier one
	suspendedUntil time.Time // until then
}

type ack struct {
	term uint64
	sent time.Time
}

func (a *ackTable) record(peer string, term uint64, sent time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	old := a.peers[peer]
	if !sent.After(a.invalidated[peer]) {
		return
	}
	if term < old.term || (term == old.term && !sent.After(old.sent)) {
		return
	}
	if a.peers == nil {
		a.peers = map[string]ack{}
	}
	a.peers[peer] = ack{term, sent}
	a.term = max(a.term, term)
}

// invalidate counts no answer of a peer to anything that was sent by now, also one that
// is still on its way.
func (a *ackTable) invalidate(peer string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.peers, peer)
	if a.invalidated == nil {
		a.invalidated = map[string]time.Time{}
	}
	a.invalidated[peer] = time.Now()
}

// suspend ends the lease of the present term for leaseSuspension from now. A later term
// is another leadership, with a lease of its own.
func (a *ackTable) suspend() {
	a.mu.Lock()
	a.suspendedTerm, a.suspendedUntil = a.term, time.Now().Add(leaseSuspension)
	a.mu.Unlock()
}

// hasLease counts the voters that answered in term to something sent after since.
func (a *ackTable) hasLease(term uint64, voters []string, self string, since time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if term <= a.suspendedTerm && time.Now().Before(a.suspendedUntil) {
		return false
	}
	n := 0
	for _, id := range voters {
		if p := a.peers[id]; id == self || (p.term == term && p.sent.After(since)) {
			n++
		}
	}
	return n > len(voters)/2
}
