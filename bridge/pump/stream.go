package pump

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"warren/amqp/client"
	"warren/bridge"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/chunk/convert"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

// probeWait limits how long the pump blocks while it checks whether its source is a stream.
const probeWait = 5 * time.Second

// consumerArgs returns the arguments of the consumer. For a Warren source it adds mq.LinkOffsetArg, which
// makes a stream store the link's offset under the given name. Without a stored offset, each reconnection
// would start at x-stream-offset again, and skip or repeat messages. The name is derived from x-stream-offset
// among other things, so that editing that argument restarts the link at the new position.
func (c *Config) consumerArgs(view *meta.View, source *client.Conn) mq.Table {
	if !source.Extended() {
		return c.Args
	}
	start, _ := c.streamStart()
	sum := sha256.Sum256(fieldtable.Append(nil, mq.Table{
		{Value: cmp.Or(c.OriginalCluster, view.OriginID())}, {Value: c.ID.VHost}, {Value: c.ID.Name}, {Value: c.ID.Upstream}, {Value: start},
	}))
	args, name := slices.Clone(c.Args), string(c.ID.Kind)+"-"+hex.EncodeToString(sum[:12])
	tracking, hasTrackingArg := args.Get(mq.StreamTrackingArg)
	tracksByTag := tracking == true || tracking == "true"
	if tracksByTag && !c.Buffer {
		name = cmp.Or(c.Tag, name) // Tag is empty when the arguments are for PassiveDeclare
	}
	if c.Buffer || c.Resumed && (tracksByTag || !hasTrackingArg) { // a vhost's default queue type can make a buffer a stream
		args = slices.DeleteFunc(args, func(f mq.Field) bool {
			return f.Key == mq.StreamOffsetHeader || c.Buffer && f.Key == mq.StreamTrackingArg
		})
		args = append(args, mq.Field{Key: mq.StreamOffsetHeader, Value: "first"})
	}
	return append(args, mq.Field{Key: mq.LinkOffsetArg, Value: name})
}

// streamStart returns the consumer argument x-stream-offset. It returns false for a buffer, which must keep
// its stored offset when it is drained under another definition of the link.
func (c *Config) streamStart() (start any, ok bool) {
	if c.Buffer {
		return nil, false
	}
	return c.Args.Get(mq.StreamOffsetHeader)
}

// PassiveDeclare returns the passive declaration of the source queue. If that queue is a Warren stream, the
// reply counts only the messages that the link has yet to forward.
func (c *Config) PassiveDeclare(h bridge.Host, source *client.Conn) mq.QueueDeclare {
	d := mq.QueueDeclare{Name: c.Queue, Passive: true}
	if source.Extended() {
		view, _ := h.View()
		d.Args = c.consumerArgs(view, source)
	}
	return d
}

// isStream reports whether a queue is a Warren stream. It sends a passive declare with an invalid offset,
// because only Warren streams validate the arguments of a passive declare.
func isStream(ctx context.Context, source *client.Conn, queue string) (bool, error) {
	if !isExtended(source) {
		return false, nil
	}
	_, err := Change(ctx, source, mq.QueueDeclare{Name: queue, Passive: true, Args: mq.Table{
		{Key: mq.LinkOffsetArg, Value: "probe"}, {Key: mq.StreamOffsetHeader, Value: "probe"},
	}})
	if HasCode(err, mq.PreconditionFailed) {
		return true, nil
	}
	return false, err
}

// StoreStart makes a Warren stream store the link's start offset, unless it already has an offset for the
// link. It opens a consumer and acknowledges nothing, because some versions do not store the offset for a
// passive declare.
func (c *Config) StoreStart(ctx context.Context, view *meta.View, source *client.Conn) error {
	if stream, err := isStream(ctx, source, c.Queue); !stream {
		return err
	}
	ch, err := source.Channel(ctx)
	if err != nil {
		return err
	}
	ch.DiscardContent()
	if err := ch.Consume(ctx, c.Tag, mq.ConsumeSpec{Queue: c.Queue, Prefetch: 1, Args: c.consumerArgs(view, source)}); err != nil {
		return err
	}
	return ch.Close(ctx)
}

// hasStreamOffset reports whether a message has the x-stream-offset header. Such a message is from a stream,
// or another link has moved it from a stream to the source queue.
func hasStreamOffset(c mq.Content) bool {
	if !format.MayContain(c, mq.StreamOffsetHeader) { // avoids decoding the headers
		return false
	}
	_, ok := format.Headers(c).Int(mq.StreamOffsetHeader)
	return ok
}

// adjustStreamClaim adjusts the deduplication claim of a message from a stream. It clears Evidence.Fresh,
// which asserts a first delivery: a stream does not track what other consumers have received, so it never
// flags a message as redelivered. It also mixes the x-stream-offset argument into the key, so that the
// destination accepts the messages again when an operator changes that argument to replay them.
func (p *pump) adjustStreamClaim(m *client.Publishing) {
	m.Evidence.Fresh = false
	if start, ok := p.streamStart(); ok && m.Key != [16]byte{} {
		sum := sha256.Sum256(fieldtable.Append(m.Key[:], mq.Table{{Value: start}}))
		m.Key = [16]byte(sum[:])
	}
}

// checkReadable returns an error if c is the placeholder that a stream delivers instead of a message that it
// cannot unpack. Acknowledging the placeholder would skip that message. If the source is not a stream, a
// message that looks like a placeholder is an ordinary message from a publisher.
func (p *pump) checkReadable(c mq.Content) error {
	reason, ok := convert.Unreadable(c, p.Queue)
	if !ok || p.source.notStream {
		return nil
	}
	ctx, cancel := context.WithTimeout(p.callCtx, probeWait) // the call blocks the pump's main loop
	defer cancel()
	if stream, err := isStream(ctx, p.ends.Source, p.Queue); !stream {
		p.source.notStream = err == nil
		return sourceError(err)
	}
	offset, _ := format.Headers(c).Int(mq.StreamOffsetHeader)
	return sourceError(fmt.Errorf("the message at offset %d is unreadable: %.200q; "+
		"raise the source's max_message_size, or skip the message with a later x-stream-offset", offset, reason))
}

// warnOfForeignStream warns if a run's first message is from a stream that cannot store the link's offset.
func (p *pump) warnOfForeignStream(first mq.Content) {
	if offset, ok := format.Headers(first).Int(mq.StreamOffsetHeader); ok && !isExtended(p.ends.Source) {
		p.host.Log().Warn("the source seems to be a stream of another broker, or one that is read with AMQP 1.0: each connection starts at the initial position, and may skip or repeat messages", "offset", offset)
	}
}
