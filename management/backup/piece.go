package backup

import (
	"encoding/binary"
	"hash/crc32"

	"warren/fsm/stream"
	"warren/mq"
)

// Piece is the body of one restore request: messages of one queue, or parts of one stream. It consists of the
// backup's header, followed by records in the backup format.
type Piece struct {
	b        []byte
	Messages int
	Records  int // messages of a queue, or parts of a stream
}

const (
	// PieceBytes is the target size of a piece. A large message can exceed it.
	PieceBytes = 4 << 20
	// PieceBytesMax is an upper bound for a piece: PieceBytes plus a message of the maximum size.
	PieceBytesMax = PieceBytes + 170<<20
)

// NewPiece starts a piece for a queue's messages.
func NewPiece(h *Header, q *Queue) *Piece {
	return &Piece{b: appendRecord(h.append(nil), recordQueue, q.append)}
}

// Add adds the next message.
func (p *Piece) Add(m *mq.Stored) {
	p.b = appendRecord(p.b, recordMessage, func(b []byte) []byte { return append(m.AppendHead(b), m.Content...) })
	p.Messages++
	p.Records++
}

// AddPart adds the next part of a stream.
func (p *Piece) AddPart(part stream.Part) {
	p.b = appendRecord(p.b, recordPart, part.Append)
	p.Messages += part.Messages()
	p.Records++
}

// Bytes returns the encoded piece.
func (p *Piece) Bytes() []byte { return p.b }

// ParsedPiece is a decoded Piece.
type ParsedPiece struct {
	Header
	Queue    Queue
	Messages []mq.Stored
	Parts    []stream.Part // instead of Messages, for a stream
}

// ReadPiece decodes a piece. The messages alias b.
func ReadPiece(b []byte) (*ParsedPiece, error) {
	h, err := readHeader(b)
	if err != nil {
		return nil, err
	}
	t := &ParsedPiece{Header: h}
	b = b[headerBytes:]
	var parts partReader
	for wanted := byte(recordQueue); len(b) > 0; wanted = t.Queue.Kind.recordKind() {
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
		case recordQueue:
			t.Queue, err = h.readQueue(payload)
		case recordMessage:
			var m mq.Stored
			m, err = readMessage(payload)
			t.Messages = append(t.Messages, m)
		case recordPart:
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

// ShiftExpiry moves the expiry time of each message so that the message has the TTL that remained when the
// backup was created. Messages of a delayed exchange are unchanged, because their expiry field holds the due
// time.
func (t *ParsedPiece) ShiftExpiry(nowMs int64) {
	for i := range t.Messages {
		if m := &t.Messages[i]; m.ExpiryMs > 0 && t.Queue.Kind == KindQueue {
			m.ExpiryMs += max(nowMs-t.CreatedMs, 0)
		}
	}
}
