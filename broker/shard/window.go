package shard

import (
	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/mq"
)

// turnBytes is how much a queue may send in one turn while other queues wait for the same window.
const turnBytes = 64 << 10

// windowTurns tracks a queue's turns at the flow-control windows that it has found full. The value is the
// number of bytes left in the turn, or awaitingTurn.
type windowTurns map[*peer.Window]int

const awaitingTurn = -1

// endTurns gives up the rest of the queue's turns, when it has nothing more to send.
func (t windowTurns) endTurns() {
	for w, bytesLeft := range t {
		if bytesLeft != awaitingTurn {
			delete(t, w)
		}
	}
}

// throttleNextConsumer throttles the consumer that is next if its node's window does not admit the next
// message, and reports whether it did.
func (dv *deliveries) throttleNextConsumer(q *leaderQueue, st *queue.Queue) bool {
	k, ok := q.dispatcher.NextConsumer()
	if !ok || dv.admitHead(q, st, dv.l.homes.nodeOf[k.Incarnation]) {
		return false
	}
	q.dispatcher.Throttle(k)
	return true
}

// admitHead reports whether the queue's next message may be sent to a node now. If not, the queue is
// dispatched again when its turn comes. A message on disk is treated as small until it is in memory, so that
// it is not read from disk before the node's window has space.
func (dv *deliveries) admitHead(q *leaderQueue, st *queue.Queue, node mq.NodeID) bool {
	seq, ok := q.dispatcher.Upcoming(st)
	if !ok {
		return true
	}
	rec, _ := dv.bodies.PeekNoTouch(uint64(q.id), uint64(seq))
	to := dv.flow.To(node)
	w := &to.Frames
	if dv.sendsByReference(rec.Body) {
		w = &to.Loans
	}
	full, contended := w.State()
	switch bytesLeft := q.turns[w]; {
	case bytesLeft == awaitingTurn:
		return false
	case !full && bytesLeft > 0:
		q.turns[w] = max(0, bytesLeft-len(rec.Body)-deliveryHeadBytes)
		return true
	case !full && !contended:
		return true
	}
	dv.awaitTurn(q, w)
	return false
}

func (dv *deliveries) awaitTurn(q *leaderQueue, w *peer.Window) {
	if q.turns == nil {
		q.turns = windowTurns{}
	}
	q.turns[w] = awaitingTurn
	l := dv.l
	w.Wait(func() {
		l.ifLeading(func() {
			if l.stillServes(q) {
				q.turns[w] = turnBytes
				q.dispatcher.Unthrottle()
				l.markDirty(q)
			}
		})
	})
}
