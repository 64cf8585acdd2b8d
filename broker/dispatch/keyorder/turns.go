package keyorder

import (
	"container/heap"
	"slices"

	"warren/mq"
)

// turnsSlack is how many turns of lines that have ended may stay, in addition to one for each line.
const turnsSlack = 32

// rota has the lines that may have a ready message, and some that have ended, in the order of their turns.
type rota []*line

type rotaKind uint8

const (
	starts  rotaKind = iota // of lines that offer a message
	returns                 // of lines to which one has returned
)

// Turn is the message that is next.
type Turn struct {
	Seq mq.Seq
	// MayBeOut is set if its key has a limit, and it was within that before any other message left the Index.
	MayBeOut bool
}

// Upcoming returns the next turn. An admitted message that it finds not to be ready counts as started, and gets no turn until
// Return.
func (x *Index) Upcoming(isReady func(mq.Seq) bool) (_ Turn, ok bool) {
	for len(x.rotas[starts])+len(x.rotas[returns]) > 0 {
		if len(x.rotas[x.next]) == 0 {
			x.next = 1 - x.next
		}

		l := x.rotas[x.next][0]
		switch seq := l.first(); {
		case seq == 0, x.next == returns && len(l.returned) == 0:
			x.endTurn()
		case isReady(seq):
			return Turn{seq, x.isLimited(l) && int(l.nAdmitted+l.nFreed) <= x.concurrency}, true
		default:
			x.start(l)
		}
	}
	return Turn{}, false
}

// Take starts the message that Upcoming has returned. Its line then waits behind the others.
func (x *Index) Take() {
	l := x.endTurn()
	x.start(l)
	x.next = 1 - x.next

	if l.offered != 0 {
		x.giveTurn(starts, l)
	}
	if len(l.returned) > 0 {
		x.giveTurn(returns, l)
	}
}

// Park lets the line that Upcoming has found miss its turns, until Unpark or until it has another message to offer.
func (x *Index) Park() { x.parked = append(x.parked, x.endTurn()) }

// Unpark gives the parked lines a turn.
func (x *Index) Unpark() {
	for _, l := range x.parked {
		x.giveTurn(starts, l)
	}
	x.parked = nil
}

// Return records that a message is ready again. It comes first in its line.
func (x *Index) Return(seq mq.Seq) {
	switch l, isAdmitted := x.admitted.Get(seq); {
	case !isAdmitted:
	case seq == l.offered:
		x.giveTurn(starts, l)
	default:
		heap.Push(&l.returned, seq)
		x.giveTurn(returns, l)
	}
}

// first returns the message that may be ready and comes first, or 0.
func (l *line) first() mq.Seq {
	if len(l.returned) > 0 {
		return l.returned[0]
	}
	return l.offered
}

// start takes the first message of a line.
func (x *Index) start(l *line) {
	if len(l.returned) > 0 {
		heap.Pop(&l.returned)
		return
	}

	l.offered = 0
	x.advance(l)
}

func (x *Index) giveTurn(kind rotaKind, l *line) {
	if !l.hasTurn[kind] {
		l.hasTurn[kind], x.rotas[kind] = true, append(x.rotas[kind], l)
	}
}

func (x *Index) endTurn() *line {
	r := x.rotas[x.next]
	l := r[0]
	l.hasTurn[x.next], r[0] = false, nil

	if len(r) == 1 { // so that a queue that keeps up allocates nothing
		x.rotas[x.next] = r[:0]
	} else {
		x.rotas[x.next] = r[1:]
	}
	return l
}

// compactTurns is for a queue without consumers, in which no turn is taken.
func (x *Index) compactTurns() {
	for kind, r := range x.rotas {
		if len(r) > 2*len(x.lines)+turnsSlack {
			x.rotas[kind] = slices.DeleteFunc(r, func(l *line) bool { return l.nAdmitted == 0 })
		}
	}
}

// seqHeap implements heap.Interface.
type seqHeap []mq.Seq

func (h seqHeap) Len() int           { return len(h) }
func (h seqHeap) Less(i, j int) bool { return h[i] < h[j] }
func (h seqHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *seqHeap) Push(seq any)      { *h = append(*h, seq.(mq.Seq)) }

func (h *seqHeap) Pop() any {
	if *h = (*h)[:len(*h)-1]; len(*h) == 0 {
		*h = nil
	}
	return nil
}
