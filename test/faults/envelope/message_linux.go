package envelope

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"time"

	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

const (
	// A message's ID is idPrefix and its number in hexadecimal, so it can be found and replaced in any encoding.
	idPrefix     = "message#"
	idTemplate   = idPrefix + "00000000"
	numberBytes  = 4
	numberDigits = 2 * numberBytes
	highPriority = 5
	// A message's key has the same form.
	keyHeader   = "key"
	keyPrefix   = "key#"
	keyTemplate = keyPrefix + "00000000"
	// So has its x-schedule-id.
	schedulePrefix = "job#"
)

// messageCodec builds and checks the messages of a load. All bodies are equal, except that each starts with
// its message number.
type messageCodec struct {
	load Load
	body []byte
}

func newMessageCodec(l Load) messageCodec {
	body := make([]byte, l.Size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body) // never fails
	for i := range body {
		body[i] |= 1 // the STOMP reader ends a MESSAGE at its first NUL
	}
	return messageCodec{l, body}
}

func (m messageCodec) priority(number int) uint8 {
	if m.load.UrgentEvery > 0 && number%m.load.UrgentEvery == 0 {
		return highPriority
	}
	return 0
}

func (m messageCodec) properties(priority uint8) basic.Properties {
	p := basic.Properties{Present: basic.HasDeliveryMode | basic.HasMessageID, DeliveryMode: 2, MessageID: idTemplate}
	if priority > 0 {
		p.Present, p.Priority = p.Present|basic.HasPriority, priority
	}
	if m.load.DelayedBy == delayedByQueue { // all messages of a connection are due at once
		dueMs := time.Now().UnixMilli() + int64(m.load.Delay)
		p.Present, p.Headers = p.Present|basic.HasHeaders, mq.Table{{Key: "x-opt-delivery-time", Value: dueMs}, {Key: "x-schedule-id", Value: schedulePrefix + "00000000"}}
	} else if m.load.Delay > 0 {
		p.Present, p.Headers = p.Present|basic.HasHeaders, mq.Table{{Key: format.DelayHeader, Value: int64(m.load.Delay)}}
	}
	if m.load.Keys > 0 {
		p.Present, p.Headers = p.Present|basic.HasHeaders, append(p.Headers, mq.Field{Key: keyHeader, Value: keyTemplate})
	}
	return p
}

// writeNumber writes the message number into the ID of an encoded message, and into its body at bodyOffset.
// It also writes the message's key.
func (m messageCodec) writeNumber(encoded []byte, bodyOffset, number int) {
	text := encodeNumber(number)
	copy(encoded[bytes.Index(encoded, []byte(idPrefix))+len(idPrefix):], text[:])
	if m.load.Size >= numberDigits {
		copy(encoded[bodyOffset:], text[:])
	}
	if m.load.DelayedBy == delayedByQueue {
		copy(encoded[bytes.Index(encoded, []byte(schedulePrefix))+len(schedulePrefix):], text[:])
	}
	if m.load.Keys > 0 {
		text = encodeNumber(number % m.load.Keys)
		copy(encoded[bytes.Index(encoded, []byte(keyPrefix))+len(keyPrefix):], text[:])
	}
}

func encodeNumber(number int) (text [numberDigits]byte) {
	var raw [numberBytes]byte
	binary.BigEndian.PutUint32(raw[:], uint32(number))
	hex.Encode(text[:], raw[:])
	return text
}

// parseNumber returns the number in encoded properties.
func (m messageCodec) parseNumber(encoded []byte) (int, error) {
	var raw [numberBytes]byte
	_, id, _ := bytes.Cut(encoded, []byte(idPrefix))
	n, _ := hex.Decode(raw[:], id[:min(len(id), numberDigits)])
	number := int(binary.BigEndian.Uint32(raw[:]))
	if n < numberBytes || number >= m.load.Messages {
		return 0, corruptionError(fmt.Sprintf("a delivery has no ID of a published message: %.200q", encoded))
	}
	return number, nil
}

// checkBody checks the part of a message's body that starts at an offset.
func (m messageCodec) checkBody(number, offset int, part []byte) error {
	intact := offset+len(part) <= len(m.body)
	if intact && offset == 0 && len(part) >= numberDigits {
		intact = [numberDigits]byte(part) == encodeNumber(number)
		offset, part = numberDigits, part[numberDigits:]
	}
	if !intact || !bytes.HasPrefix(m.body[offset:], part) {
		return corruptionError(fmt.Sprintf("the body of message %d differs from the published one", number))
	}
	return nil
}

func (m messageCodec) checkSize(number, size int) error {
	if size != len(m.body) {
		return corruptionError(fmt.Sprintf("message %d has %d bytes instead of %d", number, size, len(m.body)))
	}
	return nil
}

// corruptionError reports invalid data from a node. Unlike a connection error, it is a violation even after a
// node failure.
type corruptionError string

func (c corruptionError) Error() string { return string(c) }
