// Package schedule reads what the headers of a message ask for: a later time, a recurrence, an ID or a cancellation.
//
// A scheduled message is published at its time. Until then it is stored in its queue, or in a delayed exchange, but no
// consumer gets it, and no limit or TTL applies to it. See ADR 112.
package schedule

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"warren/internal/typed"
	"warren/mq"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

// The headers that a publisher sets. In AMQP 1.0, they are annotations or application properties.
const (
	TimeHeader       = "x-opt-delivery-time"
	IDHeader         = "x-schedule-id"
	CancelHeader     = "x-schedule-cancel"
	RecurrenceHeader = "x-schedule"
	ZoneHeader       = "x-schedule-zone"
)

// DueHeader has the time at which a message with an ID was due, in milliseconds since 1970. It also marks a delivered
// copy, whose ID and schedule have no effect.
const DueHeader = "x-schedule-due"

// recurringBytesMax lets an occurrence fit into one entry of the log.
const recurringBytesMax = 256 << 10

// Request is what a message asks for. The zero value is that of an ordinary message.
type Request struct {
	DueMs      int64 // 0 if it names no time
	ID         string
	Recurrence *Recurrence
	Cancels    bool // it removes the message with its ID, and is not delivered itself
}

// Read returns the request of a message. timeHeader, unless it is empty, names a second header that can have its time.
// The error is an *mq.Error that names the cause.
func Read(c mq.Content, timeHeader string) (Request, error) {
	hasOwnTime := timeHeader != "" && format.MayContain(c, timeHeader)
	if !hasOwnTime && !format.MayContain(c, TimeHeader) && !format.MayContain(c, RecurrenceHeader) { // also the prefix of the others
		return Request{}, nil
	}

	h := headers{values: format.HeadersWithExactTimes(c, TimeHeader, timeHeader)}
	r := h.request(timeHeader)
	if r.Recurrence != nil && len(c) > recurringBytesMax {
		h.fail(RecurrenceHeader, fmt.Errorf("a message that recurs may take at most %d KiB", recurringBytesMax>>10))
	}

	if h.err != nil {
		return Request{}, h.err
	}
	return r, nil
}

// FirstMs returns when a message that arrives now is first due, or 0 if it is an ordinary message. One with an ID is never
// that, because it must replace its predecessor.
func (r Request) FirstMs(nowMs int64) int64 {
	switch {
	case r.Recurrence != nil:
		return r.Recurrence.firstMs(r.DueMs, nowMs)
	case r.DueMs > nowMs:
		return r.DueMs
	case r.ID != "":
		return cmp.Or(r.DueMs, nowMs)
	}
	return 0
}

// Delivered returns a scheduled message as its consumers get it. Publishing that again schedules nothing.
func Delivered(c mq.Content, dueMs int64) mq.Content {
	if format.MayContain(c, TimeHeader) {
		h := headers{values: format.HeadersWithExactTimes(c, TimeHeader)}
		if h.time(TimeHeader, read(&h, ZoneHeader, parseZone)) > dueMs {
			c = format.WithHeader(c, TimeHeader, dueMs)
		}
	}
	if !format.MayContain(c, IDHeader) {
		return c
	}

	if !format.IsAMQP10(c) { // its application properties cannot change
		c = format.WithoutHeader(c, RecurrenceHeader)
	}
	return format.WithHeader(c, DueHeader, dueMs)
}

// Returning returns a scheduled message as it comes back from the trash or a backup. If it is due by then, its ID has no
// effect, as for any message that is due. The stored message says so, because all leaders must treat it alike.
func Returning(c mq.Content, dueMs, nowMs int64) mq.Content {
	r, _ := Read(c, "") // its publisher's node has checked it
	if dueMs > nowMs || r.ID == "" || r.Recurrence != nil || r.Cancels {
		return c
	}
	return Delivered(c, dueMs)
}

// OccurrenceID returns the ID of a message that Delivered has made for dueMs, and otherwise "".
func OccurrenceID(c mq.Content, dueMs int64) string {
	if !format.MayContain(c, DueHeader) {
		return ""
	}

	h := headers{values: format.Headers(c)}
	if ms, _ := h.values.Int(DueHeader); ms != dueMs {
		return ""
	}
	return read(&h, IDHeader, parseID)
}

// headers remembers the first error of its reads. A header without a value counts as absent.
type headers struct {
	values mq.Table
	err    error
}

func (h *headers) request(timeHeader string) Request {
	zone := read(h, ZoneHeader, parseZone)
	r := Request{
		DueMs:      h.time(TimeHeader, zone),
		ID:         read(h, IDHeader, parseID),
		Recurrence: read(h, RecurrenceHeader, func(v any) (*Recurrence, error) { return parseRecurrence(v, zone) }),
		Cancels:    read(h, CancelHeader, parseBool),
	}
	if timeHeader != "" {
		r.DueMs = max(r.DueMs, h.time(timeHeader, zone))
	}

	_, isCopy := h.values.Get(DueHeader)
	switch {
	case r.Cancels && r.ID == "":
		h.fail(CancelHeader, errNeedsID)
	case r.Cancels:
		return Request{ID: r.ID, Cancels: true}
	case isCopy: // a worker's retry of an occurrence must not replace the schedule
		return Request{DueMs: r.DueMs}
	case r.Recurrence != nil && r.ID == "":
		h.fail(RecurrenceHeader, errNeedsID)
	}
	return r
}

func (h *headers) time(name string, zone *time.Location) (ms int64) {
	return read(h, name, func(v any) (int64, error) { return parseTime(v, zone) })
}

var errNeedsID = errors.New("it needs the header " + IDHeader)

func read[T any](h *headers, name string, parse func(any) (T, error)) (value T) {
	v, _ := h.values.Get(name)
	if v == nil {
		return value
	}
	if b, isBinary := v.([]byte); isBinary {
		v = string(b)
	}

	value, err := parse(v)
	if err != nil {
		h.fail(name, err)
	}
	return value
}

func (h *headers) fail(name string, cause error) {
	if h.err == nil {
		h.err = mq.Errorf(mq.PreconditionFailed, "invalid header '%s': %v", name, cause)
	}
}

// parseID takes a number as its text, as the key of a queue does.
func parseID(v any) (string, error) {
	if n, isNumber := mq.Int(v); isNumber {
		return strconv.FormatInt(n, 10), nil
	}

	id, _ := v.(string)
	if id == "" || len(id) > fieldtable.ShortStringMax || !utf8.ValidString(id) {
		return "", fmt.Errorf("an ID is an integer, or a text of 1 to %d bytes", fieldtable.ShortStringMax)
	}
	return id, nil
}

func parseBool(v any) (bool, error) {
	return typed.Bool(fmt.Sprint(v))
}
