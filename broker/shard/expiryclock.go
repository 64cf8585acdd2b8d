package shard

import (
	"math"

	"warren/fsm/queue"
)

// expiryClock is the time by which a queue's undelivered messages expire. It stops while a client could take
// a message and only a commit is missing, such as that of the high-water mark. The client then gets the
// messages that it would have got without the wait, and no others.
type expiryClock struct {
	stoppedMs  int64
	deliveries int // how many messages the clients could take at stoppedMs and have not got yet; 0 if the clock runs
	clients    int // the consumers and gets at stoppedMs
}

func (c *expiryClock) isStopped() bool { return c.deliveries > 0 }

func (c *expiryClock) read(nowMs int64) int64 {
	if c.isStopped() {
		return min(c.stoppedMs, nowMs)
	}
	return nowMs
}

func (c *expiryClock) countDelivery() { c.deliveries = max(0, c.deliveries-1) }

// stopClock stops a queue's clock, if it runs and a client can take a message.
func (ex *expiries) stopClock(q *leaderQueue, nowMs int64) {
	if q.expiry.clock.isStopped() {
		return
	}
	gets := len(ex.l.requests.list(q.id, getRequest))
	deliveries := q.dispatcher.Credit() + gets
	if q.keys != nil && q.dispatcher.CanDeliver() { // a keyed queue reports no credit
		deliveries = math.MaxInt
	}
	q.refill()
	q.expiry.clock = expiryClock{nowMs, min(deliveries, q.allowance()), q.dispatcher.Consumers() + gets}
}

// restartClockForNewClients keeps a client from getting a message that expired before the client asked. It runs
// before the deliveries.
func (ex *expiries) restartClockForNewClients(q *leaderQueue) {
	c := &q.expiry.clock
	if c.isStopped() && q.dispatcher.Consumers()+len(ex.l.requests.list(q.id, getRequest)) != c.clients {
		*c = expiryClock{}
	}
}

// updateClock runs after the deliveries. The commit for which it stops the clock dispatches the queue again.
func (ex *expiries) updateClock(q *leaderQueue, st *queue.Queue, nowMs int64) {
	if !q.expiry.mayExpire {
		return
	}

	_, hasReady := q.dispatcher.First(st)
	_, awaitsMarks := q.dispatcher.Awaited(st, q.marks.limit(st))
	hasClient := q.dispatcher.Capacity() > 0 || len(ex.l.requests.list(q.id, getRequest)) > 0
	if hasReady && hasClient && (awaitsMarks || q.awaitsReturn(st)) {
		ex.stopClock(q, nowMs)
	} else {
		q.expiry.clock = expiryClock{}
	}
	ex.trimExtensions(q, st, nowMs)
}
