package amqp

import (
	"context"
	"time"

	"warren/amqp/wire"
	"warren/mq"
)

// Without the global flag, basic.qos sets the prefetch count of later consumers, as in RabbitMQ. If no consumer follows,
// it resizes the running ones instead, so that clients such as Celery can adapt to their load. The channel cannot know
// yet which is meant. It therefore resizes them provisionally, and restores their counts when a consumer starts.

// raiseDelay is how long a higher prefetch count waits for a new consumer, because deliveries cannot be taken back.
// Further requests neither end nor extend the wait. A consumer that has waited in vain belongs to a client that resizes
// it, and never waits again.
const raiseDelay = 500 * time.Millisecond

// qosWait is the raiseDelay after a basic.qos without the global flag.
type qosWait struct {
	prefetch    uint32 // of the latest request
	delaysRaise bool
	ended       chan struct{} // closed if the wait ends early
}

// isRaisedBy reports whether a prefetch count would allow more deliveries than the consumer's own. 0 is unlimited.
func (c *consumer) isRaisedBy(prefetch uint32) bool {
	return c.ownPrefetch != 0 && (prefetch == 0 || prefetch > c.ownPrefetch)
}

// handleQos handles basic.qos. With the global flag, it immediately limits the total of the channel's
// unacknowledged deliveries. Without the flag, it also removes that limit.
func (s *slot) handleQos(m *wire.BasicQos) error {
	if m.PrefetchSize != 0 {
		return mq.Errorf(mq.NotImplemented, "prefetch_size!=0 (%d)", m.PrefetchSize)
	}
	var resized []*consumer
	if m.Global {
		resized = s.conn.setChannelLimit(s.ch, int(m.PrefetchCount))
	} else {
		resized = append(s.conn.setPrefetch(s.ch, m.PrefetchCount), s.conn.setChannelLimit(s.ch, 0)...)
	}
	if len(resized) == 0 {
		s.reply(&wire.BasicQosOk{})
		return nil
	}
	return s.runAsync(func(ctx context.Context) error {
		s.conn.syncCredits(ctx, resized)
		s.reply(&wire.BasicQosOk{})
		return nil
	})
}

// setChannelLimit sets the channel-wide prefetch limit, and returns the consumers whose credit has changed.
func (c *conn) setChannelLimit(ch *channel, limit int) []*consumer {
	c.out.Lock()
	defer c.out.Unlock()
	state := &ch.deliveries
	state.globalPrefetch, state.throttled = limit, false
	c.out.releaseParked(state)
	switch {
	case state.limiterWake != nil:
		state.wakeLimiter()
	case limit > 0:
		wake := make(chan struct{}, 1)
		state.limiterWake = wake
		c.limiters.Go(func() { c.enforceLimit(ch, wake) })
	}
	return state.updateCredits(func(k *consumer) { k.credit.window = uint32(limit) })
}

// setPrefetch sets the prefetch count, and returns the consumers whose credit has changed already.
func (c *conn) setPrefetch(ch *channel, count uint16) []*consumer {
	ch.prefetch = count
	ch.sharedPrefetch.Store(uint32(count))
	c.out.Lock()
	defer c.out.Unlock()
	state, prefetch, needsWait, delaysRaise := &ch.deliveries, uint32(count), false, false
	state.hasNewQos = true
	resized := state.updateCredits(func(k *consumer) {
		if k.hasWaited || state.qosWait == nil { // no consumer has followed the previous request
			k.ownPrefetch = k.credit.prefetch
		}
		k.credit.prefetch = prefetch
		if !k.hasWaited && k.isRaisedBy(prefetch) {
			k.credit.prefetch, delaysRaise = k.ownPrefetch, true
		}
		needsWait = needsWait || !k.hasWaited
	})
	if delaysRaise && state.qosWait != nil && !state.qosWait.delaysRaise {
		state.endQosWait() // the first increase gets the whole delay
	}
	if state.qosWait != nil {
		state.qosWait.prefetch = prefetch
	} else if needsWait {
		wait := &qosWait{prefetch, delaysRaise, make(chan struct{})}
		state.qosWait = wait
		c.limiters.Go(func() { c.raisePrefetchesLater(state, wait) })
	}
	return resized
}

func (c *conn) raisePrefetchesLater(state *deliveryState, wait *qosWait) {
	defer c.Recover("qos")
	select {
	case <-time.After(raiseDelay):
	case <-wait.ended:
		return
	case <-c.Context().Done():
		return
	}
	ctx, cancel := c.WithRequestTimeout(c.Context())
	defer cancel()
	c.syncCredits(ctx, c.out.raisePrefetches(state, wait))
}

// raisePrefetches applies the latest request to the running consumers, unless a consumer has followed it.
func (o *writeQueue) raisePrefetches(state *deliveryState, wait *qosWait) []*consumer {
	o.Lock()
	defer o.Unlock()
	if state.closed || state.qosWait != wait {
		return nil
	}
	state.qosWait = nil
	return state.updateCredits(func(k *consumer) {
		k.hasWaited = k.hasWaited || k.isRaisedBy(wait.prefetch)
		k.credit.prefetch = wait.prefetch
	})
}

// restorePrefetches takes the last basic.qos back from the running consumers, because it was meant for the next one. A
// consumer with automatic acknowledgement has no use for it, and counts only during the wait.
func (o *writeQueue) restorePrefetches(next *consumer) []*consumer {
	o.Lock()
	defer o.Unlock()
	state := &next.ch.deliveries
	if !state.hasNewQos || next.noAck && state.qosWait == nil {
		return nil
	}
	state.endQosWait()
	state.hasNewQos = false
	return state.updateCredits(func(k *consumer) { k.credit.prefetch = k.ownPrefetch })
}

func (state *deliveryState) endQosWait() {
	if state.qosWait != nil {
		close(state.qosWait.ended)
		state.qosWait = nil
	}
}

// updateCredits calls update for each consumer that acknowledges, and returns those whose credit it has changed. The
// caller holds the writeQueue's lock.
func (state *deliveryState) updateCredits(update func(*consumer)) (changed []*consumer) {
	for _, k := range state.consumers {
		if k.noAck {
			continue
		}
		before := k.credit
		update(k)
		if k.credit != before {
			changed = append(changed, k)
		}
	}
	sortByLastDelivery(changed)
	return changed
}

func (c *conn) syncCredits(ctx context.Context, consumers []*consumer) {
	for _, k := range consumers {
		c.syncCredit(ctx, k)
	}
}
