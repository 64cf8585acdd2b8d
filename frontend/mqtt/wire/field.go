package wire

import (
	"bytes"
	"encoding/binary"
	"unicode"
	"unicode/utf8"
)

// decoder reads the fields of a packet. After the first error it returns zero values.
type decoder struct {
	rest    []byte
	version Version
	err     *Error
}

func (d *decoder) fail(r Reason, format string, args ...any) {
	if d.err == nil {
		d.err, d.rest = Errorf(r, format, args...), nil
	}
}

func (d *decoder) take(n int) []byte {
	if n > len(d.rest) {
		d.fail(MalformedPacket, "a field is missing or longer than its packet")
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) readByte() byte {
	if b := d.take(1); len(b) == 1 {
		return b[0]
	}
	return 0
}

func (d *decoder) readUint16() uint16 {
	if b := d.take(2); len(b) == 2 {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

func (d *decoder) readVarInt() int {
	value, size := parseVarInt(d.rest)
	if size != varIntBytes(value) {
		d.fail(MalformedPacket, "a variable byte integer is incomplete or too long")
		return 0
	}
	d.rest = d.rest[size:]
	return value
}

func (d *decoder) readBinary() []byte { return d.take(int(d.readUint16())) }

// readString reads a UTF-8 string. field names it in an error.
func (d *decoder) readString(field string) []byte {
	b := d.readBinary()
	d.checkString(b, field)
	return b
}

func (d *decoder) checkString(b []byte, field string) {
	if !utf8.Valid(b) || bytes.IndexByte(b, 0) >= 0 {
		d.fail(MalformedPacket, "the %s must be UTF-8 without U+0000", field)
	}
}

// ValidString reports whether b may be sent as a string. Besides invalid UTF-8 and U+0000, it rejects the control
// characters and non-characters for which the specification lets a receiver close the connection. A server that
// forwarded them would let a publisher disconnect its subscribers.
func ValidString(b []byte) bool {
	for i := 0; i < len(b); {
		if b[i] >= ' ' && b[i] <= '~' {
			i++
			continue
		}
		r, size := utf8.DecodeRune(b[i:])
		if size == 1 || unicode.IsControl(r) || r >= 0xFDD0 && r <= 0xFDEF || r&0xFFFE == 0xFFFE {
			return false
		}
		i += size
	}
	return len(b) <= StringBytesMax
}

func hasWildcard(topic []byte) bool {
	return bytes.IndexByte(topic, '+') >= 0 || bytes.IndexByte(topic, '#') >= 0
}

// parseVarInt decodes a variable byte integer. size is 0 if b ends too early, and negative if the encoding has more
// than four bytes. Only 5.0 requires the shortest encoding.
func parseVarInt(b []byte) (value, size int) {
	for i, digit := range b {
		value |= int(digit&0x7F) << (7 * i)
		switch {
		case digit >= 0x80 && i == 3:
			return 0, -1
		case digit < 0x80:
			return value, i + 1
		}
	}
	return 0, 0
}

func appendVarInt(b []byte, n int) []byte { return binary.AppendUvarint(b, uint64(n)) }

func varIntBytes(n int) int {
	size := 1
	for ; n >= 0x80; n >>= 7 {
		size++
	}
	return size
}

// appendField appends a string or binary field.
func appendField[S ~string | ~[]byte](b []byte, s S) []byte {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...)
}

func appendProperties(b []byte, v Version, p Properties) []byte {
	if v != V5 {
		return b
	}
	return append(appendVarInt(b, len(p)), p...)
}

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}
