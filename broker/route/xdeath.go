package route

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"warren/amqp/wire"
	"warren/broker/address"
	"warren/fsm/queue"
	"warren/mq"
)

// republished is a message as it goes to its dead-letter exchange.
type republished struct {
	content  mq.Content
	exchange string   // it is published to this one
	keys     [][]byte // it is routed by all of these
	deaths   []any    // x-death: newest first, a table for each queue and reason
	flags    uint8
	ttlMs    int64 // its own; negative means none
}

// republish makes the dead letter of a message (RabbitMQ, "Dead Letter
// Exchanges"): it notes the death in the headers, takes the message's own
// expiration off, and changes exchange and, if to says so, routing key.
func republish(to *address.Address, flags uint8, c mq.Content, atMs int64) (republished, error) {
	p, err := wire.ParseProperties(c.Properties())
	if err != nil {
		return republished{}, fmt.Errorf("properties of a dead letter: %w", err)
	}
	keys := RoutingKeys(c, p.Headers)
	b := republished{flags: flags | queue.BroughtByBroker, ttlMs: -1}
	known := flags&queue.BroughtByBroker != 0
	if known {
		v, _ := p.Headers.Get("x-death")
		b.deaths, _ = v.([]any)
	}
	known = known && len(b.deaths) > 0
	b.deaths = record(b.deaths, newDeath(to, c, keys, &p, atMs))
	exchange, key, replaced := to.Exchange, to.Key, to.Rekey
	b.exchange, b.keys = exchange, appendBlindKeys(keys, p.Headers)
	if replaced {
		b.keys = [][]byte{[]byte(key)}
	} else {
		key = string(c.RoutingKey())
	}

	h := slices.DeleteFunc(slices.Clone(p.Headers), func(f mq.Field) bool {
		switch f.Key {
		case "x-death", "x-last-death-queue", "x-last-death-reason", "x-last-death-exchange":
			return true
		case "x-first-death-queue", "x-first-death-reason", "x-first-death-exchange":
			return !known
		}
		return replaced && (f.Key == carbonCopy || f.Key == blindCarbonCopy)
	})
	if !known {
		h = appendDeath(h, "x-first-death-", to, c)
	}
	h = appendDeath(h, "x-last-death-", to, c)
	p.Headers = append(h, mq.Field{Key: "x-death", Value: b.deaths})
	p.Present = p.Present&^wire.HasExpiration | wire.HasHeaders

	properties := wire.AppendProperties(nil, p)
	b.content = append(mq.NewContent(exchange, key, properties, len(c.Body())), c.Body()...)
	return b, nil
}

func appendDeath(h mq.Table, prefix string, to *address.Address, c mq.Content) mq.Table {
	return append(h,
		mq.Field{Key: prefix + "queue", Value: to.Queue},
		mq.Field{Key: prefix + "reason", Value: string(to.Why)},
		mq.Field{Key: prefix + "exchange", Value: string(c.Exchange())})
}

// newDeath is the x-death entry of a first death.
func newDeath(to *address.Address, c mq.Content, keys [][]byte, p *wire.Properties, atMs int64) mq.Table {
	var d mq.Table
	if p.Has(wire.HasExpiration) {
		d = append(d, mq.Field{Key: "original-expiration", Value: p.Expiration})
	}
	shown := make([]any, len(keys))
	for i, k := range keys {
		shown[i] = string(k)
	}
	return append(d,
		mq.Field{Key: "count", Value: int64(1)},
		mq.Field{Key: "reason", Value: string(to.Why)},
		mq.Field{Key: "queue", Value: to.Queue},
		mq.Field{Key: "time", Value: time.UnixMilli(atMs).UTC().Truncate(time.Second)},
		mq.Field{Key: "exchange", Value: string(c.Exchange())},
		mq.Field{Key: "routing-keys", Value: shown})
}

// record puts a death in front. If the message has died so in that queue
// before, its entry moves there and counts one more; the rest of it tells of
// the first time and stays.
func record(deaths []any, d mq.Table) []any {
	out := []any{d}
	for _, old := range deaths {
		t, _ := old.(mq.Table)
		if !sameDeath(t, d) {
			out = append(out, old)
			continue
		}
		again := slices.Clone(t)
		for i := range again {
			if n, ok := mq.Int(again[i].Value); ok && again[i].Key == "count" {
				again[i].Value = n + 1
			}
		}
		out[0] = again
	}
	return out
}

func sameDeath(a, b mq.Table) bool {
	queueA, _ := a.String("queue")
	queueB, _ := b.String("queue")
	whyA, _ := a.String("reason")
	whyB, _ := b.String("reason")
	return queueA == queueB && whyA == whyB
}

// diedIn reports whether a message with these deaths has been in a queue.
func diedIn(deaths []any, queue string) bool {
	return slices.ContainsFunc(deaths, func(d any) bool {
		t, _ := d.(mq.Table)
		in, _ := t.String("queue")
		return in == queue
	})
}

// cycles reports whether a message with these deaths comes back to a queue
// that it died in, without having been rejected since: it would go round for
// ever with nobody wanting it to.
func cycles(deaths []any, queue string) bool {
	for _, d := range deaths {
		t, _ := d.(mq.Table)
		if why, _ := t.String("reason"); why == string(address.Rejected) {
			return false
		}
		if in, _ := t.String("queue"); in == queue {
			return true
		}
	}
	return false
}

// outgoing is it on its way: as lasting and as urgent as the message
// was.
func (b *republished) outgoing(priority uint8) Message {
	return Message{Flags: b.flags & (queue.Persistent | queue.StatesPriority | queue.BroughtByBroker), Priority: priority, TTLMs: b.ttlMs, Content: b.content}
}

// undelay makes the message that goes on from a delayed exchange. As its sign
// of that, the delay in its headers is negative, and so no exchange on its way
// delays it once more.
func undelay(exchange string, flags uint8, c mq.Content) (republished, error) {
	p, err := wire.ParseProperties(c.Properties())
	if err != nil {
		return republished{}, fmt.Errorf("properties of a delayed message: %w", err)
	}
	b := republished{exchange: exchange, keys: appendBlindKeys(RoutingKeys(c, p.Headers), p.Headers), flags: flags, ttlMs: -1}
	if p.Has(wire.HasExpiration) {
		if ms, err := strconv.ParseInt(p.Expiration, 10, 64); err == nil && ms >= 0 {
			b.ttlMs = ms // from now on
		}
	}
	p.Headers = slices.Clone(p.Headers)
	for i := range p.Headers {
		if p.Headers[i].Key == DelayHeader {
			p.Headers[i].Value = negative(p.Headers[i].Value)
		}
	}
	properties := wire.AppendProperties(nil, p)
	b.content = append(mq.NewContent(string(c.Exchange()), string(c.RoutingKey()), properties, len(c.Body())), c.Body()...)
	return b, nil
}

// negative is a delay with its sign changed, as a whole number: so it is no delay
// where the message goes next. A text stays one.
func negative(v any) any {
	if s, ok := v.(string); ok {
		return "-" + s
	}
	ms, _ := delayOf(mq.Table{{Key: DelayHeader, Value: v}})
	return -ms
}
