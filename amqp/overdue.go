package amqp

import (
	"time"

	"warren/mq"
)

// A delivery that has timed out keeps its place in its consumer's prefetch count, which the queue's leader enforces. A
// channel-wide count spans queues, so the channel does the same for it.
//
// Deliveries that stay unsettled for too long lose their places, so that the channel does not stop for good. Once they
// have stopped it, later ones keep none, until the client settles one late.

// overduePlaces counts a channel's deliveries that have timed out, and that the client may still be working on.
type overduePlaces struct {
	count          int
	byConsumer     map[mq.ConsumerID]int
	isForgetful    bool // forgotten deliveries have filled the count since the last late settlement
	forgottenAfter time.Duration
	timer          *time.Timer // frees the places; nil unless count is positive
}

// placesTaken returns how many deliveries count against globalPrefetch.
func (state *deliveryState) placesTaken() int {
	return state.unacked.PrefetchCount() + state.overdue.count
}

// placesTakenBy returns a consumer's part of placesTaken.
func (state *deliveryState) placesTakenBy(id mq.ConsumerID) int {
	return state.unacked.CountFor(id) + state.overdue.byConsumer[id]
}

// keepOverduePlaces records that deliveries to c have timed out. The caller holds the lock.
func (o *writeQueue) keepOverduePlaces(c *consumer, deliveries int, forgottenAfter time.Duration) {
	state := &c.ch.deliveries
	overdue := &state.overdue
	if state.globalPrefetch == 0 || overdue.isForgetful || deliveries == 0 || forgottenAfter == 0 {
		return
	}

	if overdue.count == 0 {
		overdue.byConsumer, overdue.forgottenAfter = map[mq.ConsumerID]int{}, 0
	}
	overdue.count += deliveries
	overdue.byConsumer[c.id] += deliveries
	overdue.forgottenAfter = max(overdue.forgottenAfter, forgottenAfter)
	o.restartOverdueTimer(state)
}

// freeOverduePlaces records that deliveries were settled late. The caller holds the lock.
func (o *writeQueue) freeOverduePlaces(state *deliveryState, late []mq.Held) {
	if len(late) == 0 {
		return
	}

	overdue := &state.overdue
	for _, h := range late {
		if overdue.byConsumer[h.Consumer] > 0 {
			overdue.byConsumer[h.Consumer]--
			overdue.count--
		}
	}
	overdue.isForgetful = false

	o.restartOverdueTimer(state)
	o.releaseParked(state)
}

func (o *writeQueue) restartOverdueTimer(state *deliveryState) {
	overdue := &state.overdue
	overdue.stopTimer()
	if overdue.count == 0 || state.closed {
		return
	}

	var timer *time.Timer
	timer = time.AfterFunc(overdue.forgottenAfter, func() {
		o.Lock()
		defer o.Unlock()
		if overdue.timer == timer {
			o.forgetOverdue(state)
		}
	})
	overdue.timer = timer
}

func (o *writeQueue) forgetOverdue(state *deliveryState) {
	state.overdue = overduePlaces{isForgetful: state.overdue.count >= state.globalPrefetch}
	o.releaseParked(state)
}

func (p *overduePlaces) stopTimer() {
	if p.timer != nil {
		p.timer.Stop()
		p.timer = nil
	}
}
