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

// raiseDelay is how long a higher prefetch count waits for a new consumer, because deliveries cannot be taken back. It
// does not apply to a basic.qos that follows another within this time.
const raiseDelay = 500 * time.Millisecond

// qosRequest is a basic.qos without the global flag.
type qosRequest struct {
	prefetch uint32
	at       time.Time
}

// raises reports whether the request would allow a consumer more deliveries. A count of 0 is unlimited.
func (r *qosRequest) raises(k *consumer) bool {
	return k.ownPrefetch != 0 && (r.prefetch == 0 || r.prefetch > k.ownPrefetch)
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
	state, request := &ch.deliveries, &qosRequest{uint32(count), time.Now()}
	previous, isDelayed := state.lastQos, false
	state.lastQos = request
	resized := state.updateCredits(func(k *consumer) {
		if previous != nil {
			k.ownPrefetch, k.credit.prefetch = previous.prefetch, previous.prefetch
		}
		if request.raises(k) && (previous == nil || request.at.Sub(previous.at) > raiseDelay) {
			isDelayed = true
		} else {
			k.credit.prefetch = request.prefetch
		}
	})
	if isDelayed {
		c.limiters.Go(func() { c.raisePrefetchesLater(state, request) })
	}
	return resized
}

func (c *conn) raisePrefetchesLater(state *deliveryState, request *qosRequest) {
	defer c.Recover("qos")
	select {
	case <-time.After(raiseDelay):
	case <-c.Context().Done():
		return
	}
	ctx, cancel := c.WithRequestTimeout(c.Context())
	defer cancel()
	c.syncCredits(ctx, c.out.raisePrefetches(state, request))
}

// raisePrefetches applies a request to the running consumers, unless a consumer or another request has followed it.
func (o *writeQueue) raisePrefetches(state *deliveryState, request *qosRequest) []*consumer {
	o.Lock()
	defer o.Unlock()
	if state.closed || state.lastQos != request {
		return nil
	}
	return state.updateCredits(func(k *consumer) { k.credit.prefetch = request.prefetch })
}

// restorePrefetches takes the last basic.qos back from the running consumers, because it was meant for a new one.
func (o *writeQueue) restorePrefetches(state *deliveryState) []*consumer {
	o.Lock()
	defer o.Unlock()
	if state.lastQos == nil {
		return nil
	}
	state.lastQos = nil
	return state.updateCredits(func(k *consumer) { k.credit.prefetch = k.ownPrefetch })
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
