package amqp

import "time"

// A delivery that has timed out keeps its place in its consumer's prefetch count, which the queue's leader enforces. A
// channel-wide count spans queues, so the channel does the same for it.

// overduePlaces counts a channel's deliveries that have timed out, and that the client may still be working on.
type overduePlaces struct {
	count int
	// isForgetful is set if the client has left them unsettled for too long. They then keep no places, so that the
	// channel does not stop for good, until the client settles one late.
	isForgetful    bool
	forgottenAfter time.Duration
	timer          *time.Timer // sets isForgetful; nil unless count is positive
}

// placesTaken returns how many deliveries count against globalPrefetch.
func (state *deliveryState) placesTaken() int {
	return state.unacked.PrefetchCount() + state.overdue.count
}

// keepOverduePlaces records that deliveries have timed out. The caller holds the lock.
func (o *writeQueue) keepOverduePlaces(state *deliveryState, deliveries int, forgottenAfter time.Duration) {
	overdue := &state.overdue
	if state.globalPrefetch == 0 || overdue.isForgetful || deliveries == 0 || forgottenAfter == 0 {
		return
	}

	overdue.count += deliveries
	overdue.forgottenAfter = forgottenAfter
	o.restartOverdueTimer(state)
}

// freeOverduePlaces records that deliveries were settled late. The caller holds the lock.
func (o *writeQueue) freeOverduePlaces(state *deliveryState, deliveries int) {
	if deliveries == 0 {
		return
	}

	state.overdue.count = max(0, state.overdue.count-deliveries)
	state.overdue.isForgetful = false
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
			*overdue = overduePlaces{isForgetful: true}
			o.releaseParked(state)
		}
	})
	overdue.timer = timer
}

func (p *overduePlaces) stopTimer() {
	if p.timer != nil {
		p.timer.Stop()
		p.timer = nil
	}
}
