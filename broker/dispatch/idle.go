package dispatch

import "warren/mq"

// IdleHolders describes the clients that hold messages and have settled or returned none for some time.
type IdleHolders struct {
	Holders, Messages int
	LongestMs         int64
	Longest           Key // the holder that has been idle for LongestMs
}

// ObserveHolders returns the consumers and basic.get sessions that have been idle for at least minMs. A holder
// is idle from the first call that finds it with unsettled messages, until it settles or returns one. The
// message path thus needs no clock. nowMs must be positive. A holder is not idle while its first and its last message
// are scheduled for later.
func (q *Queue) ObserveHolders(nowMs, minMs int64, isScheduled func(mq.Seq) bool) (idle IdleHolders) {
	for i := range q.holders {
		switch h := &q.holders[i]; {
		case h.nUnsettled == 0 || h.isLeader():
		case h.idleSinceMs == 0, q.holdsScheduled(int32(i), isScheduled):
			h.idleSinceMs = nowMs
		case nowMs-h.idleSinceMs >= minMs:
			idle.add(h.Key, h.nUnsettled, nowMs-h.idleSinceMs)
		}
	}
	return idle
}

// ObserveTimedOut is like ObserveHolders, for the consumers that have settled nothing since a delivery timed out.
func (q *Queue) ObserveTimedOut(nowMs, minMs int64) (silent IdleHolders) {
	for i := range q.holders {
		switch h := &q.holders[i]; {
		case !h.attached || !h.TimedOut:
			h.silentSinceMs = 0
		case h.silentSinceMs == 0:
			h.silentSinceMs = nowMs
		case nowMs-h.silentSinceMs >= minMs:
			silent.add(h.Key, int(h.Overdue), nowMs-h.silentSinceMs)
		}
	}
	return silent
}

func (idle *IdleHolders) add(k Key, messages int, idleMs int64) {
	idle.Holders++
	idle.Messages += messages
	if idleMs > idle.LongestMs {
		idle.Longest, idle.LongestMs = k, idleMs
	}
}

func (q *Queue) holdsScheduled(i int32, isScheduled func(mq.Seq) bool) bool {
	l := &q.holders[i].heldSeqs
	if len(l.seqs)-l.head != q.holders[i].nHeld {
		q.compactHeld(i)
	}
	held := l.seqs[l.head:]
	return len(held) > 0 && isScheduled(held[0]) && isScheduled(held[len(held)-1])
}

// Imbalance compares the consumer that holds the most messages with the others.
type Imbalance struct {
	Largest  Key
	Messages int // that Largest has not settled
	Waiting  int // the other consumers that have at most one message, and could take more
}

// Imbalance returns zero for a queue whose shares are meant to be uneven. For the same reason, it ignores consumers
// with a lower priority.
func (q *Queue) Imbalance() Imbalance {
	if q.singleActive || q.keyed != nil || q.nAttached < 2 {
		return Imbalance{}
	}
	var largest *holder
	for i := range q.holders {
		h := &q.holders[i]
		if h.attached && (largest == nil || h.nUnsettled > largest.nUnsettled) {
			largest = h
		}
	}
	b := Imbalance{Largest: largest.Key, Messages: largest.nUnsettled}
	for i := range q.holders {
		h := &q.holders[i]
		if h != largest && h.nUnsettled <= 1 && h.canReceive() && h.Priority >= largest.Priority {
			b.Waiting++
		}
	}
	return b
}
