package pump

import (
	"bytes"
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

// consumerArgs returns the arguments of the consumer. If the source is a stream of Warren, one of them
// makes it store the link's offset. Otherwise each reconnection would start at x-stream-offset again,
// and skip or repeat messages. The name depends on that argument, so a change of it takes effect.
func (c *Config) consumerArgs(view *meta.View, source *client.Conn) mq.Table {
	if !source.Extended() {
		return c.Args
	}
	start, _ := c.streamStart()
	sum := sha256.Sum256(fieldtable.Append(nil, mq.Table{
		{Value: cmp.Or(c.OriginalCluster, view.ClusterID())}, {Value: c.ID.VHost}, {Value: c.ID.Name}, {Value: c.ID.Upstream}, {Value: start},
	}))
	args, name := slices.Clone(c.Args), string(c.ID.Kind)+"-"+hex.EncodeToString(sum[:12])
	tracking, hasTrackingArg := args.Get(mq.StreamTrackingArg)
	tracksByTag := tracking == true || tracking == "true"
	if tracksByTag && !c.Buffer {
		name = cmp.Or(c.Tag, name) // an inspection has no tag
	}
	if c.Buffer || c.Resumed && (tracksByTag || !hasTrackingArg) { // a vhost's default queue type can make a buffer a stream
		args = slices.DeleteFunc(args, func(f mq.Field) bool {
			return f.Key == mq.StreamOffsetHeader || c.Buffer && f.Key == mq.StreamTrackingArg
		})
		args = append(args, mq.Field{Key: mq.StreamOffsetHeader, Value: "first"})
	}
	return append(args, mq.Field{Key: mq.LinkOffsetArg, Value: name})
}

// streamStart returns the argument x-stream-offset. It does not apply to a buffer, which must keep its
// offset when it is drained under another definition.
func (c *Config) streamStart() (start any, ok bool) {
	if c.Buffer {
		return nil, false
	}
	return c.Args.Get(mq.StreamOffsetHeader)
}

// Inspection returns the passive declaration of the source queue. For a stream of Warren, its reply
// counts only the messages that the link has yet to forward.
func (c *Config) Inspection(h bridge.Host, source *client.Conn) mq.QueueDeclare {
	d := mq.QueueDeclare{Name: c.Queue, Passive: true}
	if source.Extended() {
		view, _ := h.View()
		d.Args = c.consumerArgs(view, source)
	}
	return d
}

// isStream reports whether a queue is a Warren stream. Only those validate the arguments of a passive
// declare.
func isStream(ctx context.Context, source *client.Conn, queue string) (bool, error) {
	if !source.Extended() {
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

// StoreStart makes a stream of Warren store the link's start, unless it has the link's offset. It opens
// a consumer and acknowledges nothing, because not every version stores the start for an inspection.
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

// hasStreamOffset reports whether a message may be from a stream. One that an earlier link has moved from a
// stream to the source queue looks the same.
func hasStreamOffset(c mq.Content) bool {
	if !bytes.Contains(c.Properties(), []byte(mq.StreamOffsetHeader)) { // avoids decoding the headers
		return false
	}
	_, ok := format.Headers(c).Int(mq.StreamOffsetHeader)
	return ok
}

// adjustStreamClaim adjusts the claim of a stream message. Such a message is never fresh: a stream does not
// track what other consumers have received, so it does not flag their messages as redelivered. The key
// depends on x-stream-offset, so that the destination accepts the replay that a change of that argument
// requests.
func (p *pump) adjustStreamClaim(m *client.Publishing) {
	m.Evidence.Fresh = false
	if start, ok := p.streamStart(); ok && m.Key != [16]byte{} {
		sum := sha256.Sum256(fieldtable.Append(m.Key[:], mq.Table{{Value: start}}))
		m.Key = [16]byte(sum[:])
	}
}

// checkReadable fails for the placeholder that a stream delivers instead of a message it cannot unpack.
// Acknowledging the placeholder would skip that message. In any other queue, a similar message is an ordinary
// one from a publisher.
func (p *pump) checkReadable(c mq.Content) error {
	reason, ok := convert.Unreadable(c, p.Queue)
	if !ok || p.source.notStream {
		return nil
	}
	ctx, cancel := context.WithTimeout(p.callCtx, probeWait) // the pump releases nothing meanwhile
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
	if offset, ok := format.Headers(first).Int(mq.StreamOffsetHeader); ok && !p.ends.Source.Extended() {
		p.host.Log().Warn("the source seems to be a stream of another broker: each connection starts at x-stream-offset, and may skip or repeat messages", "offset", offset)
	}
}
