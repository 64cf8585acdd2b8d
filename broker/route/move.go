package route

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"warren/broker/browse"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
)

// Messages that an operator moves or copies take the path of dead letters, and enter each queue once. They
// arrive as if a client had republished them, as with RabbitMQ's shovel. Their x-death headers stay visible
// to consumers but are no longer trusted: a returned message is not treated as a cycle, and its next death is
// counted from 1. Their delivery counts are removed.

// copyWindowBit marks the ID of the window for copies from a group. A message can be copied and later moved,
// and both must arrive.
const copyWindowBit = 1 << 62

func buildMovedMessage(d *browse.Destination, flags uint8, c mq.Content) (rewrittenMessage, error) {
	p, err := format.Decode(c)
	if err != nil {
		return rewrittenMessage{}, fmt.Errorf("properties of a message that is moved: %w", err)
	}
	b := rewrittenMessage{flags: flags &^ queue.TrustedDeathHeaders, ttlMs: format.TTL(c)}
	exchange, key := string(c.Exchange()), string(c.RoutingKey())
	switch {
	case d.Queue != "":
		b.keys = [][]byte{[]byte(d.Queue)}
		if d.Returns {
			exchange, key = browse.ReturnsWith(c, d.Queue)
		}
	case d.OwnKey:
		b.exchange, exchange = d.Exchange, d.Exchange
		b.keys = format.RoutingKeys(c, p.Headers)
	default:
		b.exchange, exchange, key = d.Exchange, d.Exchange, d.Key
		b.keys = [][]byte{[]byte(key)}
	}
	if EarlierFailures(flags, c) > 0 {
		c = format.WithoutCounts(c)
	}
	b.content = format.WithAddress(c, exchange, key)
	return b, nil
}

func (x *Handover) copyKey() (k queue.Key) {
	b := binary.BigEndian.AppendUint64(nil, x.To.Copy)
	b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(x.Source)), uint64(x.Seq))
	sum := sha256.Sum256(b)
	copy(k[:], sum[:])
	return k
}

// DestinationsOfMove returns the queues that a move would send a message to. A move to a queue needs no content.
func (r *Router) DestinationsOfMove(v *meta.View, vhost string, to *browse.Destination, c mq.Content) []mq.QueueID {
	if to.Queue != "" {
		if q := v.Queue(vhost, to.Queue); q != nil {
			return []mq.QueueID{q.ID}
		}
		return nil
	}

	x, key := v.Exchange(vhost, to.Exchange), []byte(to.Key)
	if x == nil || c == nil {
		return nil
	}
	if to.OwnKey {
		key = c.RoutingKey()
	}

	result, _, _ := r.Route(v, x, c, [][]byte{key}) // the move itself reports a message that cannot be routed
	return (&Parcel{Targets: result.Targets}).Queues()
}
