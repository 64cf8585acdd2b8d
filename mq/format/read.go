package format

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/amqp10/codec"
	"warren/mq/basic"
	"warren/mq/fieldtable"
)

// Headers returns the headers of a message, or nil.
func Headers(c mq.Content) mq.Table {
	if IsAMQP10(c) {
		p, _ := Decode(c)
		return p.Headers
	}
	raw := peek(c, basic.HasHeaders)
	if raw == nil {
		return nil
	}
	t, _, _ := fieldtable.Parse(raw)
	return t
}

// HeadersWithExactTimes is like Headers, but the named ones keep the milliseconds of an AMQP 1.0 timestamp.
func HeadersWithExactTimes(c mq.Content, names ...string) mq.Table {
	headers := Headers(c)
	if !IsAMQP10(c) {
		return headers
	}

	h := amqp10.ReadHead(c)
	for i, f := range headers {
		if v := h.Lookup(f.Key); slices.Contains(names, f.Key) && v.Kind() == codec.Timestamp {
			headers[i].Value = time.UnixMilli(v.Int64())
		}
	}
	return headers
}

// UserID returns the user-id property as a slice of c. It is nil if the property is absent, and non-nil if it
// is empty.
func UserID(c mq.Content) []byte {
	b := c.Properties()
	if amqp10.IsHead(b) { // also an ID that the conversion omits must be checked
		h := amqp10.ReadHead(c)
		return h.UserID()
	}
	return basic.Peek(b, basic.HasUserID)
}

// MessageID returns the message-id property, or nil if it is absent. It may alias c.
func MessageID(c mq.Content) []byte { return peek(c, basic.HasMessageID) }

// CorrelationID returns the correlation-id property, or nil if it is absent. It may alias c.
func CorrelationID(c mq.Content) []byte { return peek(c, basic.HasCorrelationID) }

// HasPriorityProperty reports whether a message has the priority property.
func HasPriorityProperty(c mq.Content) bool {
	b := c.Properties()
	if amqp10.IsHead(b) {
		return amqp10.ReadHead(c).HasPriority
	}
	return basic.Has(b, basic.HasPriority)
}

// Timestamp returns the timestamp property, in seconds since 1970.
func Timestamp(c mq.Content) (seconds int64, ok bool) {
	b := peek(c, basic.HasTimestamp)
	if b == nil {
		return 0, false
	}
	return int64(binary.BigEndian.Uint64(b)), true
}

// TTL returns a message's own time to live in milliseconds, or -1.
func TTL(c mq.Content) int64 {
	if IsAMQP10(c) {
		return amqp10.ReadHead(c).TTLMs
	}
	if b := peek(c, basic.HasExpiration); b != nil {
		if ms, err := strconv.ParseInt(string(b), 10, 64); err == nil && ms >= 0 {
			return ms
		}
	}
	return -1
}

// DedupHeader is the header whose value identifies duplicates.
const DedupHeader = "x-deduplication-header"

// DedupKey returns the hash of the DedupHeader, if there is one. Logs and snapshots hold
// these keys, so the hash must not change.
func DedupKey(headers mq.Table) (sum [sha256.Size]byte, ok bool) {
	v, ok := headers.Get(DedupHeader)
	if !ok {
		return sum, false
	}
	return sha256.Sum256(fieldtable.Append(nil, mq.Table{{Value: v}})), true
}

// Contains reports whether a text occurs in the properties of a message, or is the value of a numeric header.
func Contains(c mq.Content, text string) bool {
	return MayContain(c, text) || IsAMQP10(c) && bytes.Contains(Properties091(c), []byte(text)) ||
		strings.Trim(text, "+-.0123456789eE") == "" && hasNumber(Headers(c), text)
}

// MayContain cheaply reports whether a text occurs in the stored properties of a message. It finds the name of
// each header, except for those that the conversion from AMQP 1.0 renames.
func MayContain(c mq.Content, text string) bool { return bytes.Contains(c.Properties(), []byte(text)) }

// hasNumber reports whether v contains a number whose printed form is text.
func hasNumber(v any, text string) bool {
	switch v := v.(type) {
	case mq.Table:
		for _, f := range v {
			if hasNumber(f.Value, text) {
				return true
			}
		}
		return false
	case []any:
		for _, x := range v {
			if hasNumber(x, text) {
				return true
			}
		}
		return false
	case string, []byte, bool, nil:
		return false
	}
	return fmt.Sprint(v) == text
}

// StreamFilter returns a message's filter value for streams, or nil.
func StreamFilter(c mq.Content) []byte {
	if !MayContain(c, mq.StreamFilterHeader) {
		return nil
	}
	if IsAMQP10(c) {
		h := amqp10.ReadHead(c)
		if v := h.Lookup(mq.StreamFilterHeader); v.IsText() || v.Kind() == codec.Binary {
			return append([]byte{}, v.Data...)
		}
		return nil
	}
	if value, ok := Headers(c).String(mq.StreamFilterHeader); ok {
		return append([]byte{}, value...)
	}
	return nil
}
