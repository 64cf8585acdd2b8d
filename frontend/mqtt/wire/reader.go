package wire

import (
	"cmp"
	"io"

	"warren/internal/readbuffer"
)

// idleBufferBytes is the size of the smallest read buffer. Most clients are idle, and most packets are small.
const idleBufferBytes = 256

// Reader decodes the packets of a stream. Its buffer grows with the bytes that have arrived, never with a declared
// size. It is not safe for concurrent use.
type Reader struct {
	// Version is zero for a server, whose Reader then accepts only a CONNECT and adopts its version, even if the
	// rest of that packet is invalid. A client sets it.
	Version Version
	// PacketBytesMax is the size of the largest packet that the Reader accepts.
	PacketBytesMax int

	buffer  readbuffer.Buffer
	packets frequentPackets
}

// NewReader returns a Reader for packets of up to packetBytesMax bytes.
func NewReader(r io.Reader, packetBytesMax int) *Reader {
	return &Reader{PacketBytesMax: packetBytesMax, buffer: readbuffer.NewSize(r, idleBufferBytes)}
}

// Peek returns the header of the next packet without waiting for its body. It invalidates the previous packet.
// Errors are as for Next.
func (r *Reader) Peek() (Header, error) {
	r.packets = frequentPackets{} // they must not keep a replaced buffer alive
	for {
		h, err := parseHeader(r.buffer.Bytes(), r.Version)
		switch {
		case err != nil:
			return h, err
		case h.Size > r.PacketBytesMax:
			return h, Errorf(PacketTooLarge, "a %v has %d bytes, but the limit is %d", h.Type, h.Size, r.PacketBytesMax)
		case h.Size > 0:
			return h, nil
		}
		if err := r.buffer.Fill(0); err != nil {
			return h, err
		}
	}
}

// Next returns the next packet. Its byte slices, and all of a *Publish or an *Ack, are valid until the next call of
// Next or Peek. An error is an *Error or comes from the stream; it is io.EOF only between packets.
func (r *Reader) Next() (Packet, error) {
	h, err := r.Peek()
	for err == nil && r.buffer.Len() < h.Size {
		err = r.buffer.Fill(h.Size)
	}
	if err != nil {
		return nil, err
	}
	d := decoder{rest: r.buffer.Bytes()[h.bodyOffset:h.Size], version: r.Version}
	r.buffer.Discard(h.Size)
	p, err := d.readPacket(h, &r.packets)
	r.Version = cmp.Or(r.Version, d.version)
	return p, err
}

// PeekPublish returns the next packet without its payload, and does not consume it. It reads as little as it can. The
// result is valid until the next call of the Reader. It is nil if the packet is no valid PUBLISH, if its payload does
// not start within headBytesMax bytes, or if the stream fails. Next then reports any error.
func (r *Reader) PeekPublish(headBytesMax int) *Publish {
	h, err := r.Peek()
	if err != nil || h.Type != TypePublish {
		return nil
	}

	limit := min(h.Size, headBytesMax)
	for p := new(Publish); ; {
		d := decoder{rest: r.buffer.Bytes()[h.bodyOffset:min(r.buffer.Len(), limit)], version: r.Version}
		d.readPublish(p, h.flags)
		if d.err == nil {
			p.Payload = nil
			return p
		}
		if r.buffer.Len() >= limit || r.buffer.Fill(limit) != nil {
			return nil
		}
	}
}

// Buffered returns the number of bytes that have arrived and are not decoded yet.
func (r *Reader) Buffered() int { return r.buffer.Len() }

// BufferBytes returns the size of the read buffer.
func (r *Reader) BufferBytes() int { return r.buffer.Size() }

// Shrink makes the read buffer as small as its unread bytes allow.
func (r *Reader) Shrink() { r.buffer.Shrink() }
