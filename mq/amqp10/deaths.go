package amqp10

import (
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"warren/mq"
	"warren/mq/amqp10/codec"
)

// deathGrowthBytes bounds how much an entry of x-opt-deaths grows when it is converted to x-death.
const deathGrowthBytes = 32

// deathEntry records one dead-lettering of a message. It is an entry of the header x-death, or of the
// annotation x-opt-deaths.
type deathEntry struct {
	queue, reason, exchange string
	count                   int64
	time                    time.Time
	keys                    []any // strings
}

// readDeath reads the fields that x-death and x-opt-deaths have in common. The two use different keys for the
// time, which the caller passes as timeKey.
func readDeath(entry any, timeKey string) (d deathEntry, ok bool) {
	t, _ := entry.(mq.Table)
	ok = readField(t, "queue", &d.queue) && readField(t, "reason", &d.reason) && readField(t, "exchange", &d.exchange) &&
		readField(t, "count", &d.count) && readField(t, timeKey, &d.time) && readField(t, "routing-keys", &d.keys)
	return d, ok && !slices.ContainsFunc(d.keys, func(key any) bool {
		_, isString := key.(string)
		return !isString
	})
}

func readField[T any](t mq.Table, key string, dst *T) (ok bool) {
	v, _ := t.Get(key)
	*dst, ok = v.(T)
	return ok
}

// isValidDeathHeader reports whether the value of x-death has the form that a broker writes.
func isValidDeathHeader(entries []any) bool {
	return len(entries) > 0 && !slices.ContainsFunc(entries, func(entry any) bool {
		_, ok := readDeath(entry, "time")
		return !ok
	})
}

// appendDeaths appends the value of x-opt-deaths for the entries of x-death. An x-death entry has only the
// time of the first dead-lettering, so that is used for both first-time and last-time.
func appendDeaths(dst []byte, entries []any) []byte {
	dst, arrayStart := codec.Begin(dst, codec.Array)
	for i, entry := range entries {
		var start int
		dst, start = codec.Begin(dst, codec.Map)
		if i > 0 { // the items of an array share the format code of the first
			dst, start = dst[:len(dst)-1], start-1
		}
		var count int
		dst, count = appendDeath(dst, entry.(mq.Table))
		dst = codec.FinishWide(dst, start, count)
	}
	return codec.Finish(dst, arrayStart, len(entries))
}

// appendDeath appends the keys and values of one death, and returns their number.
func appendDeath(dst []byte, entry mq.Table) (_ []byte, count int) {
	appendKey := func(key string) []byte {
		count += 2
		return codec.AppendBytes(dst, codec.Symbol, key)
	}
	d, _ := readDeath(entry, "time")
	var expiration string
	readField(entry, "original-expiration", &expiration)
	if ms, err := strconv.ParseUint(expiration, 10, 32); err == nil {
		dst = codec.AppendUint(appendKey("ttl"), uint32(ms))
	}
	dst = codec.AppendBytes(appendKey("queue"), codec.String, d.queue)
	dst = codec.AppendBytes(appendKey("reason"), codec.Symbol, d.reason)
	dst = codec.AppendUlong(appendKey("count"), uint64(d.count))
	dst = appendTimestamp(appendKey("first-time"), d.time)
	dst = appendTimestamp(appendKey("last-time"), d.time)
	dst = codec.AppendBytes(appendKey("exchange"), codec.String, d.exchange)
	dst, keysStart := codec.Begin(appendKey("routing-keys"), codec.Array)
	dst = append(dst, codec.String|codec.Wide)
	for _, key := range d.keys {
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(key.(string)))), key.(string)...)
	}
	return codec.Finish(dst, keysStart, len(d.keys)), count
}

// toDeathHeader returns the value of x-death for the converted value of x-opt-deaths.
func toDeathHeader(annotation any) (header []any, ok bool) {
	entries, _ := annotation.([]any)
	for _, entry := range entries {
		d, ok := readDeath(entry, "first-time")
		if !ok {
			return nil, false
		}
		var t mq.Table
		if ms := uint32(0); readField(entry.(mq.Table), "ttl", &ms) {
			t = mq.Table{{Key: "original-expiration", Value: strconv.FormatUint(uint64(ms), 10)}}
		}
		header = append(header, append(t, mq.Table{
			{Key: "count", Value: d.count}, {Key: "reason", Value: d.reason}, {Key: "queue", Value: d.queue},
			{Key: "time", Value: d.time}, {Key: "exchange", Value: d.exchange}, {Key: "routing-keys", Value: d.keys},
		}...))
	}
	return header, len(header) > 0
}
