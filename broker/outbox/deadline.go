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

// checkpoint records when a look took place. The waiters that were present have a lower number.
type checkpoint struct {
	at     time.Time
	number uint32
}

// registerWaiter starts the looks, and returns w with its time of arrival. Runs with mu held, for each
// waiter: it must cost next to nothing.
func (b *Sender) registerWaiter(w Waiter) Waiter {
	w.arrivalCheck = b.checkCount
	if b.stalled {
		b.reportStall(w)
	}
	if b.timerArmed {
		return w
	}
	b.timerArmed = true
	if b.deadlineTimer == nil {
		b.deadlineTimer = time.AfterFunc(peer.LookEvery, func() { b.checkDeadlines(time.Now()) })
	} else {
		b.deadlineTimer.Reset(peer.LookEvery)
	}
	return w
}

// recordProgress records that a leader makes progress. Runs with mu held.
func (b *Sender) recordProgress() {
	b.progressed, b.unresponsive = true, false
	b.endStall()
}

// checkDeadlines gives up the waiters that were there an peer.AnswerDeadline ago, if no leader
// has answered since, and goes on looking while anything is unanswered.
func (b *Sender) checkDeadlines(now time.Time) {
	b.mu.Lock()
	b.checkCount++
	if b.progressed || b.ended {
		b.checkpoints, b.progressed = nil, false
	} else if b.pendingBytes > 0 {
		b.beginStall()
	}
	var late checkpoint
	for len(b.checkpoints) > 0 && now.Sub(b.checkpoints[0].at) >= peer.AnswerDeadline {
		late, b.checkpoints = b.checkpoints[0], b.checkpoints[1:]
		b.unresponsive = true
	}
	if b.unresponsive {
		b.capacity.Broadcast()
	}
	var expired []Waiter
	if late.number > 0 {
		expired = b.takeWaiters(func(w *Waiter) bool { return !w.Patient && !w.Unconfirmed && w.arrivalCheck < late.number })
	}
	b.timerArmed = !b.ended && len(b.window)+b.pendingBytes+len(b.large.waiting) > 0
	if b.timerArmed {
		b.checkpoints = append(b.checkpoints, checkpoint{now, b.checkCount})
		b.deadlineTimer.Reset(peer.LookEvery)
	} else {
		b.checkpoints = nil
	}
	b.mu.Unlock()
	notifyWaiters(expired, mq.Rejected)
}

// takeWaiters removes and returns the waiters that match. Their messages stay in their batches, but one
// that still waits to go in parts is dropped. Runs with mu held.
func (b *Sender) takeWaiters(match func(*Waiter) bool) (taken []Waiter) {
	b.eachBatch(func(x *batch) {
		for _, ws := range [][]Waiter{x.messageWaiters, x.settleWaiters} {
			for i := range ws {
				if ws[i].Confirm != nil && match(&ws[i]) {
					taken = append(taken, ws[i])
					ws[i] = Waiter{}
				}
			}
		}
	})
	return append(taken, b.dropLarge(match)...)
}
