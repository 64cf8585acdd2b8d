package amqp10

import (
	"io"

	"warren/mq"
	"warren/mq/amqp10/codec"
)

// prefixBytesMax bounds the descriptors, the format code and the size at the start of a section.
const prefixBytesMax = 1 << 10

// Splitter converts a message that arrives in pieces to its stored encoding. It keeps only the head in memory, and
// checks the message as Message.Parse does.
type Splitter struct {
	// Body receives the stored body.
	Body io.Writer

	outline      []byte // the sections so far, with an empty section in the place of the body
	dataPrefixes []byte

	prefix         []byte // the incomplete start of the next section
	section        uint64 // the current section
	remainingBytes uint64 // of the current section
	hasEncodedBody bool
}

// Write adds the next piece of the message. After an error, the Splitter must not be used.
func (s *Splitter) Write(piece []byte) (written int, err error) {
	for written < len(piece) && err == nil {
		if s.remainingBytes == 0 {
			err = s.extendPrefix(piece[written])
			written++
			continue
		}
		n := int(min(s.remainingBytes, uint64(len(piece)-written)))
		err = s.store(piece[written:][:n])
		s.remainingBytes -= uint64(n)
		written += n
	}
	return written, err
}

// extendPrefix adds a byte to the start of a section, and begins the section once its size is known.
func (s *Splitter) extendPrefix(b byte) error {
	s.prefix = append(s.prefix, b)
	v, size, complete := codec.ParsePrefix(s.prefix)
	if !complete && len(s.prefix) < prefixBytesMax {
		return nil
	}
	section, valid := sectionOf(v)
	if !complete || !valid {
		return mq.Errorf(mq.SyntaxError, "the message is malformed: it has a value that is not a section")
	}
	continuesBody := section == s.section && section != sectionValue
	if isBody(section) && !continuesBody {
		s.outline = append(codec.AppendDescriptor(s.outline, section), codec.Binary, 0)
	}
	prefix := s.prefix
	s.prefix, s.section, s.remainingBytes = prefix[:0], section, size
	switch section {
	case sectionData:
		s.dataPrefixes = append(s.dataPrefixes, prefix...)
		return s.checkSize()
	case sectionSequence, sectionValue:
		s.hasEncodedBody = true
	}
	return s.store(prefix)
}

// store adds bytes of the current section to the head, to the body or, for the footer of an encoded body, to both.
func (s *Splitter) store(b []byte) error {
	if !isBody(s.section) {
		s.outline = append(s.outline, b...)
	}
	if isBody(s.section) || s.hasEncodedBody {
		if _, err := s.Body.Write(b); err != nil {
			return err
		}
	}
	return s.checkSize()
}

func (s *Splitter) checkSize() error {
	if size := len(s.outline) + len(s.dataPrefixes); size > HeadBytesMax {
		return errHeadTooLarge(size)
	}
	return nil
}

// Finish checks the complete message, and returns its head followed by body. The exchange and the routing key are
// those that the annotations name, or else empty.
func (s *Splitter) Finish(body []byte) (mq.Content, error) {
	if s.remainingBytes > 0 || len(s.prefix) > 0 {
		return nil, mq.Errorf(mq.SyntaxError, "the message is malformed: its last section is incomplete")
	}
	var m Message
	if err := m.Parse(s.outline); err != nil {
		return nil, err
	}
	m.dataPrefixes = s.dataPrefixes
	exchange, key := m.streamAddress("")
	return m.content(exchange, key, body), nil
}

// Acquisition returns the header's fields first-acquirer and delivery-count, which are not stored.
func (s *Splitter) Acquisition() (firstAcquirer bool, deliveryCount uint32) {
	var f [headerFieldCount]codec.Value
	if section, header, _, _ := splitSection(s.outline); section == sectionHeader {
		header.ReadFields(f[:])
	}
	return f[fieldFirstAcquirer].IsTrue(), uint32(f[fieldDeliveryCount].Uint64())
}

// IsValid reports whether the pieces form a message that a Splitter accepts. A message of a stream may not, because
// the stream protocol does not inspect messages.
func IsValid(pieces ...[]byte) bool {
	s := Splitter{Body: io.Discard}
	for _, piece := range pieces {
		if _, err := s.Write(piece); err != nil {
			return false
		}
	}
	_, err := s.Finish(nil)
	return err == nil
}

// readsAsBodySections is hasOnlyBodySections for a body that may not be in memory.
func readsAsBodySections(body io.Reader) bool {
	s := Splitter{Body: io.Discard}
	if _, err := io.Copy(&s, body); err != nil {
		return false
	}
	_, err := s.Finish(nil)
	return err == nil && hasOnlyBodySections(s.outline)
}
