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
func (c *conn) enforceLimit(ch *channel, changed <-chan struct{}) {
	defer c.Recover("limiter")
	for {
		next := c.out.nextLimiterStep(&ch.deliveries, time.Now())
		if next.end {
			return
		}
		for _, k := range next.consumers {
			ctx, cancel := context.WithTimeout(c.Context(), resizeTimeout)
			c.resize(ctx, k)
			cancel()
		}
		if next.overdue { // only after the resize, or the leaders would resend the deliveries
			unsent := c.out.takeParked(&ch.deliveries)
			if err := c.session.Settle(c.Context(), mq.Settlement{Verdict: mq.Unsent, Held: unsent}); err != nil && c.Context().Err() == nil {
				c.Log.Warn("failed to requeue deliveries that exceed the channel's prefetch limit", "chan", ch.number, "err", err)
			}
			continue
		}
		select {
		case <-changed:
		case <-next.wait:
		case <-c.Context().Done():
			return
		}
	}
}

// resize sends a consumer's credit to the broker if it has changed.
func (c *conn) resize(ctx context.Context, k *consumer) {
	k.resizeLock <- struct{}{} // the latest credit must be sent last
	defer func() { <-k.resizeLock }()
	if want := c.out.creditOf(k); want != k.brokerCredit {
		k.brokerCredit = want
		c.session.Resize(ctx, k.id, want.prefetch, want.window)
	}
}

// limiterStep is the next action of enforceLimit.
type limiterStep struct {
	end       bool
	overdue   bool             // a delivery has been parked for too long
	consumers []*consumer      // the consumers whose credit changed, least recently served first
	wait      <-chan time.Time // fires when a parked delivery becomes overdue; nil if none is parked
}

// nextLimiterStep computes the next action of enforceLimit and updates the consumers' credit.
func (o *writeQueue) nextLimiterStep(l *deliveryState, now time.Time) (s limiterStep) {
	o.Lock()
	defer o.Unlock()
	if l.closed || l.limit == 0 {
		l.limiterWake = nil
		return limiterStep{end: true}
	}
	if len(l.parked) > 0 {
		age := now.Sub(l.parked[0].since)
		if left := min(parkedTimeout-age, parkedStallTimeout-min(age, now.Sub(l.lastRelease))); left > 0 {
			s.wait = time.After(left)
			return s
		}
		s.overdue = true
	}
	free := l.limit - l.unacked.Counted()
	if !s.overdue && (free <= 0 || !l.throttled) {
		return s
	}
	l.throttled = s.overdue
	for _, k := range l.consumers {
		if k.noAck {
			continue
		}
		before := k.credit.window
		switch window := uint32(min(l.limit, l.unacked.CountFor(k.id)+free)); {
		case s.overdue:
			k.credit.window = mq.NoCredit
		case before == mq.NoCredit || before < window:
			k.credit.window = window
		}
		l.throttled = l.throttled || k.credit.window != uint32(l.limit)
		if k.credit.window != before {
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
func (o *writeQueue) takeParked(l *deliveryState) []mq.Held {
	o.Lock()
	defer o.Unlock()
	held := make([]mq.Held, len(l.parked))
	for i, p := range l.parked {
		held[i] = p.delivery.Held()
		o.dropUnsent(p.consumer, &p.delivery)
	}
	l.parked = nil
	return held
}

func (o *writeQueue) creditOf(k *consumer) credit {
	o.Lock()
	defer o.Unlock()
	return k.credit
}

// wakeLimiter makes enforceLimit re-evaluate the state. The caller holds the writeQueue's lock.
func (l *deliveryState) wakeLimiter() {
	if l.limiterWake == nil {
		return
	}
	select {
	case l.limiterWake <- struct{}{}:
	default:
	}
}
