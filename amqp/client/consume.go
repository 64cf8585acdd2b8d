package client

import (
	"context"
	"math"
	"slices"
	"time"

	"warren/amqp/wire"
	"warren/mq"
)

// consumerTimeout overrides the consumer timeout of a queue on a Warren server. After a timeout, the server
// silently ignores the acknowledgement and delivers the message again, so a link would forward the message
// twice.
const consumerTimeout = 365 * 24 * time.Hour

// Delivery is a message from the channel's consumer. The receiver owns its Content, and must release its Lease.
type Delivery struct {
	Tag         uint64
	Redelivered bool
	Content     mq.Content // has no body if the body is spooled to disk (see Lease.Spooled); nil after DiscardContent
	Lease       Lease
	Identity    [16]byte // identifies the message across redeliveries; zero without RequestIdentities
	// Err is why an AMQP 1.0 message could not be read. Content is then nil, and the message must not be acknowledged.
	Err error
}

// Load returns the complete message in memory, for a caller that needs a body of a known, moderate size.
func (d *Delivery) Load() (mq.Content, error) {
	spooled := d.Lease.Spooled()
	if spooled == nil {
		return d.Content, nil
	}
	content := append(slices.Clip(d.Content), make([]byte, spooled.Len())...)
	_, err := spooled.ReadAt(content.Body(), 0)
	return content, err
}

// DiscardContent makes further deliveries arrive without Content, so that they do not count against the
// connection's memory limit for deliveries.
func (ch *Channel) DiscardContent() {
	ch.discardContent.Store(true)
	signal(ch.conn.flow.wake)
}

// Consume starts a consumer. The server chooses the tag if it is empty.
func (ch *Channel) Consume(ctx context.Context, tag string, spec mq.ConsumeSpec) error {
	if err := checkNames(spec.Args, spec.Queue, tag); err != nil {
		return err
	}
	if err := callDiscardResponse[*wire.BasicQosOk](ctx, ch, &wire.BasicQos{PrefetchCount: uint16(min(spec.Prefetch, math.MaxUint16))}); err != nil {
		return err
	}
	args := spec.Args
	if _, set := args.Get("x-priority"); !set && spec.Priority != 0 {
		args = append(mq.Table{{Key: "x-priority", Value: spec.Priority}}, args...)
	}
	_, readsStream := args.Get(mq.StreamOffsetHeader)
	_, storesOffset := args.Get(mq.LinkOffsetArg) // a stream rejects a timeout without it
	if _, set := args.Get("x-consumer-timeout"); !set && ch.conn.hasLinkExtension && (!readsStream || storesOffset) {
		args = append(mq.Table{{Key: "x-consumer-timeout", Value: consumerTimeout.Milliseconds()}}, args...)
	}
	consumeOk, err := call[*wire.BasicConsumeOk](ctx, ch, &wire.BasicConsume{Queue: spec.Queue, ConsumerTag: tag, NoAck: spec.NoAck, Exclusive: spec.Exclusive, Arguments: args})
	if err == nil {
		ch.lastConsumerTag.Store(&consumeOk.ConsumerTag)
	}
	return err
}

// Cancel cancels the most recently started consumer, if it is still active. When Cancel returns, all of that
// consumer's deliveries have been added to Deliveries.
func (ch *Channel) Cancel(ctx context.Context) error {
	tag := ch.lastConsumerTag.Swap(nil)
	if tag == nil {
		return ch.Err()
	}
	return callDiscardResponse[*wire.BasicCancelOk](ctx, ch, &wire.BasicCancel{ConsumerTag: *tag})
}

// Get fetches one message into Deliveries. It returns false if the queue is empty.
func (ch *Channel) Get(ctx context.Context, queue string) (bool, error) {
	if err := checkNames(nil, queue); err != nil {
		return false, err
	}
	response, err := call[wire.Method](ctx, ch, &wire.BasicGet{Queue: queue})
	_, found := response.(*wire.BasicGetOk)
	return found, err
}

// Ack acknowledges a delivery, and with multiple all earlier ones. It does not wait.
func (ch *Channel) Ack(tag uint64, multiple bool) {
	ch.appendFrames(func(dst []byte) []byte { return wire.AppendAck(dst, ch.number, tag, multiple) })
}

// Requeue is like Ack, but returns the messages to their queue.
func (ch *Channel) Requeue(tag uint64, multiple bool) {
	ch.appendFrames(func(dst []byte) []byte { return wire.AppendNack(dst, ch.number, tag, multiple, true) })
}

// SelectTx makes the channel transactional.
func (ch *Channel) SelectTx(ctx context.Context) error {
	return callDiscardResponse[*wire.TxSelectOk](ctx, ch, &wire.TxSelect{})
}

// Commit commits the publishes and acknowledgements since the last Commit.
func (ch *Channel) Commit(ctx context.Context) error {
	return callDiscardResponse[*wire.TxCommitOk](ctx, ch, &wire.TxCommit{})
}
