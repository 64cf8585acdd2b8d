// Package fieldtable encodes and decodes an mq.Table as an AMQP 0-9-1 field table (§4.2.5.5).
// Frames, stored headers, the metadata log and deduplication keys share this encoding, so it
// must not change. The decoder checks every length before it allocates and every depth before
// it recurses.
package fieldtable

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"
	"unicode/utf8"

	"warren/mq"
)

// depthMax is how deep tables and arrays may nest. RabbitMQ has no limit;
// a recursive decoder needs one.
const depthMax = 64

// ShortStringMax is the length of the longest short string (§4.2.5.3), in bytes.
const ShortStringMax = 255

// AppendShortString appends s with its length. A string that is too long, such as a reply text that quotes a
// name, is truncated at a UTF-8 boundary and ends in "...".
func AppendShortString(dst []byte, s string) []byte {
	if len(s) > ShortStringMax {
		const dots = "..."
		limit := ShortStringMax - len(dots)
		n := limit
		for n > limit-utf8.UTFMax && !utf8.RuneStart(s[n]) {
			n--
		}
		s = s[:n] + dots
	}
	return append(append(dst, byte(len(s))), s...)
}

// CheckLimits returns an error if a field table cannot hold t, because Append would truncate a key or Parse
// would reject the result. Tables that were decoded from AMQP always pass.
func CheckLimits(t mq.Table) error { return checkLimits(t, 1) }

func checkLimits(v any, depth int) error {
	table, isTable := v.(mq.Table)
	array, isArray := v.([]any)
	if (isTable || isArray) && depth > depthMax {
		return fmt.Errorf("it is nested more than %d levels deep", depthMax)
	}
	for _, f := range table {
		if len(f.Key) > ShortStringMax {
			return fmt.Errorf("a key has %d bytes, the limit is %d", len(f.Key), ShortStringMax)
		}
		if err := checkLimits(f.Value, depth+1); err != nil {
			return err
		}
	}
	for _, item := range array {
		if err := checkLimits(item, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// Append appends a field table with its length. It panics on a value whose type mq.Table does not allow.
// Decoded tables never contain one.
func Append(dst []byte, t mq.Table) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	for i := range t {
		dst = AppendShortString(dst, t[i].Key)
		dst = appendValue(dst, t[i].Value)
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

func appendArray(dst []byte, values []any) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	for _, v := range values {
		dst = appendValue(dst, v)
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

// appendValue appends a type letter and a value. It uses RabbitMQ's letters where they differ from the
// specification (https://www.rabbitmq.com/amqp-0-9-1-errata).
func appendValue(dst []byte, v any) []byte {
	switch v := v.(type) {
	case nil:
		return append(dst, 'V')
	case bool:
		if v {
			return append(dst, 't', 1)
		}
		return append(dst, 't', 0)
	case int8:
		return append(dst, 'b', byte(v))
	case uint8:
		return append(dst, 'B', v)
	case int16:
		return binary.BigEndian.AppendUint16(append(dst, 's'), uint16(v))
	case uint16:
		return binary.BigEndian.AppendUint16(append(dst, 'u'), v)
	case int32:
		return binary.BigEndian.AppendUint32(append(dst, 'I'), uint32(v))
	case uint32:
		return binary.BigEndian.AppendUint32(append(dst, 'i'), v)
	case int64:
		return binary.BigEndian.AppendUint64(append(dst, 'l'), uint64(v))
	case uint64:
		// No letter is unsigned 64-bit for all clients, so use 'l' if the value fits.
		if v <= math.MaxInt64 {
			return binary.BigEndian.AppendUint64(append(dst, 'l'), v)
		}
		return binary.BigEndian.AppendUint64(append(dst, 'L'), v)
	case float32:
		return binary.BigEndian.AppendUint32(append(dst, 'f'), math.Float32bits(v))
	case float64:
		return binary.BigEndian.AppendUint64(append(dst, 'd'), math.Float64bits(v))
	case mq.Decimal:
		return binary.BigEndian.AppendUint32(append(dst, 'D', v.Scale), v.Value)
	case string:
		return append(binary.BigEndian.AppendUint32(append(dst, 'S'), uint32(len(v))), v...)
	case []byte:
		return append(binary.BigEndian.AppendUint32(append(dst, 'x'), uint32(len(v))), v...)
	case time.Time:
		return binary.BigEndian.AppendUint64(append(dst, 'T'), uint64(v.Unix()))
	case mq.Table:
		return Append(append(dst, 'F'), v)
	case []any:
		return appendArray(append(dst, 'A'), v)
	}
	panic(fmt.Sprintf("fieldtable: %T in a field table", v))
}

// Parse decodes a field table with its length from the start of b. The table does not alias b.
func Parse(b []byte) (t mq.Table, rest []byte, err error) {
	d := decoder{b: b}
	n, ok := d.readLength(len(b))
	if ok {
		t, d.fault = Decode(b[4 : 4+n])
	}
	if d.fault != "" {
		return nil, nil, mq.Errorf(mq.SyntaxError, "cannot decode field table: %s", d.fault)
	}
	return t, b[4+n:], nil
}

// Decode decodes the entries of a table, without the length prefix. The strings share one copy of b. fault is
// the text of a decoding error, and is empty on success.
func Decode(b []byte) (t mq.Table, fault string) {
	if len(b) == 0 {
		return nil, ""
	}
	d := decoder{b: b, s: string(b)}
	t = d.decodeTable(len(b), 1)
	return t, d.fault
}

// Check validates a table that starts with its length prefix, and returns the fault that Decode would report.
// It allocates nothing.
func Check(b []byte) (fault string) {
	if len(b) <= 4 {
		return ""
	}
	d := decoder{b: b[4:]}
	d.checkEntries(len(d.b), 1, true)
	return d.fault
}

// AppendWithout appends a copy of an encoded table, omitting the entries with the given key. The table must
// be valid and start with its length prefix. The other entries are copied unchanged.
func AppendWithout(dst, table []byte, key string) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	d := decoder{b: table[4:]}
	for end := len(d.b); d.pos < end; {
		entryStart := d.pos
		keyStart := d.skipKey(end)
		name := d.b[keyStart:d.pos]
		d.skipValue(end)
		if string(name) != key {
			dst = append(dst, d.b[entryStart:d.pos]...)
		}
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

// decoder reads table entries. Numbers are read from b, and strings are sliced from s, which is a copy of b.
// The first error is recorded in fault and stops the decoding.
type decoder struct {
	b     []byte
	s     string
	pos   int
	fault string
}

func (d *decoder) fail(fault string) {
	if d.fault == "" {
		d.fault = fault
	}
	d.pos = len(d.b)
}

// advance skips n bytes, which must lie before end, and returns their start.
func (d *decoder) advance(n uint64, end int) (start int, ok bool) {
	if d.fault != "" || n > uint64(end-d.pos) {
		d.fail("too short")
		return 0, false
	}
	start = d.pos
	d.pos += int(n)
	return start, true
}

// readLength reads a u32 length prefix and checks that the data fits before end.
func (d *decoder) readLength(end int) (n int, ok bool) {
	start, ok := d.advance(4, end)
	if !ok {
		return 0, false
	}
	u := uint64(binary.BigEndian.Uint32(d.b[start:]))
	if u > uint64(end-d.pos) {
		d.fail("too short")
		return 0, false
	}
	return int(u), true
}

// countEntries returns the number of entries before end, so that the result is allocated once and with the
// actual size.
func (d *decoder) countEntries(end int, keyed bool) (n int) {
	for c := *d; c.pos < end && c.fault == ""; n++ {
		if keyed {
			c.skipKey(end)
		}
		c.skipValue(end)
	}
	return n
}

// skipKey skips a key and returns its start.
func (d *decoder) skipKey(end int) (start int) {
	lengthPos, ok := d.advance(1, end)
	if !ok {
		return d.pos
	}
	if start, ok = d.advance(uint64(d.b[lengthPos]), end); !ok {
		return d.pos
	}
	return start
}

// checkEntries validates the table (keyed) or array up to end.
func (d *decoder) checkEntries(end, depth int, keyed bool) {
	for d.hasEntries(end, depth) {
		if keyed {
			d.skipKey(end)
		}
		letter, start, ok := d.skipValue(end)
		if ok && (letter == 'F' || letter == 'A') {
			innerEnd := d.pos
			d.pos = start
			d.checkEntries(innerEnd, depth+1, letter == 'F')
		}
	}
}

// hasEntries reports whether the table or array has entries left. It fails if depth exceeds depthMax.
func (d *decoder) hasEntries(end, depth int) bool {
	if depth > depthMax {
		d.fail("nested too deep")
	}
	return d.pos < end && d.fault == ""
}

// decodeTable decodes the entries up to end; nil if there are none.
func (d *decoder) decodeTable(end, depth int) mq.Table {
	if !d.hasEntries(end, depth) {
		return nil
	}
	t := make(mq.Table, 0, d.countEntries(end, true))
	for d.pos < end && d.fault == "" {
		start := d.skipKey(end)
		key := d.s[start:d.pos]
		t = append(t, mq.Field{Key: key, Value: d.decodeValue(end, depth)})
	}
	return t
}

// decodeArray decodes the values up to end; nil if there are none.
func (d *decoder) decodeArray(end, depth int) []any {
	if !d.hasEntries(end, depth) {
		return nil
	}
	a := make([]any, 0, d.countEntries(end, false))
	for d.pos < end && d.fault == "" {
		a = append(a, d.decodeValue(end, depth))
	}
	return a
}

// fixedBytes returns the size of a value with the given type letter: -1 if it has a length prefix, and -2 if
// the type is unknown.
func fixedBytes(letter byte) int {
	switch letter {
	case 'V':
		return 0
	case 't', 'b', 'B':
		return 1
	case 's', 'u':
		return 2
	case 'I', 'i', 'f':
		return 4
	case 'D':
		return 5
	case 'l', 'L', 'd', 'T':
		return 8
	case 'S', 'x', 'F', 'A':
		return -1
	}
	return -2
}

// skipValue skips a value, including its type letter and any length prefix. start is the position of its
// data.
func (d *decoder) skipValue(end int) (letter byte, start int, ok bool) {
	letterPos, ok := d.advance(1, end)
	if !ok {
		return 0, 0, false
	}
	letter = d.b[letterPos]
	n := fixedBytes(letter)
	if n == -2 {
		d.fail("unknown field type")
		return 0, 0, false
	}
	if n == -1 {
		if n, ok = d.readLength(end); !ok {
			return 0, 0, false
		}
	}
	start, ok = d.advance(uint64(n), end)
	return letter, start, ok
}

// decodeValue decodes one value before end.
func (d *decoder) decodeValue(end, depth int) any {
	letter, start, ok := d.skipValue(end)
	if !ok {
		return nil
	}
	b := d.b[start:d.pos]
	switch letter {
	case 't':
		return b[0] != 0
	case 'b':
		return int8(b[0])
	case 'B':
		return b[0]
	case 's':
		return int16(binary.BigEndian.Uint16(b))
	case 'u':
		return binary.BigEndian.Uint16(b)
	case 'I':
		return int32(binary.BigEndian.Uint32(b))
	case 'i':
		return binary.BigEndian.Uint32(b)
	case 'l', 'L': // RabbitMQ reads both as signed
		return int64(binary.BigEndian.Uint64(b))
	case 'f':
		return math.Float32frombits(binary.BigEndian.Uint32(b))
	case 'd':
		return math.Float64frombits(binary.BigEndian.Uint64(b))
	case 'D':
		return mq.Decimal{Scale: b[0], Value: binary.BigEndian.Uint32(b[1:])}
	case 'T':
		return time.Unix(int64(binary.BigEndian.Uint64(b)), 0).UTC()
	case 'S':
		return d.s[start:d.pos]
	case 'x':
		return []byte(d.s[start:d.pos])
	case 'F', 'A':
		return d.decodeNested(letter, start, depth+1)
	}
	return nil // 'V'
}

// decodeNested decodes the table or array that lies between start and d.pos.
func (d *decoder) decodeNested(letter byte, start, depth int) any {
	end := d.pos
	d.pos = start
	if letter == 'A' {
		return d.decodeArray(end, depth)
	}
	return d.decodeTable(end, depth)
}
