package v10

import (
	"slices"
	"time"
)

// A stream's messages are on disk already, so reading them far ahead of a session's window would only move them to the
// spool. Link credit does not prevent that, because each link has its own. Once enough deliveries wait for the
// window, the session's stream consumers therefore take turns.
const (
	// aheadMessagesMax is the number of deliveries from streams that may wait for the window before turns begin.
	aheadMessagesMax = 512
	// turnsEndMessages is the number at which unfinished turns end. Links at the end of their streams keep what is left
	// of theirs, and would otherwise all use it in the next burst.
	turnsEndMessages = 4 * aheadMessagesMax
	// turnMessages is the length of a turn. A consumer may have to read its chunk again for each turn.
	turnMessages = 128
	// turnIntervalMax is the longest time between two turns while there is space. Transfers normally start the next
	// turn, but a turn yields none if its consumer has lost its credit or cannot read its stream.
	turnIntervalMax = 5 * time.Millisecond
)

// streamTurns is the state of a session's turns. The write queue's lock guards it.
type streamTurns struct {
	queued  int // the sum of linkTurn.queued
	waiting []*consumerLink
	timer   *time.Timer // for turnIntervalMax; nil unless it runs
}

// linkTurn is a link's part of streamTurns.
type linkTurn struct {
	takesPart bool   // the link reads a stream, and has not stopped
	queued    int    // deliveries whose transfer has not begun
	remaining int    // deliveries that are left of its turn
	resume    func() // set while it waits
}

// AdmitDelivery implements streamconsumer.Gate.
func (k *consumerLink) AdmitDelivery(resume func()) bool {
	k.conn.out.Lock()
	defer k.conn.out.Unlock()
	if k.stopped {
		return false
	}
	s := k.session
	k.turn.takesPart = true
	if s.countAheadLocked() >= turnsEndMessages {
		k.turn.remaining = 0
	}
	if k.turn.remaining > 0 {
		k.turn.remaining--
		return true
	}
	if len(s.turns.waiting) == 0 && s.hasSpaceForTurnLocked() {
		return true
	}
	k.turn.resume = resume
	s.turns.waiting = append(s.turns.waiting, k)
	s.scheduleTurnLocked()
	return false
}

// countAheadLocked returns by how many the deliveries from streams exceed the window.
func (s *session) countAheadLocked() int64 {
	return int64(s.turns.queued) - int64(s.output.remainingWindow())
}

func (s *session) hasSpaceForTurnLocked() bool { return s.countAheadLocked() < aheadMessagesMax }

func (s *session) isTurnDueLocked() bool {
	return len(s.turns.waiting) > 0 && s.hasSpaceForTurnLocked()
}

// countQueuedLocked counts a delivery that enters the write queue.
func (k *consumerLink) countQueuedLocked() {
	if k.turn.takesPart {
		k.turn.queued++
		k.session.turns.queued++
	}
}

// countBegunLocked counts a delivery whose transfer begins. The transfers of a full turn start two more turns, so that
// the consumers catch up with a window that has grown.
func (k *consumerLink) countBegunLocked() {
	if !k.turn.takesPart {
		return
	}
	k.turn.queued--
	k.session.turns.queued--
	if k.turn.queued%(turnMessages/2) == 0 {
		k.session.startTurnLocked()
	}
}

// leaveTurnsLocked gives the space of a stopped link to the others.
func (k *consumerLink) leaveTurnsLocked() {
	if !k.turn.takesPart {
		return
	}
	t := &k.session.turns
	t.queued -= k.turn.queued
	t.waiting = slices.DeleteFunc(t.waiting, func(other *consumerLink) bool { return other == k })
	k.turn = linkTurn{}
	k.session.scheduleTurnLocked()
}

// startTurnLocked resumes the link that has waited longest, if there is space.
func (s *session) startTurnLocked() {
	if !s.isTurnDueLocked() {
		return
	}
	turn := &s.turns.waiting[0].turn
	s.turns.waiting = slices.Delete(s.turns.waiting, 0, 1)
	turn.resume()
	turn.remaining, turn.resume = turnMessages, nil
	s.scheduleTurnLocked()
}

func (s *session) scheduleTurnLocked() {
	if s.turns.timer != nil || !s.isTurnDueLocked() {
		return
	}
	s.turns.timer = time.AfterFunc(turnIntervalMax, func() {
		s.conn.out.Lock()
		defer s.conn.out.Unlock()
		s.turns.timer = nil
		s.startTurnLocked()
	})
}
