package mqtt

import (
	"context"
	"sync"
	"time"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
	"warren/mq"
	core "warren/mq/mqtt"
)

// leaveTimeout is how long a closing connection waits for the leaders of its queues.
const leaveTimeout = 2 * time.Second

// subscriber is the part of a connection that receives messages. All messages take one path, from a source
// through the window to the writeQueue. The sources are
//   - the queue of a persistent session, and the queue of each shared subscription;
//   - the buffer of a transient session, and the retained messages that precede it.
//
// A message stays in its source, which is bounded, until the client can take it.
type subscriber struct {
	isResumed bool // an earlier connection may have begun deliveries

	// The reader owns these.
	queues Queues    // nil until it is needed
	acked  []mq.Held // acknowledged deliveries that are not settled yet

	// The writer owns these.
	written     []mq.Held // deliveries with QoS 0 that are encoded, but not settled yet
	afterOutput func()    // connection.continueDelivering, allocated once

	// Only the reader changes these. It holds the writeQueue's lock, or has paused the deliveries.
	subscriptions subscriptionSet
	buffer        core.Subscriber // nil for a persistent session, and before the first subscription
	consumers     []*consumer
	own           *consumer // the consumer of the session's queue, or nil

	// The writeQueue's lock guards these.
	paused, closed bool
	window         window
	turn           int           // the source that is asked next
	outputBytes    int           // see outputBytesMax
	retained       *retainedFeed // nil while no retained message is due
	dropped        []*queued     // see dropLocked
	isDropping     bool
}

func (s *subscriber) fillChannelState(state *frontend.ChannelState) {
	state.Unacked, state.Prefetch = s.window.used, s.window.size
}

func (c *connection) queues() Queues {
	if c.subscriber.queues == nil {
		c.subscriber.queues = c.protocol.broker.OpenQueues(c.session, c.clientID, c.config.Exchange, c.config.Keys)
	}
	return c.subscriber.queues
}

// recheckSubscriptions returns an error if the user's new credentials do not cover a running subscription.
func (c *connection) recheckSubscriptions() error {
	return c.callBroker(func(ctx context.Context) error {
		for filter, s := range c.subscriber.subscriptions.byFilter.All() {
			if s.forbidden {
				continue
			}
			if err := c.queues().CheckReceive(ctx, filter); err != nil {
				return err
			}
		}
		return nil
	})
}

// openBuffer returns the buffer of a transient session.
func (c *connection) openBuffer() core.Subscriber {
	s := &c.subscriber
	if s.buffer == nil {
		spec := core.SubscriberSpec{
			ClientID: c.clientID, Exchange: c.config.Exchange, Keys: c.config.Keys, Queue: core.SessionQueue(c.clientID),
			MaxQueuedBytes: int(c.config.QueuedBytesMax), Ready: c.deliver, Ended: c.bufferEnded,
		}
		if file := c.conn.Config.Spool; file != nil {
			spec.NewSpool = func() core.Spool { return file.NewBuffer() }
		}
		s.buffer = c.mqttSession.OpenSubscriber(spec)
	}
	return s.buffer
}

func (c *connection) bufferEnded(err error) {
	if err == core.ErrQuotaExceeded {
		err = wire.Errorf(wire.QuotaExceeded, "%v", err)
	}
	c.close(err)
}

// closeSubscriber stops the deliveries, and returns the unacknowledged messages to their queues.
func (c *connection) closeSubscriber() {
	s := &c.subscriber
	c.out.Lock()
	s.paused, s.closed = true, true
	c.discardRetainedLocked()
	isIdle, needsNotes := len(s.consumers) == 0 && s.window.used == 0, s.own != nil && s.window.needsNotes()
	c.out.Unlock()
	c.settleDropped()
	c.flush()
	if s.buffer != nil {
		s.buffer.Close()
	}
	if isIdle {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.conn.Context()), leaveTimeout)
	defer cancel()
	c.pauseConsumers(ctx)
	if needsNotes {
		_ = s.own.pinQoS(ctx) // an error leaves the deliveries as the failure of this node would
	}
	c.out.Lock()
	unacked := s.window.takeUnacked()
	c.out.Unlock()
	c.channel.CountSettled(mq.Requeue, len(unacked))
	c.settle(ctx, mq.Settlement{Verdict: mq.Requeue, Held: unacked})
	c.forEachConsumer(func(q *consumer) error {
		if q.kind == sharedQueue {
			return c.leaveShared(ctx, q)
		}
		q.returnUnsent(ctx)
		return nil
	})
}

func (c *connection) pauseConsumers(ctx context.Context) {
	var ids []mq.ConsumerID
	for _, q := range c.subscriber.consumers {
		ids = append(ids, q.id)
	}
	if err := c.session.Pause(ctx, ids...); err != nil {
		c.conn.Log.Debug("failed to pause the consumers of a closed connection", "err", err)
	}
}

// forEachConsumer runs a step of the closing for all consumers concurrently. A failure delays nothing but the
// redelivery, because the broker repeats the cleanup.
func (c *connection) forEachConsumer(step func(*consumer) error) {
	var wg sync.WaitGroup
	for _, q := range c.subscriber.consumers {
		wg.Go(func() {
			defer c.conn.Recover("unsubscribe")
			if err := step(q); err != nil {
				c.conn.Log.Debug("failed to stop a consumer of a closed connection", "err", err)
			}
		})
	}
	wg.Wait()
}
