package events

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/internal/safetext"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

const (
	// eventBytesMax keeps an event within one frame of 8 KiB, the smallest frame_max of RabbitMQ's
	// clients. A client with large properties could otherwise break the consumers of events.
	eventBytesMax          = 8000
	deliveryModePersistent = 2
	maskedValue            = "********"
	actorHeader            = "user_who_performed_action"
)

// headers are the headers of one event. Integers are int64, as in RabbitMQ.
type headers map[string]any

// encode builds the message for an event. If the message is too large, encode drops its largest headers and
// adds the header "truncated".
func encode(key string, h headers, now time.Time) mq.Content {
	h["timestamp_in_ms"] = now.UnixMilli()
	var table mq.Table
	for _, name := range slices.Sorted(maps.Keys(h)) {
		table = append(table, mq.Field{Key: name, Value: redact(h[name])})
	}
	for truncated := false; ; truncated = true {
		event := format.Encode(meta.EventExchange, key, basic.Properties{
			Present: basic.HasHeaders | basic.HasDeliveryMode | basic.HasTimestamp, Headers: table, DeliveryMode: deliveryModePersistent, Timestamp: now,
		}, nil)
		if len(event) <= eventBytesMax {
			return event
		}
		largest := slices.MaxFunc(table, func(a, b mq.Field) int { return cmp.Compare(encodedSize(a), encodedSize(b)) })
		table = slices.DeleteFunc(table, func(f mq.Field) bool { return f.Key == largest.Key })
		if !truncated {
			table = append(table, mq.Field{Key: "truncated", Value: true})
		}
	}
}

func encodedSize(f mq.Field) int { return len(fieldtable.Append(nil, mq.Table{f})) }

// redact returns a copy of a value without the passwords of URLs, and without the values of keys that
// are named like secrets.
func redact(value any) any {
	switch v := value.(type) {
	case string:
		return safetext.Redact(v)
	case []byte:
		return []byte(safetext.Redact(string(v)))
	case []any:
		out := make([]any, len(v))
		for i := range v {
			out[i] = redact(v[i])
		}
		return out
	case mq.Table:
		out := make(mq.Table, len(v))
		for i, f := range v {
			out[i] = mq.Field{Key: f.Key, Value: maskedValue}
			if !safetext.IsSecretParameter(f.Key) {
				out[i].Value = redact(f.Value)
			}
		}
		return out
	}
	return value
}

// erlangTerms formats arguments or client properties as in RabbitMQ's events: an array of Erlang terms, such
// as {<<"x-max-length">>,signedint,5}.
func erlangTerms(t mq.Table) []any {
	out := []any{}
	for _, f := range redact(t).(mq.Table) {
		out = append(out, fieldTerm(f))
	}
	return out
}

func fieldTerm(f mq.Field) string {
	return "{" + erlangTerm(f.Key) + "," + mq.TypeName(f.Value) + "," + erlangTerm(f.Value) + "}"
}

func erlangTerm(value any) string {
	var items []string
	switch v := value.(type) {
	case nil:
		return "undefined"
	case string, []byte:
		return fmt.Sprintf("<<%q>>", v)
	case time.Time:
		return strconv.FormatInt(v.Unix(), 10)
	case mq.Decimal:
		return fmt.Sprintf("{%d,%d}", v.Scale, v.Value)
	case mq.Table:
		for _, f := range v {
			items = append(items, fieldTerm(f))
		}
	case []any:
		for _, item := range v {
			items = append(items, "{"+mq.TypeName(item)+","+erlangTerm(item)+"}")
		}
	default:
		return fmt.Sprint(v)
	}
	return "[" + strings.Join(items, ",") + "]"
}

func toFieldArray(texts []string) []any {
	out := make([]any, len(texts))
	for i, text := range texts {
		out[i] = text
	}
	return out
}
