package amqp

import (
	"cmp"
	"context"
	"slices"
	"time"

	"warren/mq"
)

// A channel-wide limit (basic.qos with global) applies to the total of a channel's consumers, but their
// queues may have different leaders. Each leader may therefore send a consumer up to the whole limit, and the
// channel parks (holds back) the excess deliveries. A parked delivery is unavailable to all clients, so it
// stays parked only while this client keeps settling. Otherwise the delivery returns to its position in the
// queue as unsent, and from then on each consumer's credit is limited to the channel's free capacity.

const (
	// parkedStallTimeout is how long deliveries stay parked while none is released. Returning them to their
	// leaders takes about as long, so the wait saves those requests if the client settles promptly.
	parkedStallTimeout = 2 * time.Millisecond
	// parkedTimeout is how long a delivery stays parked while earlier ones are being released.
	parkedTimeout = 200 * time.Millisecond
)

// resizeTimeout limits how long one consumer's leader can delay the channel's other consumers.
const resizeTimeout = time.Second

// credit limits a consumer's unacknowledged deliveries. See Prefetch and Credit in mq.ConsumeSpec.
type credit struct{ prefetch, window uint32 }

// enforceLimit requeues deliveries that are parked for too long, and raises the consumers' credit when
// capacity is free. It returns when the channel closes or its limit is removed.
func (c *conn) enforceLimit(ch *channel, wake <-chan struct{}) {
	defer c.Recover("limiter")
	for {
		step := c.out.nextLimiterStep(&ch.deliveries, time.Now())
		if step.shouldExit {
			return
		}
		for _, k := range step.consumers {
			ctx, cancel := context.WithTimeout(c.Context(), resizeTimeout)
			c.syncCredit(ctx, k)
			cancel()
		}
		if step.hasOverdueDelivery { // only after the credit is lowered, or the leaders would resend the deliveries
			unsent := c.out.takeParked(&ch.deliveries)
			if err := c.session.Settle(c.Context(), mq.Settlement{Verdict: mq.Unsent, Held: unsent}); err != nil && c.Context().Err() == nil {
				c.Log.Warn("failed to requeue deliveries that exceed the channel's prefetch limit", "chan", ch.number, "err", err)
			}
			continue
		}
		select {
		case <-wake:
		case <-step.overdueTimer:
		case <-c.Context().Done():
			return
		}
	}
}

// syncCredit sends a consumer's credit to the broker if it has changed.
func (c *conn) syncCredit(ctx context.Context, k *consumer) {
	k.resizeLock <- struct{}{} // the latest credit must be sent last
	defer func() { <-k.resizeLock }()
	if want := c.out.creditOf(k); want != k.brokerCredit {
		k.brokerCredit = want
		c.session.Resize(ctx, k.id, want.prefetch, want.window)
	}
}

// limiterStep is the next action of enforceLimit.
type limiterStep struct {
	shouldExit         bool
	hasOverdueDelivery bool             // a delivery has been parked for too long
	consumers          []*consumer      // the consumers whose credit changed, least recently served first
	overdueTimer       <-chan time.Time // fires when a parked delivery becomes overdue; nil if none is parked
}

// nextLimiterStep computes the next action of enforceLimit and updates the consumers' credit.
func (o *writeQueue) nextLimiterStep(state *deliveryState, now time.Time) (s limiterStep) {
	o.Lock()
	defer o.Unlock()
	if state.closed || state.globalPrefetch == 0 {
		state.limiterWake = nil
		return limiterStep{shouldExit: true}
	}
	if len(state.parkedDeliveries) > 0 {
		age := now.Sub(state.parkedDeliveries[0].parkedAt)
		if remaining := min(parkedTimeout-age, parkedStallTimeout-min(age, now.Sub(state.lastUnparkTime))); remaining > 0 {
			s.overdueTimer = time.After(remaining)
			return s
		}
		s.hasOverdueDelivery = true
	}
	freeCapacity := state.globalPrefetch - state.placesTaken()
	if !s.hasOverdueDelivery && (freeCapacity <= 0 || !state.throttled) {
		return s
	}
	state.throttled = s.hasOverdueDelivery
	for _, k := range state.consumers {
		if k.noAck {
			continue
		}
		oldWindow := k.credit.window
		switch window := uint32(min(state.globalPrefetch, state.placesTakenBy(k.id)+freeCapacity)); {
		case s.hasOverdueDelivery:
			k.credit.window = mq.NoCredit
		case oldWindow == mq.NoCredit || oldWindow < window:
			k.credit.window = window
		}
		state.throttled = state.throttled || k.credit.window != uint32(state.globalPrefetch)
		if k.credit.window != oldWindow {
			s.consumers = append(s.consumers, k)
		}
	}
	sortByLastDelivery(s.consumers)
	return s
}

// sortByLastDelivery puts the least recently served consumer first.
func sortByLastDelivery(consumers []*consumer) {
	slices.SortFunc(consumers, func(a, b *consumer) int { return cmp.Compare(a.lastTag, b.lastTag) })
}

// takeParked removes and returns all parked deliveries of a channel.
func (o *writeQueue) takeParked(state *deliveryState) []mq.Held {
	o.Lock()
	defer o.Unlock()
	held := make([]mq.Held, len(state.parkedDeliveries))
	for i, p := range state.parkedDeliveries {
		held[i] = p.delivery.Held()
		o.dropUnsent(p.consumer, &p.delivery)
	}
	state.parkedDeliveries = nil
	return held
}

func (o *writeQueue) creditOf(k *consumer) credit {
	o.Lock()
	defer o.Unlock()
	return k.credit
}

// wakeLimiter makes enforceLimit re-evaluate the state. The caller holds the writeQueue's lock.
func (state *deliveryState) wakeLimiter() {
	if state.limiterWake == nil {
		return
	}
	select {
	case state.limiterWake <- struct{}{}:
	default:
	}
}
