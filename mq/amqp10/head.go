package amqp10

import (
	"encoding/binary"
	"strconv"

	"warren/mq"
	"warren/mq/amqp10/codec"
	"warren/mq/fieldtable"
)

// Head is everything of a message but its body. It is stored in the place of an mq.Content's properties:
//
//	00 01 | u8 format | u8 bits | u8 priority | with bitTTL: u32 ttl
//	four times uvarint length | bytes: annotations, properties, application properties, footer
//	the rest: dataPrefixes
//
// The first two bytes are property flags that AMQP 0-9-1 does not allow, so no client of that protocol can
// publish a Head. The content's body is the one that an AMQP 0-9-1 consumer receives: the concatenated
// payloads of the data sections, or else the encoded body sections with the footer.
type Head struct {
	Durable, HasPriority bool
	Priority             uint8
	TTLMs                int64 // -1 if absent

	hasDurable     bool
	isDeadLetter   bool
	hasEncodedBody bool   // the body has sections other than data
	annotations    []byte // alternating keys and values
	// These three are whole sections, as the publisher encoded them.
	properties, applicationProperties, footer []byte
	dataPrefixes                              []byte // each data section without its payload
}

// marker begins each stored Head. Its last byte is the format.
const marker = "\x00\x01\x01"

const (
	bitDurable = 1 << iota
	bitHasDurable
	bitHasPriority
	bitTTL
	bitEncodedBody
	bitDeadLetter
)

// fixedBytesMax bounds the bytes of a stored Head that are not in one of its slices.
const fixedBytesMax = len(marker) + 2 + 4 + 4*binary.MaxVarintLen32

// IsHead reports whether the properties of an mq.Content are a Head.
func IsHead(properties []byte) bool {
	return len(properties) >= len(marker) && string(properties[:len(marker)]) == marker
}

// ReadHead returns the Head of a stored message. It aliases c. The parts of a malformed Head read as absent.
func ReadHead(c mq.Content) (h Head) {
	h.TTLMs = -1
	b := c.Properties()
	if len(b) < len(marker)+2 {
		return h
	}
	bits := b[len(marker)]
	h.Priority, b = b[len(marker)+1], b[len(marker)+2:]
	h.Durable, h.hasDurable, h.HasPriority = bits&bitDurable != 0, bits&bitHasDurable != 0, bits&bitHasPriority != 0
	h.hasEncodedBody, h.isDeadLetter = bits&bitEncodedBody != 0, bits&bitDeadLetter != 0
	if bits&bitTTL != 0 && len(b) >= 4 {
		h.TTLMs, b = int64(binary.BigEndian.Uint32(b)), b[4:]
	}
	h.annotations, b = splitPart(b)
	h.properties, b = splitPart(b)
	h.applicationProperties, b = splitPart(b)
	h.footer, h.dataPrefixes = splitPart(b)
	return h
}

func splitPart(b []byte) (part, rest []byte) {
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return nil, nil
	}
	end := n + int(size)
	return b[n:end:end], b[end:]
}

// encodedBytes returns an upper bound of the stored size.
func (h *Head) encodedBytes() int {
	return fixedBytesMax + len(h.annotations) + len(h.properties) + len(h.applicationProperties) + len(h.footer) + len(h.dataPrefixes)
}

// append appends the stored encoding.
func (h *Head) append(dst []byte) []byte {
	bits := bitIf(h.Durable, bitDurable) | bitIf(h.hasDurable, bitHasDurable) | bitIf(h.HasPriority, bitHasPriority) |
		bitIf(h.TTLMs >= 0, bitTTL) | bitIf(h.hasEncodedBody, bitEncodedBody) | bitIf(h.isDeadLetter, bitDeadLetter)
	dst = append(append(dst, marker...), bits, h.Priority)
	if h.TTLMs >= 0 {
		dst = binary.BigEndian.AppendUint32(dst, uint32(h.TTLMs))
	}
	for _, part := range [...][]byte{h.annotations, h.properties, h.applicationProperties, h.footer} {
		dst = append(binary.AppendUvarint(dst, uint64(len(part))), part...)
	}
	return append(dst, h.dataPrefixes...)
}

func bitIf(isSet bool, bit byte) byte {
	if isSet {
		return bit
	}
	return 0
}

// finishProperties makes everything after start the properties of c, which was created without any.
func finishProperties(c mq.Content, start int) mq.Content {
	binary.BigEndian.PutUint32(c[start-4:], uint32(len(c)-start))
	return c
}

// content returns a new message with this head and a copy of body.
func (h *Head) content(exchange, key string, body []byte) mq.Content {
	c := mq.NewContent(exchange, key, nil, h.encodedBytes()+len(body))
	return append(finishProperties(h.append(c), len(c)), body...)
}

// Property returns a field of the properties section, such as FieldTo.
func (h *Head) Property(field int) codec.Value {
	for v := range codec.ValueOf(h.properties).Items() {
		if field == 0 {
			return v
		}
		field--
	}
	return codec.Value{}
}

// ApplicationProperties returns the map of the application properties, or the zero Value.
func (h *Head) ApplicationProperties() codec.Value { return codec.ValueOf(h.applicationProperties) }

// UserID returns the user-id property. It is nil if the property is absent, and non-nil if it is empty.
func (h *Head) UserID() []byte {
	if v := h.Property(FieldUserID); !v.IsNull() {
		return v.Data
	}
	return nil
}

// AppendCC appends the routing keys of the annotation x-cc. They alias the message.
func (h *Head) AppendCC(keys [][]byte) [][]byte {
	for key := range lookup(h.annotations, annotationCC).Items() {
		if !key.IsText() {
			break
		}
		keys = append(keys, key.Data)
	}
	return keys
}

// Lookup returns the annotation, or else the application property, that an AMQP 0-9-1 consumer receives as the
// header of the same name. It returns the zero Value if there is none.
func (h *Head) Lookup(name string) codec.Value {
	if v := lookup(h.annotations, name); v.Code != 0 && IsAnnotation(name) {
		return v
	}
	return h.ApplicationProperties().Lookup(name)
}

// GroupKey returns the text of Lookup(name), as fieldtable.Text defines it. If that is empty, it returns the
// group-id. The result may be a slice of *scratch.
func (h *Head) GroupKey(name string, scratch *[]byte) []byte {
	if key := h.HeaderText(name, scratch); len(key) > 0 {
		return key
	}
	return valueText(h.Property(FieldGroupID), scratch)
}

// HeaderText is like GroupKey, without regard to the group-id.
func (h *Head) HeaderText(name string, scratch *[]byte) []byte {
	return valueText(h.Lookup(name), scratch)
}

func valueText(v codec.Value, scratch *[]byte) []byte {
	if v.IsNull() || v.IsText() || v.Kind() == codec.Binary {
		return v.Data
	}
	if n, ok := v.Integer(); ok {
		*scratch = strconv.AppendInt((*scratch)[:0], n, 10)
		return *scratch
	}
	c := newConverter(len(v.Data))
	c.headers.add("", v)
	return fieldtable.Text(fieldtable.Append(nil, c.headers.table), "", scratch)
}
