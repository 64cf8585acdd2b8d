package backup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/internal/fields"
	"warren/mq"
)

// docs/internals/backup-format.md specifies the format. Fixed-size integers are little endian, and all others
// are varints.
//
//	header: "WRNBCKUP" | u32 version | 16 random bytes | i64 Unix time in ms | u32 CRC-32C of the preceding
//	record: u32 payload length | u8 kind | payload | u32 CRC-32C of the preceding
const (
	magic             = "WRNBCKUP"
	headerBytes       = len(magic) + 4 + IDBytes + 8 + 4
	recordHeaderBytes = 5
	checksumBytes     = 4
	payloadBytesMax   = 1 << 30
	// IDBytes is the length of a backup's unique ID.
	IDBytes = 16
)

// The version also encodes the flags of the Header, so all of these are current.
const (
	versionWithoutStreams     = 1
	versionWithStreams        = 2
	versionPartial            = 3
	versionPartialWithStreams = 4
	versionMQTTOffset         = 4                                             // added to the above for a backup with MQTT state
	version                   = versionPartialWithStreams + versionMQTTOffset // the newest
)

// The kinds of records. The order is: definitions, omitted queues, then streams and queues, each followed by
// its parts or messages, then the end record.
const (
	recordDefinitions = 1 // a definitions file, in JSON
	recordQueue       = 2 // a Queue
	recordMessage     = 3 // an mq.Stored with its content
	recordEnd         = 4 // u64 message count | SHA-256 of everything before this record
	recordAborted     = 5 // replaces the end record, and holds the error text
	recordPart        = 6 // a stream.Part
	recordOmitted     = 7 // a Queue that was unavailable
	recordOrigin      = 8 // the fork.Message of the next message or part
)

// Header is the start of a backup.
type Header struct {
	ID        [IDBytes]byte
	CreatedMs int64 // Unix time in milliseconds
	Streams   bool  // the backup has streams
	Partial   bool  // the backup omits the messages of some queues
	MQTT      bool  // the backup has compacted queues
}

func (h *Header) append(dst []byte) []byte {
	start, v := len(dst), uint32(versionWithoutStreams)
	switch {
	case h.Partial && h.Streams:
		v = versionPartialWithStreams
	case h.Partial:
		v = versionPartial
	case h.Streams:
		v = versionWithStreams
	}
	if h.MQTT {
		v += versionMQTTOffset
	}
	dst = binary.LittleEndian.AppendUint32(append(dst, magic...), v)
	dst = binary.LittleEndian.AppendUint64(append(dst, h.ID[:]...), uint64(h.CreatedMs))
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}

// IsBackup reports whether a file begins like a backup.
func IsBackup(file []byte) bool { return bytes.HasPrefix(file, []byte(magic)) }

// readHeader parses what append wrote. b may be shorter than headerBytes.
func readHeader(b []byte) (h Header, err error) {
	switch {
	case len(b) == 0:
		return h, errors.New("the file is empty")
	case !bytes.HasPrefix(b, []byte(magic)[:min(len(b), len(magic))]):
		return h, errors.New("the file is not a Warren backup")
	case len(b) < len(magic)+4:
		return h, damagedErrorf("its header is truncated")
	}
	// Check the version first: a later one may have a different header.
	v := binary.LittleEndian.Uint32(b[len(magic):])
	if v > version {
		return h, fmt.Errorf("the backup has format %d, but this version reads formats up to %d: use a newer version of Warren", v, version)
	}
	if len(b) < headerBytes {
		return h, damagedErrorf("its header is truncated")
	}
	if crc32.Checksum(b[:headerBytes-checksumBytes], castagnoli) != binary.LittleEndian.Uint32(b[headerBytes-checksumBytes:]) {
		return h, damagedErrorf("checksum mismatch in its header")
	}
	rest := b[len(magic)+4:]
	if h.MQTT = v > versionMQTTOffset; h.MQTT {
		v -= versionMQTTOffset
	}
	h.Streams, h.Partial = v == versionWithStreams || v == versionPartialWithStreams, v >= versionPartial
	copy(h.ID[:], rest)
	h.CreatedMs = int64(binary.LittleEndian.Uint64(rest[IDBytes:]))
	return h, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errDamaged means that a file is corrupt or truncated.
var errDamaged = errors.New("the backup is damaged")

func damagedErrorf(text string, args ...any) error {
	return fmt.Errorf("%w: %s", errDamaged, fmt.Sprintf(text, args...))
}

// QueueKind specifies whether stored messages belong to a client's queue, a stream or an exchange.
type QueueKind uint8

// The values of QueueKind.
const (
	KindQueue         QueueKind = iota // a client's queue
	KindDelayed                        // messages that wait in the x-delayed-message exchange of that name
	KindRecentHistory                  // the history of the x-recent-history exchange of that name
	KindStream                         // a stream
	KindGroup                          // the dead letters of deleted queues in the Raft group ID; only as an omitted record
	KindMQTT                           // the entries of the compacted queue of that name: sessions or retained messages
)

// IsQueueOrStream reports whether the name is that of a queue or a stream, and not of an exchange.
func (k QueueKind) IsQueueOrStream() bool { return k == KindQueue || k == KindStream }

// recordKind returns the kind of the records that follow the Queue record: parts for a stream, otherwise
// messages.
func (k QueueKind) recordKind() byte {
	if k == KindStream {
		return recordPart
	}
	return recordMessage
}

// Queue identifies the source of the messages that follow it.
type Queue struct {
	ID    uint64    `json:"id"` // in the source cluster
	VHost string    `json:"vhost"`
	Name  string    `json:"name"`
	Kind  QueueKind `json:"keeps"`
	// Messages is the message count. It is set once all of them are read.
	Messages uint64 `json:"messages"`
}

// String names the queue for operators.
func (q *Queue) String() string {
	if q.Kind == KindGroup {
		return fmt.Sprintf("any dead letters of deleted queues in Raft group %d", q.ID)
	}
	if q.Kind == KindMQTT {
		return fmt.Sprintf("MQTT state '%s' in vhost '%s'", q.Name, q.VHost)
	}
	kind := [...]string{"queue", "delayed exchange", "history of exchange", "stream"}[min(q.Kind, KindStream)]
	return fmt.Sprintf("%s '%s' in vhost '%s'", kind, q.Name, q.VHost)
}

// Printable is like String, but escapes the characters that could control a terminal.
func (q *Queue) Printable() string {
	if text := q.String(); strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return q.String()
}

func (q *Queue) append(dst []byte) []byte {
	return append(fields.AppendString(fields.AppendString(fields.AppendUint(dst, q.ID), q.VHost), q.Name), byte(q.Kind))
}

func (h *Header) readQueue(b []byte, kindMax QueueKind) (q Queue, err error) {
	p := fields.Read(b)
	q = Queue{ID: p.Uint(), VHost: p.Text(), Name: p.Text(), Kind: QueueKind(p.Byte())}
	if p.Done() != nil || q.Kind > kindMax && !(q.Kind == KindMQTT && h.MQTT) || q.Kind == KindStream && !h.Streams {
		return q, damagedErrorf("a queue record is malformed")
	}
	return q, nil
}

// undoneFlags stands for queue.Undone, which the last release would take for a stream's command, and refuse. It ignores
// these two flags in a backup, and no release has set both.
const undoneFlags = 16 | queue.WaitsInLine

func appendMessage(b []byte, m *mq.Stored) []byte {
	head := *m
	if head.Flags&queue.Undone != 0 {
		head.Flags = head.Flags&^queue.Undone | undoneFlags
	}
	return append(head.AppendHead(b), m.Content...)
}

func readMessage(b []byte) (m mq.Stored, err error) {
	m, rest, ok := mq.ParseStored(b)
	if ok {
		m.Content, ok = mq.ParseContent(rest)
	}
	if !ok || m.Flags&queue.StreamCommand != 0 || len(m.Content) > queue.WholeBytesMax {
		return m, damagedErrorf("a message record is malformed")
	}

	if m.Flags&undoneFlags == undoneFlags {
		m.Flags = m.Flags&^undoneFlags | queue.Undone
	}
	return m, nil
}

// partReader reads consecutive parts of one stream.
type partReader struct {
	started         bool
	nextStep        uint64 // expected step number of the next part
	nextOffset      uint64 // the offset after the last chunk; 0 before the first
	lastChunkTimeMs int64
}

func (r *partReader) read(b []byte) (stream.Part, error) {
	p, err := stream.ParsePart(b)
	if err != nil {
		return p, damagedErrorf("%v", err)
	}
	ordered := !r.started || p.Step == r.nextStep
	if p.Chunk != nil {
		h := p.Chunk.Header()
		ordered = ordered && (r.nextOffset == 0 || stream.CanFollow(r.nextOffset, h.First) && h.TimeMs >= r.lastChunkTimeMs)
		r.nextOffset, r.lastChunkTimeMs = h.Next(), h.TimeMs
	}
	if r.started, r.nextStep = true, p.Step+1; !ordered {
		return p, damagedErrorf("the parts of a stream are not in order")
	}
	return p, nil
}

// appendRecord appends a record. The function payload appends its payload.
func appendRecord(dst []byte, kind byte, payload func([]byte) []byte) []byte {
	start := len(dst)
	dst = payload(append(dst, 0, 0, 0, 0, kind))
	binary.LittleEndian.PutUint32(dst[start:], uint32(len(dst)-start-recordHeaderBytes))
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}
