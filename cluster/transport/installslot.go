package transport

import (
	"errors"
	"sync"
	"sync/atomic"
)

// errOlderInstall ends a snapshot in favour of a later one, or of a leader of a
// later term.
var errOlderInstall = errors.New("a later snapshot or leader has come meanwhile")

// installSlot lets one snapshot at a time into a group: the last that came. A leader
// that sends again has given up what it sent before, and of two leaders the one
// with the higher term counts.
type installSlot struct {
	busy chan struct{} // cap 1: taken while one works
	term atomic.Uint64 // of the one that counts; 0: none

	mu     sync.Mutex
	last   *install // nil: none
	closed bool
}

// install is one snapshot's. Its cut ends what it does, soon.
type install struct {
	term   uint64
	cancel func()
}

func newInstallSlot() *installSlot { return &installSlot{busy: make(chan struct{}, 1)} }

// acquire waits for the turn, and cuts short who has it.
func (s *installSlot) acquire(in *install) error {
	s.mu.Lock()
	switch {
	case s.closed:
		s.mu.Unlock()
		return errGroupGone
	case s.last != nil && s.last.term > in.term:
		s.mu.Unlock()
		return errOlderInstall
	case s.last != nil:
		s.last.cancel()
	}
	s.last = in
	s.term.Store(in.term)
	s.mu.Unlock()
	s.busy <- struct{}{}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last != in {
		<-s.busy
		return errOlderInstall
	}
	return nil
}

// release ends the turn of who has entered.
func (s *installSlot) release(in *install) {
	s.mu.Lock()
	if s.last == in {
		s.last = nil
		s.term.Store(0)
	}
	s.mu.Unlock()
	<-s.busy
}

// cancelBefore cuts short what a leader of an earlier term sends.
func (s *installSlot) cancelBefore(term uint64) {
	if now := s.term.Load(); now == 0 || now >= term { // of every append: mostly this
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last != nil && s.last.term < term {
		s.last.cancel()
	}
}

// close cuts the last one short, and waits until nobody works.
func (s *installSlot) close() {
	s.mu.Lock()
	s.closed = true
	if s.last != nil {
		s.last.cancel()
		s.last = nil
	}
	s.mu.Unlock()
	s.busy <- struct{}{}
	<-s.busy
}
