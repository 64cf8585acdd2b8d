package wire

import (
	"encoding/binary"

	"warren/mq/basic"
)

// Frame types (AMQP 0-9-1 §4.2.3) and the octet that ends every frame.
const (
	FrameMethod    = 1
	FrameHeader    = 2
	FrameBody      = 3
	FrameHeartbeat = 8
	FrameEnd       = 0xCE
)

// Frame sizes in octets; a frame-max counts whole frames.
const (
	frameHeaderBytes = 7 // type, channel, payload size
	// FrameOverhead is the size of a frame's header and end marker.
	FrameOverhead = frameHeaderBytes + 1
	// FrameMin is the smallest permitted frame-max (§4.2.3).
	FrameMin = 4096
	// FrameMaxDefault is the frame-max that RabbitMQ proposes.
	FrameMaxDefault = 131072
)

// ProtocolHeader is sent by a client before its first frame (§4.2.2).
const ProtocolHeader = "AMQP\x00\x00\x09\x01"

// Frame is a decoded frame.
type Frame struct {
	Type    uint8
	Channel uint16
	Payload []byte // valid until the next call of Reader.Next
}

// beginFrame appends a frame header whose size endFrame fills in.
func beginFrame(dst []byte, typ uint8, channel uint16) []byte {
	return append(dst, typ, byte(channel>>8), byte(channel), 0, 0, 0, 0)
}

// endFrame completes the frame that begins at start.
func endFrame(dst []byte, start int) []byte {
	binary.BigEndian.PutUint32(dst[start+3:], uint32(len(dst)-start-frameHeaderBytes))
	return append(dst, FrameEnd)
}

// AppendFrame appends f without validating it.
func AppendFrame(dst []byte, f Frame) []byte {
	start := len(dst)
	return endFrame(append(beginFrame(dst, f.Type, f.Channel), f.Payload...), start)
}

// AppendMethod appends a method frame. Methods are not split over frames, so
// one with a large table may exceed a small frame-max.
func AppendMethod(dst []byte, channel uint16, m Method) []byte {
	start := len(dst)
	class, method := m.ID()
	return endFrame(m.append(beginMethod(dst, channel, class, method)), start)
}

func beginMethod(dst []byte, channel, class, method uint16) []byte {
	dst = beginFrame(dst, FrameMethod, channel)
	return append(dst, byte(class>>8), byte(class), byte(method>>8), byte(method))
}

// AppendHeader appends a content header frame. properties holds the property flags and list, as ParseHeader
// returns them, or nil for none. A header is never split across frames.
func AppendHeader(dst []byte, channel uint16, class uint16, bodyBytes uint64, properties []byte) []byte {
	start := len(dst)
	dst = beginFrame(dst, FrameHeader, channel)
	dst = append(dst, byte(class>>8), byte(class), 0, 0) // weight is always 0
	dst = appendLonglong(dst, bodyBytes)
	if len(properties) == 0 {
		dst = append(dst, 0, 0)
	}
	return endFrame(append(dst, properties...), start)
}

// AppendBody appends a body as body frames that fit frameMax (0 means no
// limit). An empty body has no frames.
func AppendBody(dst []byte, channel uint16, body []byte, frameMax uint32) []byte {
	payloadMax := len(body)
	if frameMax != 0 {
		payloadMax = max(int(frameMax), FrameMin) - FrameOverhead
	}
	for len(body) > 0 {
		n := min(payloadMax, len(body))
		dst = AppendFrame(dst, Frame{FrameBody, channel, body[:n]})
		body = body[n:]
	}
	return dst
}

// AppendHeartbeat appends a heartbeat frame.
func AppendHeartbeat(dst []byte) []byte {
	return append(dst, FrameHeartbeat, 0, 0, 0, 0, 0, 0, FrameEnd)
}

// ParseHeader decodes a content header. properties holds the property flags and list in the form that
// AppendHeader takes. They are fully validated, including the headers table, and alias payload.
func ParseHeader(payload []byte) (class uint16, bodyBytes uint64, properties []byte, err error) {
	d := decoder{b: payload}
	class = d.short()
	d.skip(2) // weight: "must be zero" (§4.2.6.1), but RabbitMQ ignores it
	bodyBytes = d.longlong()
	properties, d.b = d.b, nil
	if err := d.finish("content header"); err != nil {
		return 0, 0, nil, err
	}
	if err := basic.Check(properties); err != nil {
		return 0, 0, nil, err
	}
	return class, bodyBytes, properties, nil
}

// PeekBodyBytes returns the body size that a content header declares, or 0 if the header is too short. It
// checks nothing else.
func PeekBodyBytes(payload []byte) uint64 {
	if len(payload) < 12 {
		return 0
	}
	return binary.BigEndian.Uint64(payload[4:])
}
