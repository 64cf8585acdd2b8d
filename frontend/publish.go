package frontend

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"warren/frontend/intercept"
	"warren/mq"
	"warren/mq/amqp10"
)

// Intercept checks the size of an incoming message, and returns its encoded properties with the timestamp and
// node name that Config.Interceptors selects. A protocol calls it for each message, before it allocates the
// content.
func (c *Conn) Intercept(properties []byte, bodyBytes uint64) ([]byte, error) {
	if err := c.checkSize(bodyBytes); err != nil {
		return nil, err
	}
	if c.Config.Interceptors == (intercept.Options{}) {
		return properties, nil
	}
	return c.Config.Interceptors.Apply(properties, c.Config.Node, time.UnixMilli(c.Config.Clock.LatestMs()))
}

// InterceptAMQP10 is Intercept for an AMQP 1.0 message, which gets them as annotations.
func (c *Conn) InterceptAMQP10(m *amqp10.Message) error {
	if err := c.checkSize(uint64(m.BodyBytes())); err != nil {
		return err
	}
	if size := ccBytes(m); size > ccBytesMax {
		return mq.Errorf(mq.PreconditionFailed, "x-cc has %d bytes, but at most %d are allowed", size, ccBytesMax)
	}
	if c.Config.Interceptors != (intercept.Options{}) {
		c.Config.Interceptors.Annotate(m, c.Config.Node, time.UnixMilli(c.Config.Clock.LatestMs()))
	}
	return nil
}

// ccBytesMax limits the routing keys of x-cc, which each death of a dead letter repeats. In AMQP 0-9-1, the
// size of a frame limits them.
const ccBytesMax = 128 << 10

// ccBytes returns the size of x-cc as an array of AMQP 0-9-1.
func ccBytes(m *amqp10.Message) (size int) {
	const typeAndLengthBytes = 5
	var keys [8][]byte
	for _, key := range m.AppendCC(keys[:0]) {
		size += typeAndLengthBytes + len(key)
	}
	return size
}

func (c *Conn) checkSize(bodyBytes uint64) error {
	if limit := c.Config.MaxMessageBytes; bodyBytes > uint64(limit) {
		return mq.Errorf(mq.PreconditionFailed, "message size %d is larger than configured max size %d", bodyBytes, limit)
	}
	return nil
}

// Publish counts a message and passes it to BrokerSession.Publish. If the protocol sets the callback p.Waits,
// the callback must call Conn.MarkBlocked.
func (ch *Channel) Publish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	if err := ch.checkAndCountPublish(p); err != nil {
		return 0, err
	}
	return ch.PublishStaged(ctx, p)
}

// TryPublish passes a counted message to BrokerSession.TryPublish. If the message must wait, the protocol passes
// it to PublishStaged, usually through a BacklogQueue.
func (ch *Channel) TryPublish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	if ch.conn.HasOrphans() {
		return mq.Throttled, nil
	}
	ch.watchForDrop(p)
	return ch.publish(ctx, p, ch.conn.session.TryPublish)
}

// Stage validates and counts a message of a transaction without publishing it. It returns the error that
// Publish would return.
func (ch *Channel) Stage(ctx context.Context, p *mq.Publish) error {
	if err := ch.checkAndCountPublish(p); err != nil {
		return err
	}
	ch.stagedCount.Add(1)
	return ch.Admit(ctx, p)
}

// Admit is like Check, for a message that is dropped if it fails.
func (ch *Channel) Admit(ctx context.Context, p *mq.Publish) error {
	err := ch.Check(ctx, p)
	if err != nil {
		ch.conn.RecordRefusedMessage(err, p.Content)
	}
	return err
}

// Check returns the error that Publish would return. It neither publishes nor counts the message.
func (ch *Channel) Check(ctx context.Context, p *mq.Publish) error {
	return ch.conn.session.Check(ctx, p)
}

// PublishStaged publishes a message that is already counted.
func (ch *Channel) PublishStaged(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	ch.watchForDrop(p)
	return ch.publish(ctx, p, ch.publishOrOrphan)
}

// watchForDrop has the loss of a message without a confirm reported.
func (ch *Channel) watchForDrop(p *mq.Publish) {
	if p.Confirm == nil {
		p.Confirm, p.Unconfirmed = dropReporter{ch}, true
	}
}

// publish passes a counted message to submit, and records its outcome.
func (ch *Channel) publish(ctx context.Context, p *mq.Publish, submit mq.StageFunc) (mq.Outcome, error) {
	p.Origin = &ch.Origin
	c := ch.conn
	if p.Waits == nil {
		p.Waits = c.onBlocked
	}
	outcome, err := submit(ctx, p)
	if err != nil {
		c.reportFailedPublish(ctx, p, err)
	}
	if !outcome.MustWait() {
		c.UnblockUnlessAlarm()
		c.restartStallTimers()
	}
	if outcome == mq.Unroutable && err == nil && !p.Mandatory {
		ch.serverCounters.unroutableDropped.Add(1)
		ch.dropped.Add(1)
	}
	return outcome, err
}

func (c *Conn) reportFailedPublish(ctx context.Context, p *mq.Publish, err error) {
	if errors.Is(err, context.Canceled) && c.ctx.Err() != nil {
		c.RecordDiscarded(c.Failure(), p.Content)
	} else {
		c.RecordRefusedMessage(err, p.Content)
	}

	if p.Unconfirmed && ctx.Err() != nil {
		c.ReportAbandoned()
	}
}

func (ch *Channel) checkAndCountPublish(p *mq.Publish) error {
	c, bodyBytes := ch.conn, len(p.Content.Body())
	if err := c.checkSize(uint64(bodyBytes)); err != nil {
		c.RecordRefusedMessage(err, p.Content)
		return err
	}
	ch.CountPublishes(1, bodyBytes, p.Confirm != nil)
	return nil
}

// CountPublishes counts n > 0 messages with the given total size, and marks the connection as blocked during
// an alarm. A protocol calls it only for messages that it does not pass to Publish or Stage.
func (ch *Channel) CountPublishes(n, bytes int, confirm bool) {
	ch.conn.MarkBlockedIfAlarmed()
	if ch.published.Add(uint64(n)) == uint64(n) {
		ch.serverCounters.publishers.Add(1)
	}
	bucket := 0
	for bucket < len(SizeBounds) && int64(bytes) > int64(n)*int64(SizeBounds[bucket]) {
		bucket++
	}
	ch.serverCounters.publishedBySize[bucket].Add(uint64(n))
	ch.serverCounters.publishedBytes.Add(uint64(bytes))
	if confirm {
		ch.serverCounters.publishedConfirm.Add(uint64(n))
	}
}

// expirationMsMax is the longest time to live of a message (RabbitMQ: ten years).
const expirationMsMax = 315_360_000_000

// ParseExpiration converts the expiration property, decimal milliseconds, to mq.Publish.ExpirationMs.
// It returns -1 for nil. Its error texts are RabbitMQ's.
func ParseExpiration(b []byte) (int64, *mq.Error) {
	if b == nil {
		return -1, nil
	}
	digits := b
	if len(b) > 0 && (b[0] == '+' || b[0] == '-') {
		digits = b[1:]
	}
	ms, n := int64(0), 0
	for ; n < len(digits) && digits[n] >= '0' && digits[n] <= '9'; n++ {
		if ms <= expirationMsMax { // stop accumulating above the maximum, to avoid overflow
			ms = 10*ms + int64(digits[n]-'0')
		}
	}
	reason := ""
	switch {
	case n == 0:
		reason = "no_integer"
	case n < len(digits):
		reason = fmt.Sprintf("{leftover_string,%q}", digits[n:])
	case ms > 0 && b[0] == '-':
		reason = fmt.Sprintf("{value_negative,-%s}", bytes.TrimLeft(digits, "0"))
	case ms > expirationMsMax:
		reason = fmt.Sprintf("{value_too_large,%s}", bytes.TrimLeft(digits, "0"))
	default:
		return ms, nil
	}
	return 0, mq.Errorf(mq.PreconditionFailed, "invalid expiration '%s': %s", b, reason)
}
