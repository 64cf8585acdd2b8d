package amqp10

import (
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"warren/mq"
	"warren/mq/amqp10/codec"
)

// The prefixes of the annotations that name the queue, the reason and the exchange of a death.
const (
	firstDeathPrefix = "x-first-death-"
	lastDeathPrefix  = "x-last-death-"
)

// Death describes where and why a message was dead-lettered, and its new address.
type Death struct {
	Queue, Reason string
	AtMs          int64
	Exchange, Key string
	Rekey         bool // Key replaces all routing keys of the message
	Trusted       bool // the broker wrote the message's x-opt-deaths; otherwise it is replaced
}

// WithDeath converts a stored AMQP 1.0 message to a dead letter. It records the death in the annotations,
// removes the time to live, and changes the address. It also returns all deaths as the value of x-death.
func WithDeath(c mq.Content, d *Death) (_ mq.Content, header []any) {
	h := ReadHead(c)
	latest := deathEntry{queue: d.Queue, reason: d.Reason, exchange: string(c.Exchange()), firstMs: d.AtMs, ttlMs: h.TTLMs}
	for _, key := range h.AppendCC([][]byte{c.RoutingKey()}) {
		latest.keys = append(latest.keys, string(key))
	}
	var deaths []deathEntry
	if d.Trusted {
		deaths = parseDeaths(lookup(h.annotations, annotationDeaths))
	}
	set := latest.appendSummary(nil, lastDeathPrefix)
	if len(deaths) == 0 {
		set = latest.appendSummary(set, firstDeathPrefix)
	}
	if i := slices.IndexFunc(deaths, func(e deathEntry) bool { return e.queue == d.Queue && e.reason == d.Reason }); i >= 0 {
		latest = deaths[i] // its other fields describe the first such death
		deaths = slices.Delete(deaths, i, i+1)
	}
	latest.count, latest.lastMs = latest.count+1, d.AtMs
	deaths = slices.Insert(deaths, 0, latest)
	set = appendDeaths(codec.AppendSymbol(set, annotationDeaths), deaths)

	key, remove := string(c.RoutingKey()), []string{"x-death"}
	if d.Rekey {
		key, remove = d.Key, append(remove, annotationCC)
	}
	h.annotations, h.TTLMs, h.isDeadLetter = appendMerged(nil, h.annotations, set, remove...), -1, true
	return h.content(d.Exchange, key, c.Body()), deathHeader(deaths)
}

// deathEntry records the dead-letterings of a message from one queue for one reason. It is an entry of the header
// x-death, or of the annotation x-opt-deaths.
type deathEntry struct {
	queue, reason, exchange string
	count                   int64
	firstMs, lastMs         int64
	ttlMs                   int64 // -1 if the message had none
	keys                    []any // strings
}

func (e *deathEntry) appendSummary(dst []byte, prefix string) []byte {
	dst = codec.AppendString(codec.AppendSymbol(dst, prefix+"queue"), e.queue)
	dst = codec.AppendString(codec.AppendSymbol(dst, prefix+"reason"), e.reason)
	return codec.AppendString(codec.AppendSymbol(dst, prefix+"exchange"), e.exchange)
}

// parseDeathHeader returns the entries of x-death, or nil unless all have the form that a broker writes. An entry
// has only the time of its first death, which also stands for the last.
func parseDeathHeader(header []any) (deaths []deathEntry) {
	for _, entry := range header {
		t, _ := entry.(mq.Table)
		e, at, expiration := deathEntry{ttlMs: -1}, time.Time{}, ""
		ok := readField(t, "queue", &e.queue) && readField(t, "reason", &e.reason) && readField(t, "exchange", &e.exchange) &&
			readField(t, "count", &e.count) && readField(t, "time", &at) && readField(t, "routing-keys", &e.keys)
		if !ok || slices.ContainsFunc(e.keys, func(key any) bool { _, isString := key.(string); return !isString }) {
			return nil
		}
		readField(t, "original-expiration", &expiration)
		if ms, err := strconv.ParseUint(expiration, 10, 32); err == nil {
			e.ttlMs = int64(ms)
		}
		e.firstMs, e.lastMs = at.Unix()*1000, at.Unix()*1000
		deaths = append(deaths, e)
	}
	return deaths
}

func readField[T any](t mq.Table, key string, dst *T) (ok bool) {
	v, _ := t.Get(key)
	*dst, ok = v.(T)
	return ok
}

// deathHeader returns the value of x-death.
func deathHeader(deaths []deathEntry) (header []any) {
	for _, e := range deaths {
		var t mq.Table
		if e.ttlMs >= 0 {
			t = mq.Table{{Key: "original-expiration", Value: strconv.FormatInt(e.ttlMs, 10)}}
		}
		header = append(header, append(t, mq.Table{
			{Key: "count", Value: e.count}, {Key: "reason", Value: e.reason}, {Key: "queue", Value: e.queue},
			{Key: "time", Value: time.Unix(e.firstMs/1000, 0).UTC()}, {Key: "exchange", Value: e.exchange}, {Key: "routing-keys", Value: e.keys},
		}...))
	}
	return header
}

// parseDeaths returns the entries of x-opt-deaths, or nil unless all have the form that a broker writes.
func parseDeaths(annotation codec.Value) (deaths []deathEntry) {
	for m := range annotation.Items() {
		queue, reason, exchange := m.Lookup("queue"), m.Lookup("reason"), m.Lookup("exchange")
		first, keys := m.Lookup("first-time"), m.Lookup("routing-keys")
		count, ok := m.Lookup("count").Integer()
		if !ok || !queue.IsText() || !reason.IsText() || !exchange.IsText() || first.Kind() != codec.Timestamp || !isTextList(keys) {
			return nil
		}
		e := deathEntry{string(queue.Data), string(reason.Data), string(exchange.Data), count, first.Int64(), first.Int64(), -1, []any{}}
		if last := m.Lookup("last-time"); last.Kind() == codec.Timestamp {
			e.lastMs = last.Int64()
		}
		if ttl := m.Lookup("ttl"); ttl.Kind() == codec.Uint {
			e.ttlMs = int64(ttl.Uint64())
		}
		for key := range keys.Items() {
			e.keys = append(e.keys, string(key.Data))
		}
		deaths = append(deaths, e)
	}
	return deaths
}

// appendDeaths appends the value of x-opt-deaths.
func appendDeaths(dst []byte, deaths []deathEntry) []byte {
	dst, arrayStart := codec.Begin(dst, codec.Array)
	for i := range deaths {
		var start int
		dst, start = codec.Begin(dst, codec.Map)
		if i > 0 { // the items of an array share the format code of the first
			dst, start = dst[:len(dst)-1], start-1
		}
		var count int
		dst, count = deaths[i].appendEntries(dst)
		dst = codec.FinishWide(dst, start, count)
	}
	return codec.Finish(dst, arrayStart, len(deaths))
}

// appendEntries appends the keys and values of the entry's map, and returns their number.
func (e *deathEntry) appendEntries(dst []byte) (_ []byte, count int) {
	appendKey := func(key string) []byte {
		count += 2
		return codec.AppendSymbol(dst, key)
	}
	if e.ttlMs >= 0 {
		dst = codec.AppendUint(appendKey("ttl"), uint32(e.ttlMs))
	}
	dst = codec.AppendString(appendKey("queue"), e.queue)
	dst = codec.AppendSymbol(appendKey("reason"), e.reason)
	dst = codec.AppendUlong(appendKey("count"), uint64(e.count))
	dst = codec.AppendTimestamp(appendKey("first-time"), e.firstMs)
	dst = codec.AppendTimestamp(appendKey("last-time"), e.lastMs)
	dst = codec.AppendString(appendKey("exchange"), e.exchange)
	dst, keysStart := codec.Begin(appendKey("routing-keys"), codec.Array)
	dst = append(dst, codec.String|codec.Wide)
	for _, key := range e.keys {
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(key.(string)))), key.(string)...)
	}
	return codec.Finish(dst, keysStart, len(e.keys)), count
}
