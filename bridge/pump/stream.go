package pump

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"warren/amqp/client"
	"warren/bridge"
	"warren/mq"
	"warren/mq/chunk/convert"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

// consumerArgs returns the arguments of the consumer. If the source is a stream of Warren, one of them
// makes it store the link's offset. Otherwise each reconnection would start at x-stream-offset again,
// and skip or repeat messages. The name depends on that argument, so a change of it takes effect.
func (c *Config) consumerArgs(h bridge.Host, source *client.Conn) mq.Table {
	if !source.Extended() {
		return c.Args
	}
	view, _ := h.View()
	start, _ := c.streamStart()
	sum := sha256.Sum256(fieldtable.Append(nil, mq.Table{
		{Value: cmp.Or(c.OriginalCluster, view.ClusterID())}, {Value: c.ID.VHost}, {Value: c.ID.Name}, {Value: c.ID.Upstream}, {Value: start},
	}))
	args, name := slices.Clone(c.Args), string(c.ID.Kind)+"-"+hex.EncodeToString(sum[:12])
	tracking, stated := args.Get(mq.StreamTrackingArg)
	byTag := tracking == true || tracking == "true"
	if byTag && !c.Buffer {
		name = cmp.Or(c.Tag, name) // an inspection has no tag
	}
	if c.Buffer || c.Resumed && (byTag || !stated) { // a vhost's default queue type can make a buffer a stream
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
// counts only the messages that the link has yet to forward. A stream without the link's offset stores its start.
func (c *Config) Inspection(h bridge.Host, source *client.Conn) mq.QueueDeclare {
	d := mq.QueueDeclare{Name: c.Queue, Passive: true}
	if source.Extended() {
		d.Args = c.consumerArgs(h, source)
	}
	return d
}

// isStreamed reports whether a message may be from a stream. One that an earlier link has moved from a
// stream to the source queue looks the same.
func isStreamed(c mq.Content) bool {
	if !bytes.Contains(c.Properties(), []byte(mq.StreamOffsetHeader)) { // avoids decoding the headers
		return false
	}
	_, ok := format.Headers(c).Int(mq.StreamOffsetHeader)
	return ok
}

// identifyStreamed amends the claim of a stream's message. That is never fresh: a stream does not know
// what other consumers have received, so it does not flag their messages as redelivered. The key depends
// on x-stream-offset, so that the destination takes the replay that a change of that argument asks for.
func (p *pump) identifyStreamed(m *client.Publishing) {
	m.Evidence.Fresh = false
	if start, ok := p.streamStart(); ok && m.Key != [16]byte{} {
		sum := sha256.Sum256(fieldtable.Append(m.Key[:], mq.Table{{Value: start}}))
		m.Key = [16]byte(sum[:])
	}
}

// holdsBack reports whether a delivery must stay at the source, because it is or follows the substitute for
// a message that a stream cannot unpack. Acknowledging the substitute would skip that message.
func (p *pump) holdsBack(c mq.Content) bool {
	if reason, ok := convert.Unreadable(c, p.Queue); ok && p.source.unreadable == nil {
		offset, _ := format.Headers(c).Int(mq.StreamOffsetHeader)
		p.source.unreadable = sourceError(fmt.Errorf("the message at offset %d is unreadable: %.200q; "+
			"raise the source's max_message_size, or skip the message with a later x-stream-offset", offset, reason))
	}
	return p.source.unreadable != nil
}

// warnOfForeignStream warns if a run's first message is from a stream that cannot store the link's offset.
func (p *pump) warnOfForeignStream(first mq.Content) {
	if offset, ok := format.Headers(first).Int(mq.StreamOffsetHeader); ok && !p.ends.Source.Extended() {
		p.host.Log().Warn("the source seems to be a stream of another broker: each connection starts at x-stream-offset, and may skip or repeat messages", "offset", offset)
	}
}
