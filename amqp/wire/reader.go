package wire

import (
	"encoding/binary"
	"fmt"
	"io"
	"strconv"
	"strings"

	"warren/internal/readbuffer"
	"warren/mq"
)

// Reader reads frames from a byte stream. Its buffer starts small, doubles when a read fills it, and shrinks
// when the connection is idle. It grows with the bytes received, never with a declared size. Frames alias the
// buffer. A Reader is not safe for concurrent use.
type Reader struct {
	in       readbuffer.Buffer
	frameMax uint32
	err      error // a framing error, which every later Next returns
}

// NewReader returns a Reader of the frames in r, none larger than frameMax
// octets; 0 means FrameMaxDefault.
func NewReader(r io.Reader, frameMax uint32) *Reader {
	f := &Reader{in: readbuffer.New(r)}
	f.SetFrameMax(frameMax)
	return f
}

// SetFrameMax sets the maximum frame size, after connection.tune. 0 means FrameMaxDefault; less than FrameMin
// means FrameMin.
func (r *Reader) SetFrameMax(octets uint32) {
	if octets == 0 {
		octets = FrameMaxDefault
	}
	r.frameMax = max(octets, FrameMin)
}

// Buffered returns the number of bytes that were read but not yet returned as frames.
func (r *Reader) Buffered() int { return r.in.Len() }

// Size returns the size of the buffer.
func (r *Reader) Size() int { return r.in.Size() }

// Ready reports whether Next will return without reading, because a whole frame or an error is buffered.
func (r *Reader) Ready() bool {
	if r.err != nil {
		return true
	}
	n, err := r.frameBytes()
	return err != nil || n > 0 && n <= r.in.Len()
}

// Next returns the next frame, whose payload is valid until the next call. It returns io.EOF if the stream
// ends between frames, and an *mq.Error for an invalid frame. After an invalid type, the next call continues
// with the following frame. An invalid size or end marker is permanent, because the start of the next frame
// is unknown. Other errors come from the io.Reader, and Next may be called again after them.
func (r *Reader) Next() (Frame, error) {
	for r.err == nil {
		n, err := r.frameBytes()
		if err == nil && n > 0 && n <= r.in.Len() {
			return r.consumeFrame(n)
		}
		if err != nil {
			r.err = err
			break
		}
		if err := r.in.Fill(n); err != nil {
			return Frame{}, err
		}
	}
	return Frame{}, r.err
}

// frameBytes returns the size of the next frame, or 0 if its header is incomplete.
//
// The payload alone may be as large as frameMax. RabbitMQ lets clients exceed the limit by the 8 octets of
// framing, because many miscount them (rabbit_reader, FRAME_SIZE_FUDGE).
func (r *Reader) frameBytes() (int, error) {
	if r.in.Len() < frameHeaderBytes {
		return 0, nil
	}
	h := r.in.Bytes()
	n := binary.BigEndian.Uint32(h[3:])
	if n > r.frameMax {
		cause := fmt.Sprintf("{frame_too_large,%d,%d}", n, r.frameMax-FrameOverhead)
		return 0, frameError(h[0], nil, cause)
	}
	return int(n) + FrameOverhead, nil
}

// consumeFrame returns the next frame, of n bytes, and advances past it.
func (r *Reader) consumeFrame(n int) (Frame, error) {
	b := r.in.Bytes()[:n:n]
	f := Frame{
		Type:    b[0],
		Channel: binary.BigEndian.Uint16(b[1:]),
		Payload: b[frameHeaderBytes : n-1 : n-1],
	}
	if b[n-1] != FrameEnd {
		r.err = frameError(f.Type, f.Payload, fmt.Sprintf("{invalid_frame_end_marker,%d}", b[n-1]))
		return Frame{}, r.err
	}
	r.in.Discard(n)
	if err := checkType(f); err != nil {
		return Frame{}, err
	}
	return f, nil
}

// checkType rejects the same frames as rabbit_reader:handle_frame: unknown types and heartbeats with a
// payload with 501, and heartbeats on a channel with 505.
func checkType(f Frame) error {
	switch f.Type {
	case FrameMethod, FrameHeader, FrameBody:
		return nil
	case FrameHeartbeat:
		if len(f.Payload) > 0 {
			break
		}
		if f.Channel != 0 {
			return mq.Errorf(mq.UnexpectedFrame, "type %d, %s", f.Type, formatPayloadPrefix(f.Payload))
		}
		return nil
	}
	return frameError(f.Type, f.Payload, "unknown_frame")
}

// frameError formats a framing error as rabbit_reader:frame_error does.
func frameError(typ uint8, payload []byte, cause string) *mq.Error {
	return mq.Errorf(mq.FrameError, "type %d, %s: %s", typ, formatPayloadPrefix(payload), cause)
}

// formatPayloadPrefix formats the start of a payload as Erlang prints a binary: as text if all of it is printable.
func formatPayloadPrefix(payload []byte) string {
	label := "all"
	if len(payload) > 16 {
		label, payload = "first 16", payload[:16]
	}
	text := []byte(label + " octets = <<")
	if quoted := strconv.QuoteToASCII(string(payload)); len(payload) > 0 && !strings.Contains(quoted, `\`) {
		return string(append(text, quoted+">>"...))
	}
	for i, b := range payload {
		if i > 0 {
			text = append(text, ',')
		}
		text = strconv.AppendUint(text, uint64(b), 10)
	}
	return string(append(text, ">>"...))
}

// Shrink makes the buffer as small as its unread bytes allow. Earlier frames stay valid.
func (r *Reader) Shrink() { r.in.Shrink() }
