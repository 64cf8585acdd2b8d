package amqp10

import (
	"io"

	"warren/mq"
	"warren/mq/amqp10/codec"
)

// Payload is the encoding with which a link publishes a stored message to another broker. It reads the body only as
// it is read itself, so the body can be on disk.
type Payload struct {
	// The parts are read in this order. Each of dataPrefixes in turn refills next and body.N.
	next         []byte
	body         io.LimitedReader
	dataPrefixes []byte
	footer       []byte

	unreadBytes int
}

// NewPayload returns the payload of a message of any protocol. It uses body instead of c's own.
func NewPayload(c mq.Content, body *io.SectionReader, overrides Overrides) *Payload {
	h := headOf(c, body)
	overrides.apply(&h)
	p := &Payload{next: h.appendForPublish(nil), body: io.LimitedReader{R: body}, dataPrefixes: h.dataPrefixes, footer: h.footer}
	if h.hasEncodedBody {
		p.body.N = body.Size()
	}
	p.unreadBytes = len(p.next) + len(p.dataPrefixes) + int(body.Size()) + len(p.footer)
	return p
}

// headOf returns the Head of a message of any protocol. Its annotations name the message's address, if it has one.
func headOf(c mq.Content, body *io.SectionReader) Head {
	if !IsHead(c.Properties()) {
		return convertedHeadOf(c, body)
	}
	h := ReadHead(c)
	if len(c.Exchange())+len(c.RoutingKey()) > 0 {
		address := AppendAnnotation(nil, annotationRoutingKey, string(c.RoutingKey()))
		address = AppendAnnotation(address, annotationExchange, string(c.Exchange()))
		h.annotations = appendMerged(nil, h.annotations, address)
	}
	return h
}

func convertedHeadOf(c mq.Content, body *io.SectionReader) Head {
	var m Message
	m.split(AppendMessage(nil, c.Head()))
	if lookup(m.annotations, annotationType).EqualsText(encodedType) {
		m.hasEncodedBody = readsAsBodySections(io.NewSectionReader(body, 0, body.Size()))
	}
	if !m.hasEncodedBody {
		m.dataPrefixes = appendDataPrefix(nil, int(body.Size()))
	}
	return m.Head
}

// appendForPublish appends the sections that precede the body. The header says nothing about earlier deliveries.
func (h *Head) appendForPublish(dst []byte) []byte {
	dst, start := h.beginHeader(dst)
	dst = codec.Finish(dst, start, fieldTTL+1)
	dst = appendMapSection(dst, sectionAnnotations, h.annotations)
	return append(append(dst, h.properties...), h.applicationProperties...)
}

// appendMapSection appends a section with the given alternating keys and values, unless there are none.
func appendMapSection(dst []byte, section uint64, pairs []byte) []byte {
	if len(pairs) == 0 {
		return dst
	}
	count := 0
	for range entries(pairs) {
		count += 2
	}
	dst, start := codec.Begin(codec.AppendDescriptor(dst, section), codec.Map)
	return codec.Finish(append(dst, pairs...), start, count)
}

// Len returns the number of unread bytes.
func (p *Payload) Len() int { return p.unreadBytes }

// Read implements io.Reader.
func (p *Payload) Read(b []byte) (n int, err error) {
	if len(p.next) == 0 && p.body.N == 0 {
		p.beginSection()
	}
	if len(p.next) > 0 {
		n = copy(b, p.next)
		p.next = p.next[n:]
	} else {
		n, err = p.body.Read(b)
	}
	p.unreadBytes -= n
	return n, err
}

// beginSection advances to the next data section, or else to the footer.
func (p *Payload) beginSection() {
	if len(p.dataPrefixes) == 0 {
		p.next, p.footer = p.footer, nil
		return
	}
	prefix, size, rest := splitDataPrefix(p.dataPrefixes)
	p.next, p.body.N, p.dataPrefixes = prefix, int64(size), rest
}
