package rounds

import (
	"context"
	"errors"
	"slices"
	"time"

	"warren/amqp/client"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// growthWait is how long RabbitMQ's queue may take to show the messages of an interrupted round.
const growthWait = 5 * time.Second

// receiptKey is the routing key that sends a copy of a publish (a receipt) to the ledger. The link puts it in
// the BCC header, which consumers do not see, so a message that a consumer republishes to the link's exchange
// leaves no receipt. Dead letters keep the key, so it has too many words to match topic patterns such as
// *.*.*.
const receiptKey = Prefix + "receipt._._._._._._._._._._._._._"

// verifyReceipts sets m.restartDetected if the queue has grown by fewer messages than there are receipts. A
// queue process that restarts, or that is cut off, loses unconfirmed messages while the ledger keeps their
// receipts.
func (s *session) verifyReceipts(ctx context.Context, m *manifest, receipts int) error {
	if m == nil || m.queueLength == nil || receipts == 0 {
		return nil
	}
	for deadline := time.Now().Add(growthWait); time.Now().Before(deadline); {
		counts, err := s.queueCounts(ctx, s.ledger.Channel)
		if err != nil || counts.Consumers > 0 || int64(counts.Messages) >= *m.queueLength+int64(receipts) {
			return err
		}
		if err := sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
	m.restartDetected = true
	return nil
}

// readQueueLength reads the length of RabbitMQ's queue into s.queueLength, for the next manifest.
func (s *session) readQueueLength(ctx context.Context) error {
	if s.queueLength = nil; s.ledger.Extended() { // not needed: a Warren node retries a publish until the queue has it
		return nil
	}
	counts, err := s.queueCounts(ctx, s.ledger.Channel)
	if counts.Consumers == 0 {
		s.queueLength = new(int64(counts.Messages))
	}
	return err
}

// bindOp returns the operation that binds a queue to the link's exchange. Its arguments mark the federation
// hop limit as used up, so federation does not propagate it to an upstream. Messages from an upstream would
// reach the queue and count as receipts.
func (s *session) bindOp(queue, key string) mq.Op {
	return mq.QueueBind{Queue: queue, Exchange: s.Exchange, RoutingKey: key, Args: mq.Table{
		{Key: format.BoundFrom, Value: []any{mq.Table{{Key: "hops", Value: int16(1)}}}},
	}}
}

func (s *session) prepareOutward(ctx context.Context) (err error) {
	if s.health.Alarm {
		return errAlarm
	}
	// Use confirms instead of transactions, because RabbitMQ commits a transaction even if a quorum queue
	// refuses its messages.
	if err := s.ledger.SelectConfirms(ctx); err != nil {
		return err
	}
	for _, op := range []mq.Op{
		mq.ExchangeDeclare{Name: s.Exchange, Type: "topic", Durable: true},
		s.bindOp(s.Ledger, receiptKey),
		mq.QueueDeclare{Name: s.Queue, Passive: true},
	} {
		if _, err := s.ledger.Change(ctx, op); err != nil {
			return err
		}
	}
	if s.local, err = s.OpenLocal(ctx); err != nil {
		return err
	}
	if err := s.local.RequestIdentities(ctx); err != nil {
		return err
	}
	return s.local.SelectTx(ctx)
}

// moveOutward moves a round from this cluster to RabbitMQ:
//
//  1. It records the identities of the messages in the ledger, in their order.
//  2. It publishes each message to an exchange that routes it to both the queue and the ledger.
//  3. It acknowledges the confirmed messages in this cluster, and then clears the ledger.
//
// After an interruption, n receipts in the ledger mean that RabbitMQ has received the first n
// messages. Those are acknowledged without being published again.
func (s *session) moveOutward(ctx context.Context, round []*message) error {
	sending := slices.DeleteFunc(slices.Clone(round), func(m *message) bool { return m.accepted })
	if err := withStepTimeout(ctx, func(ctx context.Context) error { return s.publishToRemote(ctx, sending) }); err != nil {
		return err
	}
	if len(sending) > 0 {
		s.remoteQueueNacked = !allAccepted(sending)
	}
	var refusal error
	if !allAccepted(sending) {
		refusal = errors.New("the queue in RabbitMQ refuses messages; it may be full")
	}
	return withStepTimeout(ctx, func(ctx context.Context) error {
		if refusal != nil || s.remoteRules.Bounded || s.health.Relayed {
			if err := s.replaceReceipts(ctx, sending); err != nil {
				return err
			}
		}
		s.ackAccepted(round)
		if err := s.local.Commit(ctx); err != nil {
			return err
		}
		s.finishRound(s.lastRoundAcks, refusal)
		return s.writeManifest(ctx, nil)
	})
}

// publishToRemote publishes messages to RabbitMQ, and marks those that it confirms.
func (s *session) publishToRemote(ctx context.Context, sending []*message) (err error) {
	if len(sending) == 0 {
		return nil
	}
	// Every message is routed to the ledger, so the mandatory flag cannot reveal that the queue was deleted.
	// Binding the queue again does.
	if _, err := s.ledger.Change(ctx, s.bindOp(s.Queue, "#")); err != nil {
		return err
	}
	if err := s.readQueueLength(ctx); err != nil {
		return err
	}
	if err := s.writeManifest(ctx, sending); err != nil {
		return err
	}
	for _, m := range sending {
		content := format.WithAddress(m.content, s.Exchange, string(m.content.RoutingKey()))
		content = format.WithHeader(content, "BCC", []any{receiptKey})
		if id := format.UserID(content); id != nil && !s.AllowsUserID(string(id)) {
			content = format.WithoutProperty(content, basic.HasUserID)
		}
		if m.seq, err = s.ledger.Publish(ctx, client.Publishing{Content: content, Spooled: m.lease.Spooled()}); err != nil {
			return err
		}
	}
	return s.ledger.receiveUntil(ctx, func() bool {
		confirms := s.ledger.confirms
		s.ledger.confirms = nil
		return applyConfirms(sending, confirms)
	})
}

// replaceReceipts replaces the receipts with a manifest that lists the confirmed messages. Receipts alone
// would mislead the next session, because a refused message has a receipt too.
func (s *session) replaceReceipts(ctx context.Context, sent []*message) error {
	refusedCount := 0
	for _, m := range sent {
		if m.inManifest = m.accepted; !m.accepted {
			refusedCount++
		}
	}
	if err := s.writeManifest(ctx, nil); err != nil || refusedCount == 0 || s.remoteRules.Bounded || s.lastRefusal != nil {
		return err
	}
	return s.RecordInDoubt(ctx, refusedCount) // a queue that fails may have stored a message that it refused
}
