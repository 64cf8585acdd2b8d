package wire

import (
	"encoding/binary"
	"unicode/utf8"

	"warren/mq"
	"warren/mq/fieldtable"
)

// malformedUTF8 is the only decoding error that is a FRAME_ERROR. The text is RabbitMQ's
// (rabbit_binary_parser:assert_utf8).
const malformedUTF8 = "Malformed UTF-8 in shortstr"

// decoder reads a method's arguments from a slice. The first error is recorded in errText, and all later
// reads return zero values.
type decoder struct {
	b       []byte
	errText string
}

// fail records the first error and discards the remaining input.
func (d *decoder) fail(reason string) {
	if d.errText == "" {
		d.errText = reason
	}
	d.b = nil
}

// take returns the next n bytes without copying them, or nil if there are fewer.
func (d *decoder) take(n int) []byte {
	if n > len(d.b) {
		d.fail("too short")
		return nil
	}
	b := d.b[:n:n]
	d.b = d.b[n:]
	return b
}

func (d *decoder) octet() uint8 {
	if b := d.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (d *decoder) short() uint16 {
	if b := d.take(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

func (d *decoder) long() uint32 {
	if b := d.take(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (d *decoder) longlong() uint64 {
	if b := d.take(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// bits reads one octet of flags, starting at the lowest bit. No method has more than eight consecutive flags.
func (d *decoder) bits(flags ...*bool) {
	b := d.octet()
	for i, f := range flags {
		*f = b&(1<<i) != 0
	}
}

// shortBytes reads a short string without copying it.
func (d *decoder) shortBytes() []byte { return d.take(int(d.octet())) }

// shortstr reads a short string that must be UTF-8. RabbitMQ requires that in every method without content.
// The names in basic.publish and the properties may be arbitrary bytes.
func (d *decoder) shortstr() string {
	b := d.shortBytes()
	if !utf8.Valid(b) {
		d.fail(malformedUTF8)
		return ""
	}
	return string(b)
}

// longBytes reads a long string without copying it. The length is compared as 64 bits, so that it cannot
// overflow a 32-bit int.
func (d *decoder) longBytes() []byte {
	n := d.long()
	if uint64(n) > uint64(len(d.b)) {
		d.fail("too short")
		return nil
	}
	return d.take(int(n))
}

func (d *decoder) longstr() string { return string(d.longBytes()) }

func (d *decoder) table() mq.Table {
	t, fault := fieldtable.Decode(d.longBytes())
	if fault != "" {
		d.fail(fault)
	}
	return t
}

// skip discards n bytes of a reserved field.
func (d *decoder) skip(n int) { d.take(n) }

// finish returns the decoding error, if any. As in RabbitMQ, trailing bytes are an error.
func (d *decoder) finish(name string) error {
	if len(d.b) > 0 {
		d.fail("trailing octets")
	}
	switch d.errText {
	case "":
		return nil
	case malformedUTF8:
		return mq.Errorf(mq.FrameError, "%s", d.errText)
	}
	return mq.Errorf(mq.SyntaxError, "cannot decode '%s': %s", name, d.errText)
}
