package backup

import (
	"encoding/binary"
	"hash/crc32"

	"warren/fsm/stream"
	"warren/mq"
)

// Piece is some messages of one queue, or parts of one stream, on their way to a node that restores them: the head of
// the backup, and records as a backup has them.
type Piece struct {
	b        []byte
	Messages int
	Records  int // messages of a queue, or parts of a stream
}

const (
	// PieceBytes is about how much goes to a node at once, but for a message that has more.
	PieceBytes = 4 << 20
	// PieceBytesMax is more than a piece can have: that, and a message of the largest size.
	PieceBytesMax = PieceBytes + 170<<20
)

// NewPiece begins a piece of a queue's messages.
func NewPiece(h *Head, q *Queue) *Piece {
	return &Piece{b: appendRecord(h.append(nil), kindQueue, q.append)}
}

// Add adds the next message.
func (p *Piece) Add(m *mq.Stored) {
	p.b = appendRecord(p.b, kindMessage, func(b []byte) []byte { return append(m.AppendHead(b), m.Content...) })
	p.Messages++
	p.Records++
}

// AddPart adds the next part of a stream.
func (p *Piece) AddPart(part stream.Part) {
	p.b = appendRecord(p.b, kindPart, part.Append)
	p.Messages += part.Messages()
	p.Records++
}

// Bytes is the piece.
func (p *Piece) Bytes() []byte { return p.b }

// Taken is a piece that has arrived.
type Taken struct {
	Head
	Queue    Queue
	Messages []mq.Stored
	Parts    []stream.Part // instead of Messages, for a stream
}

// ReadPiece takes a piece apart. The messages share its bytes.
func ReadPiece(b []byte) (*Taken, error) {
	h, err := readHeader(b)
	if err != nil {
		return nil, err
	}
	t := &Taken{Head: h}
	b = b[headerBytes:]
	var parts partReader
	for wanted := byte(kindQueue); len(b) > 0; wanted = t.Queue.Keeps.recordKind() {
		if len(b) < recordHeaderBytes+checksumBytes {
			return nil, damaged("it is truncated")
		}
		end, kind := recordHeaderBytes+uint64(binary.LittleEndian.Uint32(b)), b[4]
		if uint64(len(b)) < end+checksumBytes || kind != wanted {
			return nil, damaged("invalid record header")
		}
		if crc32.Checksum(b[:end], castagnoli) != binary.LittleEndian.Uint32(b[end:]) {
			return nil, damaged("checksum mismatch in a record")
		}
		payload := b[recordHeaderBytes:end:end]
		switch kind {
		case kindQueue:
			t.Queue, err = h.readQueue(payload)
		case kindMessage:
			var m mq.Stored
			m, err = readMessage(payload)
			t.Messages = append(t.Messages, m)
		case kindPart:
			var p stream.Part
			p, err = parts.read(payload)
			t.Parts = append(t.Parts, p)
		}
		if err != nil {
			return nil, err
		}
		b = b[end+checksumBytes:]
	}
	return t, nil
}

// Renew gives messages that expire as long as they had left when the backup was made. Those
// of a delayed exchange have the time when they are due in that place, and keep it.
func (t *Taken) Renew(nowMs int64) {
	for i := range t.Messages {
		if m := &t.Messages[i]; m.ExpiryMs > 0 && t.Queue.Keeps == KeepsOwn {
			m.ExpiryMs += max(nowMs-t.MadeMs, 0)
		}
	}
}
