package v10

import (
	"context"
	"errors"
	"math"
	"time"

	"warren/mq"
)

// pauseTimeout is how long the end of a link waits for its queue's leader. The broker finishes in the background.
const pauseTimeout = 4 * time.Second

// release ends the consumer and requeues its deliveries. They are back in position before the consumer is
// cancelled, so the next single active consumer starts with them.
func (k *consumerLink) release() {
	c := k.conn
	c.filterBytes -= k.filterBytes
	defer k.session.channel.RemoveConsumer(k.id)
	if !k.paused {
		c.pauseConsumers(k.endingWith())
	}
	sent, unsent := k.takeAll()
	k.written.flush()
	k.session.channel.CountSettled(mq.Requeue, len(sent))
	k.logFailure("requeue the messages of a link", errors.Join(k.settle(c.Context(), k.verdictAtRelease(), sent), k.settle(c.Context(), mq.Unsent, unsent)))
	if c.Closing() {
		return // closing the broker's session cancels the consumers, and deletes temporary queues
	}
	k.logFailure("cancel a consumer", c.callBroker(func(ctx context.Context) error {
		cancelCtx, cancel := context.WithTimeout(ctx, pauseTimeout)
		defer cancel()
		return errors.Join(c.broker.Cancel(cancelCtx, k.id), c.resolver().Release(ctx, k.node))
	}))
}

// endingWith returns k, and the other consumers of a session or connection that ends with it. They stop together,
// so that none of them gets the messages that another returns.
func (k *consumerLink) endingWith() []*consumerLink {
	all := []*consumerLink{k}
	for _, s := range sortedValues(k.conn.sessions) {
		if !s.releasing && !k.conn.Closing() {
			continue
		}
		for _, l := range sortedValues(s.links) {
			if other, ok := l.handler.(*consumerLink); ok && other != k && !other.paused {
				all = append(all, other)
			}
		}
	}
	return all
}

// pauseConsumers stops the transfers and the deliveries of links.
func (c *connection) pauseConsumers(links []*consumerLink) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context()), pauseTimeout)
	defer cancel()
	ids := make([]mq.ConsumerID, len(links))
	for i, k := range links {
		k.stopTransfers()
		k.paused = true
		ids[i] = k.id
	}
	if err := c.broker.Pause(ctx, ids...); err != nil {
		c.Log.Warn("failed to pause the consumers of ended links", "err", err)
	}
}

func (k *consumerLink) stopTransfers() {
	k.conn.out.Lock()
	defer k.conn.out.Unlock()
	k.stopped = true
	k.leaveTurnsLocked()
}

// takeAll removes the link's unsettled deliveries, and those that the client will not get.
func (k *consumerLink) takeAll() (sent, unsent []mq.Held) {
	k.conn.out.Lock()
	defer k.conn.out.Unlock()
	if k.unsettledCount > 0 {
		k.session.deliveries.unsettled.TakeFunc(0, math.MaxUint64, func(_ uint64, h mq.Held, owner *consumerLink) bool {
			if owner == k {
				sent = append(sent, h)
			}
			return owner == k
		})
	}
	unsent, k.flow.surplus = k.flow.surplus, nil
	k.queued.Drain(func(h mq.Held, _ struct{}) { unsent = append(unsent, h) })
	return sent, unsent
}

// verdictAtRelease returns the verdict for the unsettled deliveries of a link that ends. As in RabbitMQ, the end
// of a session counts towards a delivery limit, and a detach does not. The default outcome can add that count, but
// never removes a message that the client has not settled.
func (k *consumerLink) verdictAtRelease() mq.Verdict {
	switch {
	case k.session.releasing || k.conn.Closing():
		return k.conn.closeVerdict()
	case k.defaultOutcome.Verdict == mq.Fail:
		return mq.Fail
	}
	return mq.Requeue
}
