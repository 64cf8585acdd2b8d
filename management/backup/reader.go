package backup

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"

	"warren/fsm/fork"
	"warren/fsm/stream"
	"warren/internal/fields"
	"warren/mq"
)

// Reader reads a backup, and verifies that it is complete and unmodified.
type Reader struct {
	Header
	notices notices

	in          *bufio.Reader
	sum         hash.Hash
	messages    uint64
	lastSeq     mq.Seq     // sequence number of the current queue's last message
	parts       partReader // reads the parts of the current stream
	contentKind byte       // the record kind expected for the current queue or stream
	prevKind    byte
	buf         bytes.Buffer
}

// Record is one record of a backup. At most one field is set, apart from Origin.
type Record struct {
	Definitions []byte // valid until the next record is read, like a message's content
	Omitted     *Queue
	Queue       *Queue
	Message     *mq.Stored
	Part        *stream.Part  // valid until the next record is read
	Origin      *fork.Message // of a Message or Part that was captured at another position
}

// NewReader reads the header of a backup.
func NewReader(in io.Reader) (*Reader, error) {
	r := &Reader{in: bufio.NewReaderSize(in, 64<<10), sum: sha256.New()}
	b := make([]byte, headerBytes)
	n, err := io.ReadFull(r.in, b)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, err
	}
	if r.Header, err = readHeader(b[:n]); err != nil {
		return nil, err
	}
	r.sum.Write(b)
	return r, nil
}

// Next reads the next record. It returns io.EOF at the end of a complete, valid backup.
func (r *Reader) Next() (x Record, err error) {
	head := make([]byte, recordHeaderBytes)
	if _, err := io.ReadFull(r.in, head); err != nil {
		return x, wrapTruncationError(err)
	}
	size, kind := binary.LittleEndian.Uint32(head), head[4]
	if size > payloadBytesMax || !r.isExpectedKind(kind) {
		return x, damagedErrorf("invalid record header")
	}
	r.buf.Reset()
	if _, err := io.CopyN(&r.buf, r.in, int64(size)+checksumBytes); err != nil { // allocate only for data that is present
		return x, wrapTruncationError(err)
	}
	b := r.buf.Bytes()
	payload := b[:size]
	if crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, payload) != binary.LittleEndian.Uint32(b[size:]) {
		return x, damagedErrorf("checksum mismatch in a record")
	}
	skip := isNotice(kind, payload) && r.notices.add(string(payload))
	switch {
	case kind == recordEnd:
		return x, r.verifyEnd(payload)
	case kind == recordAborted && !skip:
		return x, fmt.Errorf("the backup was not completed: %s", payload)
	}
	r.sum.Write(head)
	r.sum.Write(b)
	if skip {
		return r.Next()
	}
	r.prevKind = kind
	return r.decodeRecord(kind, payload)
}

// isExpectedKind reports whether a record of a kind may come next.
func (r *Reader) isExpectedKind(kind byte) bool {
	if r.prevKind == recordOrigin {
		return kind == r.contentKind || kind == recordAborted
	}
	switch kind {
	case recordOrigin:
		return r.contentKind != 0
	case recordDefinitions:
		return r.prevKind == 0
	case recordAborted:
		return true
	case recordOmitted:
		return r.Partial && (r.prevKind == recordDefinitions || r.prevKind == recordOmitted)
	case recordQueue, recordEnd:
		return r.prevKind != 0 && !(r.Partial && r.prevKind == recordDefinitions)
	case recordMessage, recordPart:
		return kind == r.contentKind
	}
	return false
}

func (r *Reader) decodeRecord(kind byte, payload []byte) (x Record, err error) {
	switch kind {
	case recordDefinitions:
		x.Definitions = payload
	case recordOrigin:
		var origin fork.Message
		if fields.DecodeAll(payload, origin.Layout) != nil {
			return x, damagedErrorf("the origin of a message is malformed")
		}
		x, err = r.Next()
		x.Origin = &origin
	case recordOmitted:
		var q Queue
		q, err = r.readQueue(payload, KindGroup)
		x.Omitted = &q
	case recordQueue:
		var q Queue
		q, err = r.readQueue(payload, KindStream)
		x.Queue, r.lastSeq, r.parts, r.contentKind = &q, 0, partReader{started: true}, q.Kind.recordKind()
	case recordPart:
		var p stream.Part
		p, err = r.parts.read(payload)
		x.Part = &p
		r.messages += uint64(p.Messages())
	case recordMessage:
		var m mq.Stored
		if m, err = readMessage(payload); err == nil && m.Seq <= r.lastSeq {
			err = damagedErrorf("messages are not in order")
		}
		x.Message, r.lastSeq = &m, m.Seq
		r.messages++
	}
	return x, err
}

// verifyEnd checks the end record, and returns io.EOF if the backup is valid.
func (r *Reader) verifyEnd(payload []byte) error {
	if len(payload) != 8+sha256.Size || binary.LittleEndian.Uint64(payload) != r.messages || !bytes.Equal(payload[8:], r.sum.Sum(nil)) {
		return damagedErrorf("its final checksum does not match its contents")
	}
	if _, err := r.in.ReadByte(); !errors.Is(err, io.EOF) {
		if err == nil {
			err = damagedErrorf("unexpected data after its last record")
		}
		return err
	}
	return io.EOF
}

// wrapTruncationError converts an unexpected EOF into errDamaged.
func wrapTruncationError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return damagedErrorf("it is truncated or was never completed")
	}
	return err
}

// Contents summarizes a backup.
type Contents struct {
	Header
	Definitions []byte
	Queues      []Queue // queues with messages, and streams with messages or tracked names
	Omitted     []Queue // queues and streams that were unavailable
	Messages    uint64
	Source      Source

	firstChunks, lastChunks map[uint64]fork.Message // by stream
}

// Check verifies a whole backup, and returns its Contents.
func Check(in io.Reader) (*Contents, error) {
	r, err := NewReader(in)
	if err != nil {
		return nil, err
	}
	c := &Contents{Header: r.Header, firstChunks: map[uint64]fork.Message{}, lastChunks: map[uint64]fork.Message{}}
	indexByID, current := map[uint64]int{}, 0 // a queue can have several records
	for {
		x, err := r.Next()
		switch {
		case errors.Is(err, io.EOF):
			return c, nil
		case err != nil:
			return nil, err
		case x.Definitions != nil:
			c.Definitions, c.Source = bytes.Clone(x.Definitions), parseSource(x.Definitions)
		case x.Omitted != nil:
			c.Omitted = append(c.Omitted, *x.Omitted)
		case x.Queue != nil:
			var known bool
			if current, known = indexByID[x.Queue.ID]; !known {
				current, indexByID[x.Queue.ID] = len(c.Queues), len(c.Queues)
				c.Queues = append(c.Queues, *x.Queue)
			}
		case x.Part != nil:
			if id := c.Queues[current].ID; x.Part.Chunk != nil && x.Origin == nil {
				c.lastChunks[id] = fork.OfChunk(mq.QueueID(id), x.Part.Chunk.Header())
				c.firstChunks[id] = cmp.Or(c.firstChunks[id], c.lastChunks[id])
			}
			c.Queues[current].Messages += uint64(x.Part.Messages())
			c.Messages += uint64(x.Part.Messages())
		default:
			c.Queues[current].Messages++
			c.Messages++
		}
	}
}
