package transport

import (
	"errors"
	"sync"
	"sync/atomic"
)

// errOlderInstall aborts a snapshot transfer that a later snapshot, or a leader with a later term, has
// superseded.
var errOlderInstall = errors.New("a later snapshot or leader has come meanwhile")

// installSlot admits one incoming snapshot at a time per group, and prefers the latest. If a leader sends
// another snapshot, it has abandoned its earlier transfer. Between two leaders, the one with the higher term
// wins.
type installSlot struct {
	busy chan struct{} // cap 1: full during a transfer
	term atomic.Uint64 // the term of latest; 0 if none

	mu     sync.Mutex
	latest *install // nil: none
	closed bool
}

// install is one incoming snapshot. cancel aborts it promptly.
type install struct {
	term   uint64
	cancel func()
}

func newInstallSlot() *installSlot { return &installSlot{busy: make(chan struct{}, 1)} }

// acquire cancels the current holder of the slot, and waits for the slot.
func (s *installSlot) acquire(in *install) error {
	s.mu.Lock()
	switch {
	case s.closed:
		s.mu.Unlock()
		return errGroupClosed
	case s.latest != nil && s.latest.term > in.term:
		s.mu.Unlock()
		return errOlderInstall
	case s.latest != nil:
		s.latest.cancel()
	}
	s.latest = in
	s.term.Store(in.term)
	s.mu.Unlock()
	s.busy <- struct{}{}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest != in {
		<-s.busy
		return errOlderInstall
	}
	return nil
}

func (s *installSlot) release(in *install) {
	s.mu.Lock()
	if s.latest == in {
		s.latest = nil
		s.term.Store(0)
	}
	s.mu.Unlock()
	<-s.busy
}

// cancelBefore cancels a transfer from a leader of an earlier term.
func (s *installSlot) cancelBefore(term uint64) {
	if currentTerm := s.term.Load(); currentTerm == 0 || currentTerm >= term { // fast path: this runs for every append
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest != nil && s.latest.term < term {
		s.latest.cancel()
	}
}

// close cancels the last transfer, and waits for it.
func (s *installSlot) close() {
	s.mu.Lock()
	s.closed = true
	if s.latest != nil {
		s.latest.cancel()
		s.latest = nil
	}
	s.mu.Unlock()
	s.busy <- struct{}{}
	<-s.busy
}
