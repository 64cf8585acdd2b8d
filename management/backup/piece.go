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
	header := *h
	header.Partial = false // a piece omits nothing
	header.MQTT = q.Kind == KindMQTT
	return &Piece{b: appendRecord(header.append(nil), recordQueue, q.append)}
}

// Add adds the next message.
func (p *Piece) Add(m *mq.Stored) {
	p.b = appendRecord(p.b, recordMessage, func(b []byte) []byte { return appendMessage(b, m) })
	p.Messages++
	p.Records++
}

// AddPart adds the next part of a stream.
func (p *Piece) AddPart(part stream.Part) {
	p.b = appendRecord(p.b, recordPart, part.Append)
	p.Messages += part.Messages()
	p.Records++
}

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
	piece := &ParsedPiece{Header: h}
	b = b[headerBytes:]
	var parts partReader
	for wantKind := byte(recordQueue); len(b) > 0; wantKind = piece.Queue.Kind.recordKind() {
		if len(b) < recordHeaderBytes+checksumBytes {
			return nil, damagedErrorf("it is truncated")
		}
		end, kind := recordHeaderBytes+uint64(binary.LittleEndian.Uint32(b)), b[4]
		if uint64(len(b)) < end+checksumBytes || kind != wantKind && (wantKind == recordQueue || !isNotice(kind, b[recordHeaderBytes:end])) {
			return nil, damagedErrorf("invalid record header")
		}
		if crc32.Checksum(b[:end], castagnoli) != binary.LittleEndian.Uint32(b[end:]) {
			return nil, damagedErrorf("checksum mismatch in a record")
		}
		payload := b[recordHeaderBytes:end:end]
		switch kind {
		case recordQueue:
			piece.Queue, err = h.readQueue(payload, KindStream)
		case recordMessage:
			var m mq.Stored
			m, err = readMessage(payload)
			piece.Messages = append(piece.Messages, m)
		case recordPart:
			var p stream.Part
			p, err = parts.read(payload)
			piece.Parts = append(piece.Parts, p)
		}
		if err != nil {
			return nil, err
		}
		b = b[end+checksumBytes:]
	}
	return piece, nil
}

// ShiftExpiry moves the expiry time of each message so that the message has the TTL that remained when the
// backup was created. Messages of a delayed exchange are unchanged, because their expiry field holds the due
// time.
func (p *ParsedPiece) ShiftExpiry(nowMs int64) {
	for i := range p.Messages {
		if m := &p.Messages[i]; m.ExpiryMs > 0 && p.Queue.Kind == KindQueue {
			m.ExpiryMs = mq.AddMs(m.ExpiryMs, max(nowMs-p.CreatedMs, 0))
		}
	}
}
