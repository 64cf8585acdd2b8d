package outbox

import (
	"time"

	"warren/broker/peer"
	"warren/mq"
)

// A publisher whose message got no answer hears "rejected", basic.nack, once
// no leader of the group has answered anything for a while: most likely the
// group has lost its majority. It means that nobody knows. The batch stays in
// the outbox under its number, is sent to the next leader, and is committed
// then, but of that nobody is told: a waiter is told once.
// A publisher without confirms could not be told, so its messages have no deadline.

// mark records when a look took place. The waiters that were present have a lower number.
type mark struct {
	at     time.Time
	number uint32
}

// watch starts the looks, and returns w with its time of arrival. Runs with mu held, for each
// waiter: it must cost next to nothing.
func (b *Sender) watch(w Waiter) Waiter {
	w.look = b.lookCount
	if b.stalled {
		b.reportStall(w)
	}
	if b.looking {
		return w
	}
	b.looking = true
	if b.looks == nil {
		b.looks = time.AfterFunc(peer.LookEvery, func() { b.look(time.Now()) })
	} else {
		b.looks.Reset(peer.LookEvery)
	}
	return w
}

// noteAnswer records that a leader makes progress. Runs with mu held.
func (b *Sender) noteAnswer() {
	b.heard, b.silent = true, false
	b.endStall()
}

// look gives up the waiters that were there an peer.AnswerDeadline ago, if no leader
// has answered since, and goes on looking while anything is unanswered.
func (b *Sender) look(now time.Time) {
	b.mu.Lock()
	b.lookCount++
	if b.heard || b.ended {
		b.marks, b.heard = nil, false
	} else if b.owed > 0 {
		b.beginStall()
	}
	var late mark
	for len(b.marks) > 0 && now.Sub(b.marks[0].at) >= peer.AnswerDeadline {
		late, b.marks = b.marks[0], b.marks[1:]
		b.silent = true
	}
	if b.silent {
		b.capacity.Broadcast()
	}
	var over []Waiter
	if late.number > 0 {
		over = b.takeWaiters(func(w *Waiter) bool { return !w.Patient && !w.Unconfirmed && w.look < late.number })
	}
	b.looking = !b.ended && len(b.window)+b.owed+len(b.large.waiting) > 0
	if b.looking {
		b.marks = append(b.marks, mark{now, b.lookCount})
		b.looks.Reset(peer.LookEvery)
	} else {
		b.marks = nil
	}
	b.mu.Unlock()
	tell(over, mq.Rejected)
}

// takeWaiters removes and returns the waiters that match. Their messages stay in their batches, but one
// that still waits to go in parts is dropped. Runs with mu held.
func (b *Sender) takeWaiters(match func(*Waiter) bool) (taken []Waiter) {
	b.eachBatch(func(x *batch) {
		for _, ws := range [][]Waiter{x.messageWait, x.settleWait} {
			for i := range ws {
				if ws[i].Confirm != nil && match(&ws[i]) {
					taken = append(taken, ws[i])
					ws[i] = Waiter{}
				}
			}
		}
	})
	return append(taken, b.giveUpLarge(match)...)
}
