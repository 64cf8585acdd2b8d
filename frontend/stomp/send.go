package stomp

import (
	"context"
	"errors"

	"warren/frontend"
	"warren/frontend/stomp/wire"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// pooledBytesMax is the size of the largest message that uses a pooled buffer.
const pooledBytesMax = 256 << 10

func (c *connection) handleSend(f *wire.Frame, r receipt) error {
	d, err := c.config.destinationOf(f)
	if err != nil {
		return err
	}
	properties, err := propertiesOf(f)
	if err != nil {
		return err
	}
	tx, err := c.transactions.find(f)
	if err != nil {
		return err
	}
	declaredEarlier := d.kind == kindQueue && c.declaredQueues[d.key]
	if err := c.declareOnce(f, d); err != nil {
		c.conn.RecordRefusedMessage(err, format.Encode(d.exchange, d.key, properties, nil))
		return err
	}
	p := &c.publishScratch
	defer func() { *p = mq.Publish{} }() // so that an idle connection does not retain the message
	if err := c.buildPublish(p, d, properties, f.Body, tx == nil); err != nil {
		return err
	}
	if tx != nil {
		return c.stagePublish(tx, p, f, d, r)
	}
	op, content := publishWithoutReceipt, p.Content
	if r.requested {
		op = publishWithReceipt
	}
	p.Confirm, p.Tag = c.out, c.out.expectConfirm(op)
	p.Unconfirmed = !r.requested
	outcome, err := c.channel.Publish(c.conn.Context(), p)
	if err == nil && outcome == mq.Unroutable && declaredEarlier {
		outcome, err = c.republish(c.conn.Context(), p, f, d, c.channel.PublishStaged)
	}
	if err != nil {
		return err
	}
	if outcome != mq.Pending {
		c.out.Confirm(p.Tag, outcome)
	} else if p.Copied && len(content) <= pooledBytesMax {
		c.buffers.Put(content)
	}
	c.out.sendReceipt(r)
	return nil
}

// messageHead returns the message that a frame will publish at once, without its body. It leaves errors to handleSend.
func (c *connection) messageHead(f *wire.Frame) mq.Publish {
	_, inTransaction := f.Lookup("transaction")
	if f.Command != "SEND" || inTransaction {
		return mq.Publish{}
	}

	d, err := c.config.destinationOf(f)
	if err != nil {
		return mq.Publish{}
	}
	properties, err := propertiesOf(f)
	if err != nil {
		return mq.Publish{}
	}
	return mq.Publish{Content: format.Encode(d.exchange, d.key, properties, nil)}
}

// republish declares a /queue destination that was deleted after this connection had declared it, and
// publishes again. Otherwise the client would get receipts for messages that no queue stores.
func (c *connection) republish(ctx context.Context, p *mq.Publish, f *wire.Frame, d destination, publish func(context.Context, *mq.Publish) (mq.Outcome, error)) (mq.Outcome, error) {
	delete(c.declaredQueues, d.key)
	if err := c.declareOnce(f, d); err != nil {
		if rejectErr, ok := errors.AsType[*fault](err); ok { // close the connection, or later responses would wait forever for this message
			rejectErr.makeFatal(mq.PreconditionFailed)
		}
		return 0, err
	}
	return publish(ctx, p)
}

// buildPublish converts a SEND into a message, in pooled memory if the caller does not keep it.
func (c *connection) buildPublish(p *mq.Publish, d destination, properties basic.Properties, body []byte, pooled bool) (err error) {
	if properties.ReplyTo, err = c.resolveReplyTo(properties.ReplyTo); err != nil {
		return err
	}
	c.propertyScratch = basic.Append(c.propertyScratch[:0], properties)
	encoded, err := c.conn.Intercept(c.propertyScratch, uint64(len(body)))
	if err != nil {
		c.conn.RecordRefusedMessage(err, mq.NewContent(d.exchange, d.key, c.propertyScratch, 0))
		return err
	}
	*p = mq.Publish{Persistent: properties.DeliveryMode == 2, Priority: properties.Priority, ExpirationMs: -1, Waits: c.onAlarm}
	if properties.Has(basic.HasExpiration) {
		p.ExpirationMs, p.Fault = frontend.ParseExpiration(append([]byte{}, properties.Expiration...))
	}
	size := mq.HeadBytes(d.exchange, d.key, encoded) + len(body)
	if pooled && size <= pooledBytesMax {
		p.Content = append(mq.ContentIn(c.buffers.Get(size), d.exchange, d.key, encoded), body...)
	} else {
		p.Content = mq.Joined(size, mq.NewContent(d.exchange, d.key, encoded, 0), body)
	}
	return nil
}

// prepareToBlock runs before a publish blocks on a resource alarm. It flushes earlier acknowledgements,
// because they may free the memory that ends the alarm.
func (c *connection) prepareToBlock(reason string) {
	c.session.Flush()
	c.conn.MarkBlocked(reason)
}
