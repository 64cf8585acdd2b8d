package amqp

import (
	"cmp"
	"context"
	"slices"
	"time"

	"warren/mq"
)

// A channel's limit (basic.qos with global) is for its consumers together, and
// each of these may have a queue that another node leads. So a leader may send a
// consumer as much as the whole limit allows, and what is too much in sum is
// parked here. No client can see a parked delivery, so it stays only while the
// channel's client keeps making room. Otherwise it goes back to its place in its
// queue as if it had not been sent. From then on a consumer has room for no more
// than the channel has.

const (
	// stalledMax is how long deliveries stay parked while none of them goes out. It spares
	// a client that settles at once the requests to the leaders, which take about as long.
	stalledMax = 2 * time.Millisecond
	// parkedMax is how long a delivery stays parked while those before it go out.
	parkedMax = 200 * time.Millisecond
)

// resizeTimeout is how long one consumer's leader keeps the channel's others waiting.
const resizeTimeout = time.Second

// credit is how many deliveries a consumer may hold: see mq.ConsumeSpec.
type credit struct{ prefetch, window uint32 }

// enforceLimit gives back what is parked for too long, and lets consumers have more
// once there is room, until the channel closes or has no limit any more.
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
		if next.overdue { // after the leaders know: they would send it again
			unsent := c.out.unpark(&ch.deliveries)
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

// resize tells the broker how many deliveries a consumer may hold, if that has
// changed.
func (c *conn) resize(ctx context.Context, k *consumer) {
	k.resizing <- struct{}{} // the latest credit must be sent last
	defer func() { <-k.resizing }()
	if want := c.out.creditOf(k); want != k.brokerCredit {
		k.brokerCredit = want
		c.session.Resize(ctx, k.id, want.prefetch, want.window)
	}
}

// limiterStep is what is to be done next for a channel's limit.
type limiterStep struct {
	end       bool
	overdue   bool             // something is parked for too long
	consumers []*consumer      // whose credit has changed, the one that waits longest first
	wait      <-chan time.Time // when something will be parked for too long; nil if nothing is parked
}

// nextLimiterStep decides what is to be done for a limit, and changes the credit of the
// consumers.
func (o *writeQueue) nextLimiterStep(l *deliveryState, now time.Time) (s limiterStep) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if l.closed || l.limit == 0 {
		l.changed = nil
		return limiterStep{end: true}
	}
	if len(l.parked) > 0 {
		age := now.Sub(l.parked[0].since)
		if left := min(parkedMax-age, stalledMax-min(age, now.Sub(l.lastRelease))); left > 0 {
			s.wait = time.After(left)
			return s
		}
		s.overdue = true
	}
	free := l.limit - l.unacked.counted
	if !s.overdue && (free <= 0 || !l.throttled) {
		return s
	}
	l.throttled = s.overdue
	for _, k := range l.consumers {
		if k.noAck {
			continue
		}
		before := k.credit.window
		switch window := uint32(min(l.limit, l.unacked.countFor(k.id)+free)); {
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

// sortByLastDelivery sorts consumers: whoever has waited longest is asked for first.
func sortByLastDelivery(consumers []*consumer) {
	slices.SortFunc(consumers, func(a, b *consumer) int { return cmp.Compare(a.lastTag, b.lastTag) })
}

// unpark empties the line of a channel.
func (o *writeQueue) unpark(l *deliveryState) []mq.Held {
	o.mu.Lock()
	defer o.mu.Unlock()
	held := make([]mq.Held, len(l.parked))
	for i, p := range l.parked {
		held[i] = p.delivery.Held()
		o.drop(p.consumer, &p.delivery)
	}
	l.parked = nil
	return held
}

// creditOf is how many deliveries a consumer may hold.
func (o *writeQueue) creditOf(k *consumer) credit {
	o.mu.Lock()
	defer o.mu.Unlock()
	return k.credit
}

// wakeLimiter says that what nextLimiterStep looks at has changed. mu is held.
func (l *deliveryState) wakeLimiter() {
	if l.changed == nil {
		return
	}
	select {
	case l.changed <- struct{}{}:
	default:
	}
}
