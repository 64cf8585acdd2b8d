package amqp

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"sync/atomic"
	"time"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
)

// consumer is the state of one basic.consume, and implements mq.Sink. Unless noted otherwise, its fields are
// immutable or guarded by the writeQueue's lock.
type consumer struct {
	out                  *writeQueue
	ch                   *channel
	tag                  string
	noAck                bool
	supportsCancelNotify bool         // the client understands basic.cancel
	lineageHash          *lineageHash // used to compute message identities for a link; nil unless the link requested them

	credit credit // limits the consumer's unacknowledged deliveries
	// ownPrefetch is its prefetch count if a new consumer follows the last basic.qos.
	ownPrefetch uint32
	hasWaited   bool // a higher prefetch count has waited for raiseDelay
	// resizeLock is held while the consumer's credit is sent to the broker. It is a Go channel, because a
	// goroutine that waits for a mutex keeps the simulated clock of tests from advancing.
	resizeLock   chan struct{}
	brokerCredit credit // the credit last sent to the broker; guarded by resizeLock
	lastTag      uint64 // tag of the last delivery

	id              mq.ConsumerID
	started         bool          // basic.consume-ok is queued
	cancelling      bool          // the client is cancelling the consumer, so no basic.cancel is sent
	ended           bool          // no more deliveries are sent
	cancelledEarly  bool          // Cancelled was called before started was set
	earlyDeliveries []mq.Delivery // deliveries that arrived before started was set

	revokedTags    []uint64      // sorted tags of deliveries that the broker revoked, kept until the writer skips them
	hasRevokedTags atomic.Bool   // revokedTags is not empty; the writer reads it without the lock
	encodedTag     atomic.Uint64 // the latest delivery that the writer has begun to encode

	linkCredit frontend.Credit // owned by the writer
}

// Deliver implements mq.Sink.
func (c *consumer) Deliver(d mq.Delivery) { c.out.deliver(c, &d) }

// Revoked implements mq.Revoker.
func (c *consumer) Revoked(seqs []mq.Seq) { c.Revoke(seqs, 0) }

// Revoke implements mq.CountingRevoker.
func (c *consumer) Revoke(seqs []mq.Seq, forgottenAfter time.Duration) (unsent int) {
	return c.out.revoke(c, seqs, forgottenAfter)
}

// Cancelled implements mq.Sink.
func (c *consumer) Cancelled(error) {
	c.out.Lock()
	defer c.out.Unlock()
	switch {
	case c.ended || c.cancelledEarly:
	case c.started:
		c.out.handleBrokerCancel(c)
	default:
		c.cancelledEarly = true
	}
}

func (s *slot) handleConsume(m *wire.BasicConsume) error {
	queue, err := s.resolveQueueName(m.Queue)
	if err != nil {
		return err
	}
	spec := mq.ConsumeSpec{
		Queue: queue, NoAck: m.NoAck, Exclusive: m.Exclusive, Prefetch: uint32(s.ch.prefetch), Args: m.Arguments,
	}
	if s.conn.isLink() {
		takeOffsetName(&spec)
	}
	if v, ok := m.Arguments.Get("x-priority"); ok {
		n, isInteger := mq.Int(v)
		if !isInteger || n != int64(int32(n)) {
			return mq.Errorf(mq.PreconditionFailed, "invalid arg 'x-priority' for queue '%s' in vhost '%s': \"expected integer, got %s\"",
				queue, s.conn.VHost(), mq.TypeName(v))
		}
		spec.Priority = int32(n)
	}
	k := &consumer{out: s.conn.out, ch: s.ch, tag: m.ConsumerTag, noAck: m.NoAck, supportsCancelNotify: s.conn.caps.consumerCancelNotify,
		lineageHash: s.ch.link.lineageHash, resizeLock: make(chan struct{}, 1)}
	if !k.noAck {
		spec.Credit = uint32(s.ch.deliveries.globalPrefetch) // only the slot's owner changes globalPrefetch
	}
	k.credit = credit{spec.Prefetch, spec.Credit}
	k.brokerCredit, k.ownPrefetch = k.credit, spec.Prefetch
	if k.tag == "" {
		k.tag = newConsumerTag()
	}
	if s.conn.out.findConsumer(s.ch, k.tag) != nil {
		return mq.Errorf(mq.NotAllowed, "attempt to reuse consumer tag '%s'", k.tag)
	}
	if k.noAck && s.conn.out.isClosing() { // a closing connection drops responses, so consume-ok could not be sent
		return nil
	}
	restored := s.conn.out.restorePrefetches(k)
	if queue == replyQueue && len(restored) == 0 {
		return s.consumeReplies(m, k)
	}
	return s.runAsync(func(ctx context.Context) error {
		s.conn.syncCredits(ctx, restored)
		if queue == replyQueue {
			return s.consumeReplies(m, k)
		}
		id, err := s.ch.Consume(ctx, k.tag, spec, k)
		if err != nil {
			s.conn.out.clearEarlyDeliveries(k)
			return err
		}
		var consumeOk wire.Method
		if !m.NoWait {
			consumeOk = &wire.BasicConsumeOk{ConsumerTag: k.tag}
		}
		s.conn.out.startConsumer(k, id, consumeOk)
		return nil
	})
}

// newConsumerTag generates a tag for a client that did not supply one.
func newConsumerTag() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return "amq.ctag-" + base64.RawURLEncoding.EncodeToString(b[:])
}

// cancelConsumer handles basic.cancel. An unknown tag is not an error, because the broker may have cancelled
// the consumer concurrently (§1.8.3.5).
func (s *slot) cancelConsumer(m *wire.BasicCancel) error {
	k := s.conn.out.findConsumer(s.ch, m.ConsumerTag)
	sendCancelOk := func() {
		if !m.NoWait {
			s.reply(&wire.BasicCancelOk{ConsumerTag: m.ConsumerTag})
		}
	}
	if k == nil {
		sendCancelOk()
		return nil
	}
	if k == s.ch.replyConsumer {
		s.ch.replyConsumer, s.ch.replyTo = nil, ""
	}
	s.conn.out.markCancelling(k) // cancelling may auto-delete the queue, which must not trigger a basic.cancel
	return s.runAsync(func(ctx context.Context) error {
		if err := s.cancelInBroker(ctx, k); err != nil && !s.conn.out.hasEnded(k) {
			return err
		}
		s.conn.out.endConsumer(k)
		if err := s.requeueOrphans(); err != nil {
			return err
		}
		sendCancelOk()
		return nil
	})
}

// cancelInBroker cancels a consumer after the channel's earlier publishes. Its unsent deliveries are requeued
// before another consumer takes over.
func (s *slot) cancelInBroker(ctx context.Context, k *consumer) error {
	session := s.conn.session
	if err := session.AwaitPublishes(ctx, k.id); err != nil {
		return err
	}
	if err := session.Pause(ctx, k.id); err != nil {
		return err
	}
	s.conn.out.moveParkedToOrphans(k)
	if err := s.requeueOrphans(); err != nil {
		return err
	}
	return session.Cancel(ctx, k.id)
}

// requeueAll pauses the consumers of closing channels and requeues the channels' messages: those sent to the
// client with sentVerdict, the others with unsentVerdict. It returns the consumers. No-ack consumers still
// receive their deliveries in flight, which cannot be requeued.
func (c *conn) requeueAll(ctx context.Context, sentVerdict, unsentVerdict mq.Verdict, channels ...*channel) (consumers []*consumer) {
	for _, ch := range channels {
		consumers = append(consumers, c.out.allConsumers(ch)...)
	}
	ids := make([]mq.ConsumerID, len(consumers))
	for i, k := range consumers {
		ids[i] = k.id
		c.out.markCancelling(k)
		if !k.noAck {
			c.out.endConsumer(k) // the client cannot settle later deliveries
		}
	}
	if err := c.session.Pause(ctx, ids...); err != nil {
		c.Log.Warn("failed to pause the consumers of a closed channel", "err", err)
	}
	for _, k := range consumers {
		c.out.endConsumer(k)
	}
	for _, ch := range channels {
		held, unsent := c.out.drainDeliveries(ch)
		ch.CountSettled(mq.Requeue, len(held))
		for _, settlement := range []mq.Settlement{{Verdict: sentVerdict, Held: held}, {Verdict: unsentVerdict, Held: unsent}} {
			if len(settlement.Held) == 0 {
				continue
			}
			if err := c.session.Settle(ctx, settlement); err != nil && c.Context().Err() == nil {
				c.Log.Warn("failed to requeue the messages of a closed channel", "chan", ch.number, "messages", len(settlement.Held), "err", err)
			}
		}
	}
	return consumers
}

func (s *slot) handleGet(m *wire.BasicGet) error {
	queue, err := s.resolveQueueName(m.Queue)
	if err != nil {
		return err
	}
	started, err := s.getDirect(queue, m.NoAck)
	if started {
		return err
	}
	get := func(ctx context.Context) (mq.Delivery, bool, error) {
		return s.conn.session.Get(mq.WithOrigin(ctx, &s.ch.Origin), queue, m.NoAck)
	}
	return s.runAsync(func(ctx context.Context) error { return s.respondToGet(ctx, get, m.NoAck) })
}

// respondToGet queues the response to a basic.get, whose result get returns.
func (s *slot) respondToGet(ctx context.Context, get func(context.Context) (mq.Delivery, bool, error), noAck bool) error {
	d, ok, err := get(ctx)
	switch {
	case err != nil:
		return err
	case !ok:
		s.ch.CountEmptyGet()
		s.reply(&wire.BasicGetEmpty{})
	default:
		s.conn.out.queueGetOk(s.ch, &d, noAck)
	}
	return nil
}
