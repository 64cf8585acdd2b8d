package format

import (
	"slices"
	"time"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
)

// Deaths is the x-death header, which records a message's dead-letterings: one entry for each queue and
// reason, the latest first. A publisher can write the header too, so an entry can lack any field.
type Deaths []any

// ReadDeaths returns the x-death header.
func ReadDeaths(headers mq.Table) Deaths {
	v, _ := headers.Get("x-death")
	entries, _ := v.([]any)
	return entries
}

// Queue returns the queue of entry i.
func (ds Deaths) Queue(i int) string { return deathField(ds[i], "queue") }

// Reason returns the reason of entry i.
func (ds Deaths) Reason(i int) string { return deathField(ds[i], "reason") }

// Address returns the exchange and routing key that the message had before the dead-lettering that entry i
// records. key is the entry's first routing key, which may have any type. ok is false if the entry has no
// exchange or no key.
func (ds Deaths) Address(i int) (exchange string, key any, ok bool) {
	t, _ := ds[i].(mq.Table)
	exchange, hasExchange := t.String("exchange")
	v, _ := t.Get("routing-keys")
	if keys, _ := v.([]any); hasExchange && len(keys) > 0 {
		return exchange, keys[0], true
	}
	return "", nil, false
}

// Include reports whether the message was dead-lettered from the queue.
func (ds Deaths) Include(queue string) bool {
	return slices.ContainsFunc(ds, func(d any) bool { return deathField(d, "queue") == queue })
}

func deathField(entry any, key string) string {
	t, _ := entry.(mq.Table)
	s, _ := t.String(key)
	return s
}

// Death describes where and why a message was dead-lettered, and its new address.
type Death struct {
	Queue, Reason string
	AtMs          int64
	Exchange, Key string
	Rekey         bool // Key replaces all routing keys of the message
	Trusted       bool // the broker wrote the message's x-death header; otherwise it is replaced
}

// DeadLetter is a message prepared for its dead-letter exchange.
type DeadLetter struct {
	Content mq.Content
	Keys    [][]byte // all keys that it is routed by
	Deaths  Deaths
}

// WithDeath converts a message to a dead letter (RabbitMQ, "Dead Letter Exchanges"). It records the death in
// the headers, removes the message's own expiration, and changes its address.
func WithDeath(c mq.Content, d *Death) (DeadLetter, error) {
	if IsAMQP10(c) {
		content, deaths := amqp10.WithDeath(c, (*amqp10.Death)(d))
		return DeadLetter{content, RoutingKeys(content, nil), deaths}, nil
	}
	p, err := Decode(c)
	if err != nil {
		return DeadLetter{}, err
	}
	var deaths []any
	if d.Trusted {
		deaths = ReadDeaths(p.Headers)
	}
	isFirstDeath := len(deaths) == 0
	keys := RoutingKeys(c, p.Headers)
	entry := d.newEntry(c, keys, &p)
	deaths = prependDeath(deaths, entry)
	key := d.Key
	if d.Rekey {
		keys = [][]byte{[]byte(key)}
	} else {
		key, keys = string(c.RoutingKey()), appendHeaderKeys(keys, p.Headers, bccHeader)
	}

	h := slices.DeleteFunc(p.Headers, func(f mq.Field) bool {
		switch f.Key {
		case "x-death", "x-last-death-queue", "x-last-death-reason", "x-last-death-exchange":
			return true
		case "x-first-death-queue", "x-first-death-reason", "x-first-death-exchange":
			return isFirstDeath
		}
		return d.Rekey && (f.Key == ccHeader || f.Key == bccHeader)
	})
	h = slices.Grow(h, 7) // the headers that were deleted above
	if isFirstDeath {
		h = firstDeathHeaders.appendFrom(h, entry)
	}
	p.Headers = append(lastDeathHeaders.appendFrom(h, entry), mq.Field{Key: "x-death", Value: deaths})
	p.Present = p.Present&^basic.HasExpiration | basic.HasHeaders
	return DeadLetter{Encode(d.Exchange, key, p, c.Body()), keys, deaths}, nil
}

// deathHeaders names the headers that describe one death.
type deathHeaders struct{ queue, reason, exchange string }

var (
	firstDeathHeaders = deathHeaders{"x-first-death-queue", "x-first-death-reason", "x-first-death-exchange"}
	lastDeathHeaders  = deathHeaders{"x-last-death-queue", "x-last-death-reason", "x-last-death-exchange"}
)

// appendFrom appends the headers with the values of an x-death entry.
func (names *deathHeaders) appendFrom(h, entry mq.Table) mq.Table {
	queue, _ := entry.Get("queue")
	reason, _ := entry.Get("reason")
	exchange, _ := entry.Get("exchange")
	return append(h,
		mq.Field{Key: names.queue, Value: queue},
		mq.Field{Key: names.reason, Value: reason},
		mq.Field{Key: names.exchange, Value: exchange})
}

// newEntry returns a new x-death entry with a count of 1.
func (d *Death) newEntry(c mq.Content, keys [][]byte, p *basic.Properties) mq.Table {
	var t mq.Table
	if p.Has(basic.HasExpiration) {
		t = append(t, mq.Field{Key: "original-expiration", Value: p.Expiration})
	}
	keyValues := make([]any, len(keys))
	for i, k := range keys {
		keyValues[i] = string(k)
	}
	return append(t,
		mq.Field{Key: "count", Value: int64(1)},
		mq.Field{Key: "reason", Value: d.Reason},
		mq.Field{Key: "queue", Value: d.Queue},
		mq.Field{Key: "time", Value: time.UnixMilli(d.AtMs).UTC().Truncate(time.Second)},
		mq.Field{Key: "exchange", Value: string(c.Exchange())},
		mq.Field{Key: "routing-keys", Value: keyValues})
}

// prependDeath inserts an entry at the front. If an entry with the same queue and reason exists, that one
// moves to the front instead and its count is incremented; its other fields describe the first death.
func prependDeath(deaths []any, d mq.Table) []any {
	out := []any{d}
	queue, reason := deathField(out[0], "queue"), deathField(out[0], "reason")
	for _, old := range deaths {
		t, _ := old.(mq.Table)
		if deathField(old, "queue") != queue || deathField(old, "reason") != reason {
			out = append(out, old)
			continue
		}
		updated := slices.Clone(t)
		for i := range updated {
			if n, ok := mq.Int(updated[i].Value); ok && updated[i].Key == "count" {
				updated[i].Value = n + 1
			}
		}
		out[0] = updated
	}
	return out
}
