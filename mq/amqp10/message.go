package amqp10

import (
	"bytes"
	"iter"
	"slices"
	"strconv"

	"warren/mq"
	"warren/mq/amqp10/codec"
)

// HeadBytesMax bounds what a published message may have besides its body.
const HeadBytesMax = 1 << 20

// Message is an encoded message, split into its sections. It aliases the encoding.
type Message struct {
	Head
	body        []byte // the body sections and the footer
	bodyBytes   int    // the size of the stored body
	prefixBytes int    // the size of the stored Head.dataPrefixes
}

// Parse checks and splits the payload of a transfer, without allocating. The body may be absent, and the values
// in it are not checked. An error is an *mq.Error: SyntaxError for a malformed message, PreconditionFailed for
// an invalid field, or ContentTooLarge.
func (m *Message) Parse(payload []byte) error {
	if err := checkSections(payload); err != nil {
		return err
	}
	m.split(payload)
	m.hasDurable = m.Durable // from a queue, RabbitMQ delivers no delivery-mode 1
	if size := len(payload) - m.bodyBytes; size > HeadBytesMax {
		return errHeadTooLarge(size)
	}
	if v := m.Property(FieldUserID); !v.IsNull() && !v.IsText() && v.Kind() != codec.Binary {
		return mq.Errorf(mq.PreconditionFailed, "the property user-id must be binary")
	}
	if cc := lookup(m.annotations, annotationCC); !cc.IsNull() && !isTextList(cc) {
		return mq.Errorf(mq.PreconditionFailed, "the message annotation x-cc must be a list of strings")
	}
	return nil
}

func errHeadTooLarge(size int) error {
	return mq.Errorf(mq.ContentTooLarge, "the message has %d bytes outside its body, but at most %d are allowed", size, HeadBytesMax)
}

// checkSections checks the order and the types of the sections, and all values outside the body.
func checkSections(b []byte) error {
	for previous, size := uint64(0), len(b); len(b) > 0; {
		section, v, rest, ok := splitSection(b)
		if !ok {
			return mq.Errorf(mq.SyntaxError, "the message is malformed: byte %d does not begin a valid section", size-len(b))
		}
		name, mayRepeat := sectionNames[section-sectionHeader], section == sectionData || section == sectionSequence
		if section < previous || section == previous && !mayRepeat || isBody(previous) && isBody(section) && section != previous {
			return mq.Errorf(mq.SyntaxError, "the section %s may not follow %s", name, sectionNames[previous-sectionHeader])
		}
		want := byte(codec.Map)
		if section == sectionHeader || section == sectionProperties {
			want = codec.List
		}
		switch {
		case isBody(section), v.IsNull():
		case v.Kind() != want:
			return mq.Errorf(mq.SyntaxError, "the section %s has a value of another type", name)
		case len(v.Data) > HeadBytesMax:
			return errHeadTooLarge(len(v.Data))
		default:
			if err := codec.Validate(v); err != nil {
				return mq.Errorf(mq.SyntaxError, "the section %s is invalid: %v", name, err)
			}
		}
		previous, b = section, rest
	}
	return nil
}

func isBody(section uint64) bool { return section >= sectionData && section <= sectionValue }

func isTextList(v codec.Value) bool {
	for item := range v.Items() {
		if !item.IsText() {
			return false
		}
	}
	return v.Kind() == codec.List || v.Kind() == codec.Array
}

// split splits a message that may not have been checked. It returns false unless b is a sequence of sections
// in which only the body and the footer follow the body.
func (m *Message) split(b []byte) bool {
	*m = Message{Head: Head{TTLMs: -1}}
	var header codec.Value
	for len(b) > 0 {
		section, v, rest, ok := splitSection(b)
		if !ok || section < sectionData && m.body != nil {
			return false
		}
		if section >= sectionData && m.body == nil {
			m.body = b
		}
		switch encoded := b[:len(b)-len(rest)]; section {
		case sectionHeader:
			header = v
		case sectionAnnotations:
			m.annotations = entriesOf(v)
		case sectionProperties:
			m.properties = encoded
		case sectionApplication:
			m.applicationProperties = encoded
		case sectionData:
			m.bodyBytes += len(v.Data)
			m.prefixBytes += len(encoded) - len(v.Data)
		case sectionSequence, sectionValue:
			m.hasEncodedBody = true
		case sectionFooter:
			m.footer = encoded
		}
		b = rest
	}
	if m.hasEncodedBody {
		m.bodyBytes, m.prefixBytes, m.footer = len(m.body), 0, nil
	}
	m.readLegacyHeader()
	m.readHeader(header)
	return true
}

// readLegacyHeader reads the annotations that RabbitMQ before 3.13 wrote instead of a header, and that shovels
// forward. The header section takes precedence over them.
func (m *Message) readLegacyHeader() {
	if !bytes.Contains(m.annotations, []byte("x-basic-")) {
		return
	}
	if v := lookup(m.annotations, "x-basic-delivery-mode"); v.Kind() == codec.Ubyte && (v.Data[0] == 1 || v.Data[0] == 2) {
		m.hasDurable, m.Durable = true, v.Data[0] == 2
	}
	if v := lookup(m.annotations, "x-basic-priority"); v.Kind() == codec.Ubyte {
		m.HasPriority, m.Priority = true, v.Data[0]
	}
	if v := lookup(m.annotations, "x-basic-expiration"); v.IsText() {
		if ms, err := strconv.ParseUint(string(v.Data), 10, 32); err == nil {
			m.TTLMs = int64(ms)
		}
	}
}

func (m *Message) readHeader(header codec.Value) {
	var f [fieldTTL + 1]codec.Value
	header.ReadFields(f[:])
	if v := f[fieldDurable]; v.Kind() == codec.Boolean {
		m.hasDurable, m.Durable = true, v.IsTrue()
	}
	if v := f[fieldPriority]; v.Kind() == codec.Ubyte {
		m.HasPriority, m.Priority = true, v.Data[0]
	}
	if v := f[fieldTTL]; v.Kind() == codec.Uint {
		m.TTLMs = int64(v.Uint64())
	}
}

// Value returns the body if it is an amqp-value section, and otherwise the zero Value. It is not validated.
func (m *Message) Value() codec.Value {
	if section, v, _, ok := splitSection(m.body); ok && section == sectionValue {
		return v.WithoutDescriptor()
	}
	return codec.Value{}
}

// BodyBytes returns the size of the stored body.
func (m *Message) BodyBytes() int { return m.bodyBytes }

// ContentBytes returns the capacity that ContentIn needs.
func (m *Message) ContentBytes(exchange, key string) int {
	return mq.HeadBytes(exchange, key, nil) + m.encodedBytes() + m.prefixBytes + m.bodyBytes
}

// ContentIn copies the message to buf in its stored encoding. It allocates if buf is too small. Both names
// must be short strings.
func (m *Message) ContentIn(buf []byte, exchange, key string) mq.Content {
	if size := m.ContentBytes(exchange, key); cap(buf) < size {
		buf = mq.Uncleared(size)
	}
	c := mq.ContentIn(buf, exchange, key, nil)
	start := len(c)
	c = m.append(c)
	for prefix := range m.dataSections() {
		c = append(c, prefix...)
	}
	return m.appendBody(finishProperties(c, start))
}

// dataSections yields the prefix and the payload of each data section, unless the body has other sections.
func (m *Message) dataSections() iter.Seq2[[]byte, []byte] {
	return func(yield func(prefix, payload []byte) bool) {
		for b := m.body; len(b) > 0 && !m.hasEncodedBody; {
			section, v, rest, _ := splitSection(b)
			if section == sectionData && !yield(b[:len(b)-len(rest)-len(v.Data)], v.Data) {
				return
			}
			b = rest
		}
	}
}

// appendBody appends the stored body.
func (m *Message) appendBody(dst []byte) []byte {
	if m.hasEncodedBody {
		return appendInPieces(dst, m.body)
	}
	for _, payload := range m.dataSections() {
		dst = appendInPieces(dst, payload)
	}
	return dst
}

// appendInPieces appends b in pieces, between which the goroutine can be preempted; see mq.Joined.
func appendInPieces(dst, b []byte) []byte {
	for piece := range slices.Chunk(b, 64<<10) {
		dst = append(dst, piece...)
	}
	return dst
}

// FromStream returns a message that a client of the stream protocol has published, in its stored encoding. It
// reuses buf if that is large enough. The address and malformed messages are treated as in ToContent.
func FromStream(buf, message []byte, stream string) mq.Content {
	var m Message
	if !m.split(message) {
		return opaqueContentIn(buf, message, stream)
	}
	exchange, key := m.streamAddress(stream)
	return m.ContentIn(buf, exchange, key)
}

// opaqueContentIn returns an AMQP 0-9-1 message without properties.
func opaqueContentIn(buf, body []byte, stream string) mq.Content {
	const noProperties = "\x00\x00"
	buf = slices.Grow(buf[:0], mq.HeadBytes("", stream, []byte(noProperties))+len(body))
	return append(mq.ContentIn(buf, "", stream, []byte(noProperties)), body...)
}

// streamAddress returns the exchange and the routing key of a stream's message.
func (m *Message) streamAddress(stream string) (exchange, key string) {
	if v := lookup(m.annotations, annotationExchange); isShortText(v) {
		exchange = string(v.Data)
	}
	if v := lookup(m.annotations, annotationRoutingKey); isShortText(v) {
		return exchange, string(v.Data)
	}
	return exchange, stream
}
