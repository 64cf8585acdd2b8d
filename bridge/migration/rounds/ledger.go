package rounds

import (
	"bytes"
	"context"
	"errors"
	"time"

	"warren/amqp/client"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

const (
	// ledgerExpiry is how long RabbitMQ keeps a ledger that no link uses.
	ledgerExpiry = 30 * 24 * time.Hour
	// manifestWait is how long open waits for a manifest that should exist.
	manifestWait = 3 * time.Second

	// The headers of a manifest's message. Versions that do not know them read only its body.
	lengthHeader = "length" // see manifest.queueLength
	// pairedHeader marks a persistent manifest that is followed by a transient copy. RabbitMQ drops the
	// transient copy when the ledger's process restarts, so a missing copy reveals a restart.
	pairedHeader = "paired"
)

var errLedgerInUse = errors.New("RabbitMQ has not closed the link's previous connection yet")

// ledger is a link's queue at RabbitMQ, with the link's channel. The queue holds the latest manifest. In the
// outward direction it also holds a receipt for each message published since that manifest. A receipt is a
// copy of the message, routed to the ledger by the same publish. The link leaves manifests and receipts
// unacknowledged, so they return to the queue when the channel ends.
type ledger struct {
	Channel
	name          string
	transactional bool
	// onQueueDelivery, if set, receives the deliveries from the migrated queue, which share the channel.
	onQueueDelivery func(client.Delivery)
	confirms        []client.Confirm

	tags                []uint64 // delivery tags of the messages received from the ledger
	latestManifest      mq.Content
	latestManifestIndex int // the index of latestManifest in tags
	manifestsReceived   int // since open or the latest write
}

// DeclareLedger returns the declaration of a ledger.
func DeclareLedger(name string) mq.QueueDeclare {
	return mq.QueueDeclare{Name: name, Durable: true, Args: mq.Table{
		{Key: "x-queue-type", Value: "classic"}, // quorum queues do not enforce exclusive consumers
		{Key: "x-expires", Value: ledgerExpiry.Milliseconds()},
		// These arguments override any dead-letter policy, which could send expired receipts to an
		// application's queue.
		{Key: "x-dead-letter-exchange", Value: ""},
		{Key: "x-dead-letter-routing-key", Value: "amq.none"},
		format.FederationPurpose, // exempts the ledger from federation, which would add and remove messages
	}}
}

// open locks the ledger, which must exist, and returns its latest manifest, or nil, and the number of
// receipts after it. startedBefore is true if an earlier session has written a manifest.
func (l *ledger) open(ctx context.Context, startedBefore bool) (m *manifest, receipts int, err error) {
	counts, err := l.Change(ctx, mq.QueueDeclare{Name: l.name, Passive: true})
	if err != nil {
		return nil, 0, err
	}
	if counts.Consumers > 0 {
		return nil, 0, errLedgerInUse
	}
	if err := l.Consume(ctx, Prefix+"ledger", mq.ConsumeSpec{Queue: l.name, Exclusive: true}); err != nil {
		return nil, 0, err
	}
	if err := l.receiveUntil(ctx, func() bool { return len(l.tags) >= int(counts.Messages) }); err != nil {
		return nil, 0, err
	}
	// A Warren broker ends the previous consumer shortly before it requeues that consumer's messages.
	deadline := time.Now().Add(manifestWait)
	if err := l.receiveUntil(ctx, func() bool { return !startedBefore || l.latestManifest != nil || time.Now().After(deadline) }); err != nil {
		return nil, 0, err
	}
	if len(l.tags) > int(counts.Messages) { // the previous consumer's messages were still being requeued, and may be out of order
		return nil, 0, errLedgerInUse
	}
	if l.manifestsReceived = 0; l.latestManifest == nil {
		return nil, 0, nil
	}
	if m, err = parseManifest(l.latestManifest.Body()); err != nil {
		return nil, 0, err
	}
	p, err := format.Decode(l.latestManifest)
	if length, ok := p.Headers.Int(lengthHeader); ok {
		m.queueLength = &length
	}
	_, m.restartDetected = p.Headers.Get(pairedHeader)
	return m, len(l.tags) - l.latestManifestIndex - 1, err
}

// write replaces the ledger's contents. On a transactional channel it does so in one step with the
// acknowledgements that precede it.
func (l *ledger) write(ctx context.Context, m manifest) error {
	copies := l.messagesOf(m)
	for _, content := range copies {
		if _, err := l.Publish(ctx, client.Publishing{Content: content}); err != nil {
			return err
		}
	}
	if !l.transactional {
		l.confirms = nil // discard the confirms of earlier manifests
	} else if err := l.clear(ctx); err != nil {
		return err
	}
	if err := l.receiveUntil(ctx, func() bool { return l.manifestsReceived >= len(copies) }); err != nil {
		return err
	}
	if l.manifestsReceived > len(copies) || !bytes.Equal(l.latestManifest.Body(), copies[0].Body()) {
		return errLedgerInUse
	}
	l.manifestsReceived = 0
	l.ackOldest(len(l.tags) - len(copies))
	return nil
}

// messagesOf returns the messages that store a manifest.
func (l *ledger) messagesOf(m manifest) []mq.Content {
	const transient, persistent = 1, 2
	body := m.encode()
	message := func(mode uint8, headers mq.Table) mq.Content {
		return format.Encode("", l.name, basic.Properties{Present: basic.HasDeliveryMode | basic.HasHeaders, DeliveryMode: mode, Headers: headers}, body)
	}
	if l.Extended() {
		return []mq.Content{message(persistent, nil)}
	}
	var headers mq.Table
	if m.queueLength != nil {
		headers = mq.Table{{Key: lengthHeader, Value: *m.queueLength}}
	}
	return []mq.Content{message(persistent, mq.Table{{Key: pairedHeader, Value: true}}), message(transient, headers)}
}

// clear acknowledges all messages in the ledger, and commits the transaction.
func (l *ledger) clear(ctx context.Context) error {
	l.ackOldest(len(l.tags))
	return l.Commit(ctx)
}

// ackOldest acknowledges the oldest n deliveries.
func (l *ledger) ackOldest(n int) {
	for _, tag := range l.tags[:n] {
		l.Ack(tag, false)
	}
	l.tags, l.latestManifestIndex = l.tags[n:], 0
}

func (l *ledger) receiveUntil(ctx context.Context, done func() bool) error {
	for !done() {
		if err := l.receive(ctx, pollInterval); err != nil {
			return err
		}
	}
	return nil
}

func (l *ledger) receive(ctx context.Context, wait time.Duration) error {
	deliveries, confirms, err := l.Receive(ctx, wait)
	l.confirms = append(l.confirms, confirms...)
	for _, d := range deliveries {
		switch {
		case len(d.Content.Exchange()) == 0 && string(d.Content.RoutingKey()) == l.name:
			content, loadErr := d.Load()
			if loadErr != nil {
				return loadErr
			}
			l.latestManifest, l.latestManifestIndex = content, len(l.tags)
			l.manifestsReceived++
		case l.onQueueDelivery != nil:
			l.onQueueDelivery(d)
			continue
		}
		d.Lease.Release()
		l.tags = append(l.tags, d.Tag)
	}
	return err
}
