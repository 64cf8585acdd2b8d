package backup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/internal/fields"
	"warren/mq"
)

// docs/internals/backup-format.md has what a program needs to read a backup. All numbers of a fixed
// size are little endian, all others are varints.
//
//	head:   "WRNBCKUP" | u32 version | 16 random bytes | i64 milliseconds since 1970 | u32 CRC-32C of all that
//	record: u32 bytes of the payload | u8 kind | payload | u32 CRC-32C of all that
const (
	magic             = "WRNBCKUP"
	versionQueues     = 1 // of a backup without streams
	version           = 2
	headerBytes       = len(magic) + 4 + IDBytes + 8 + 4
	recordHeaderBytes = 5
	checksumBytes     = 4
	payloadBytesMax   = 1 << 30
	// IDBytes is how long the name of a backup is, which no other has.
	IDBytes = 16
)

// The kinds of records, in the order in which they come: definitions, then streams and queues, each
// with its parts or messages behind it, then the end.
const (
	kindDefinitions = 1 // a definitions file, in JSON
	kindQueue       = 2 // a Queue
	kindMessage     = 3 // an mq.Stored with its content
	kindEnd         = 4 // u64 messages | SHA-256 of all before this record
	kindAborted     = 5 // instead of the end: why there is none
	kindPart        = 6 // a stream.Part
)

// Head is what a backup begins with.
type Head struct {
	ID      [IDBytes]byte
	MadeMs  int64 // wall clock, in milliseconds since 1970
	Streams bool  // the backup has streams, and therefore version 2
}

func (h *Head) append(dst []byte) []byte {
	start, v := len(dst), uint32(versionQueues)
	if h.Streams {
		v = version
	}
	dst = binary.LittleEndian.AppendUint32(append(dst, magic...), v)
	dst = binary.LittleEndian.AppendUint64(append(dst, h.ID[:]...), uint64(h.MadeMs))
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}

// IsBackup reports whether a file begins like a backup.
func IsBackup(file []byte) bool { return bytes.HasPrefix(file, []byte(magic)) }

// readHeader reads what append wrote; b may have less than headerBytes.
func readHeader(b []byte) (h Head, err error) {
	switch {
	case len(b) == 0:
		return h, errors.New("the file is empty")
	case !bytes.HasPrefix(b, []byte(magic)[:min(len(b), len(magic))]):
		return h, errors.New("the file is not a Warren backup")
	case len(b) < len(magic)+4:
		return h, damaged("its header is truncated")
	}
	// The version is looked at first: a later one may have another head.
	v := binary.LittleEndian.Uint32(b[len(magic):])
	if v > version {
		return h, fmt.Errorf("the backup has format %d, but this version reads formats up to %d: use a newer version of Warren", v, version)
	}
	if len(b) < headerBytes {
		return h, damaged("its header is truncated")
	}
	if crc32.Checksum(b[:headerBytes-checksumBytes], castagnoli) != binary.LittleEndian.Uint32(b[headerBytes-checksumBytes:]) {
		return h, damaged("checksum mismatch in its header")
	}
	rest := b[len(magic)+4:]
	h.Streams = v > versionQueues
	copy(h.ID[:], rest)
	h.MadeMs = int64(binary.LittleEndian.Uint64(rest[IDBytes:]))
	return h, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errDamaged is about files that have changed since they were written.
var errDamaged = errors.New("the backup is damaged")

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", errDamaged, fmt.Sprintf(format, args...))
}

// Keeps says what a queue's messages are in the cluster: those of a client's queue, or what an
// exchange keeps.
type Keeps uint8

// The values of Keeps.
const (
	KeepsOwn     Keeps = iota // a client's queue
	KeepsDelayed              // messages that wait in the x-delayed-message exchange of that name
	KeepsRecent               // the history of the x-recent-history exchange of that name
	KeepsStream               // a stream
)

// OfClient reports whether the name is that of a queue or a stream, and not of an exchange.
func (k Keeps) OfClient() bool { return k == KeepsOwn || k == KeepsStream }

// recordKind returns the kind of the records that follow the queue's.
func (k Keeps) recordKind() byte {
	if k == KeepsStream {
		return kindPart
	}
	return kindMessage
}

// Queue is where the messages that follow were.
type Queue struct {
	ID    uint64 `json:"id"` // in the cluster that the backup is of
	VHost string `json:"vhost"`
	Name  string `json:"name"`
	Keeps Keeps  `json:"keeps"`
	// Messages is how many there are, once all are read.
	Messages uint64 `json:"messages"`
}

// String names the queue for operators.
func (q *Queue) String() string {
	kind := [...]string{"queue", "delayed exchange", "history of exchange", "stream"}[min(q.Keeps, KeepsStream)]
	return fmt.Sprintf("%s '%s' in vhost '%s'", kind, q.Name, q.VHost)
}

func (q *Queue) append(dst []byte) []byte {
	return append(fields.AppendString(fields.AppendString(fields.AppendUint(dst, q.ID), q.VHost), q.Name), byte(q.Keeps))
}

func (h *Head) readQueue(b []byte) (q Queue, err error) {
	p := fields.Read(b)
	q = Queue{ID: p.Uint(), VHost: p.Text(), Name: p.Text(), Keeps: Keeps(p.Byte())}
	if p.Done() != nil || q.Keeps > KeepsStream || q.Keeps == KeepsStream && !h.Streams {
		return q, damaged("a queue record is malformed")
	}
	return q, nil
}

func readMessage(b []byte) (m mq.Stored, err error) {
	m, rest, ok := mq.ParseStored(b)
	if ok {
		m.Content, ok = mq.ParseContent(rest)
	}
	if !ok || m.Flags&queue.StreamCommand != 0 || len(m.Content) > queue.WholeBytesMax {
		return m, damaged("a message record is malformed")
	}
	return m, nil
}

// partReader reads consecutive parts of one stream.
type partReader struct {
	started bool
	step    uint64 // of the next part
	next    uint64 // the offset after the last chunk; 0 before the first
	lastMs  int64
}

func (r *partReader) read(b []byte) (stream.Part, error) {
	p, err := stream.ParsePart(b)
	if err != nil {
		return p, damaged("%v", err)
	}
	ordered := !r.started || p.Step == r.step
	if p.Chunk != nil {
		h := p.Chunk.Header()
		ordered = ordered && (r.next == 0 || h.First == r.next && h.TimeMs >= r.lastMs)
		r.next, r.lastMs = h.Next(), h.TimeMs
	}
	if r.started, r.step = true, p.Step+1; !ordered {
		return p, damaged("the parts of a stream are not in order")
	}
	return p, nil
}

// appendRecord appends a record whose payload append makes.
func appendRecord(dst []byte, kind byte, payload func([]byte) []byte) []byte {
	start := len(dst)
	dst = payload(append(dst, 0, 0, 0, 0, kind))
	binary.LittleEndian.PutUint32(dst[start:], uint32(len(dst)-start-recordHeaderBytes))
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}
