package queue

import (
	"encoding/binary"
	"iter"

	"warren/fsm/lineage"
	"warren/internal/fields"
	"warren/mq"
)

// A primary's group describes its changes to a standby as records: u32 size | u8 kind | payload. All but
// messages are called images, and take effect when their round is committed.
const (
	recordGroup   = 1 // bool complete | uvarint source | uvarint last ticket | lineage, unless it is empty
	recordQueue   = 2 // bytes command | uvarint attempt | u8 phase | bytes closure | u8 version | queue, as in a snapshot
	recordDeleted = 3 // uvarint queue
	recordMessage = 4 // uvarint queue | uvarint seq | u8 flags | u8 priority | varint ExpiryMs | content

	// The payload is that of a recordQueue, with an empty index.
	recordPatch   = 6 // uvarint queue | bytes delta of the payload | Index.appendChanges
	recordPatched = 7 // bytes payload | Index.appendChanges. A standby stages a recordPatch in this form
)

const (
	recordSizeBytes = 4
	recordBytesMax  = 1 << 30
)

// appendRecord appends a record whose payload is head, followed by restBytes bytes that the caller adds.
func appendRecord(dst []byte, kind byte, head []byte, restBytes int) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(1+len(head)+restBytes))
	return append(append(dst, kind), head...)
}

// recordSize returns the size of the record that b begins, or that of the size field if b is shorter.
func recordSize(b []byte) uint64 {
	if len(b) < recordSizeBytes {
		return recordSizeBytes
	}
	return recordSizeBytes + uint64(binary.BigEndian.Uint32(b))
}

// AppendMessageHead appends the part of a message's record that precedes its content.
func AppendMessageHead(dst []byte, m *Enqueued) []byte {
	var buf [3*binary.MaxVarintLen64 + 2]byte
	head := fields.AppendUint(fields.AppendUint(buf[:0], uint64(m.Queue)), uint64(m.Seq))
	head = fields.AppendInt(append(head, m.Flags, m.Priority), m.ExpiryMs)
	return appendRecord(dst, recordMessage, head, len(m.Content))
}

func readMessageRecord(p *fields.Reader) (m Enqueued, ok bool) {
	m = Enqueued{Queue: mq.QueueID(p.Uint()), Seq: mq.Seq(p.UpTo(seqMax)), Flags: p.Byte(), Priority: p.Byte(), ExpiryMs: p.Int()}
	m.Content = p.Rest()
	return m, p.Err() == nil && validContent(m.Content)
}

// Images describes some queues of a group at one moment. Another goroutine may encode it.
type Images struct {
	records  []byte // all but those of queues
	complete bool
	deleted  []mq.QueueID
	queues   []queueImage
}

// queueImage is the payload of a recordQueue, up to the index, which is encoded without the state's lock.
type queueImage struct {
	id      mq.QueueID
	payload []byte
	index   *Index // nil unless the queue is compacted
}

// NewImages begins the images of a round. If complete is set, the standby deletes the queues that are not added.
// It must be set unless the standby has committed a round of the lineage's last branch.
func (s *State) NewImages(complete bool) *Images {
	head := fields.AppendUint(fields.AppendUint(fields.AppendBool(nil, complete), s.sourceID), uint64(s.lastTicket))
	return &Images{complete: complete, records: appendRecord(nil, recordGroup, s.appendImageLineage(head, complete), 0)}
}

// AddDeleted adds the deletion of a queue.
func (im *Images) AddDeleted(id mq.QueueID) {
	im.deleted = append(im.deleted, id)
	im.records = appendRecord(im.records, recordDeleted, fields.AppendUint(nil, uint64(id)), 0)
}

// Add adds the state of a queue. For a stream, command is applied to the stream at the commit.
func (im *Images) Add(q *Queue, command mq.Content) {
	var closure []byte
	if q.isClosed() {
		closure = fields.Encode(nil, q.Closure().layout)
	}
	head := fields.AppendUint(fields.AppendBytes(make([]byte, 0, 64), command), q.Attempt())
	head = fields.AppendBytes(append(head, byte(q.phase)), closure)
	head = q.appendInVersion(append(head, q.imageVersion()), q.imageVersion())
	added := queueImage{id: q.id, payload: head}
	if q.isCompacted() {
		added.index = q.Index().Clone()
	}
	im.queues = append(im.queues, added)
}

// Encode returns the records. The Images must not be used afterwards.
func (im *Images) Encode() []byte {
	for _, q := range im.queues {
		if q.index != nil {
			q.payload, _ = q.index.appendTo(q.payload) // the next snapshot reports an inconsistent index
		}
		im.records = appendRecord(im.records, recordQueue, q.payload, 0)
	}
	return im.records
}

// image is a record other than a message. Its slices alias the record.
type image struct {
	kind byte
	id   mq.QueueID

	// The fields of a recordGroup.
	complete   bool
	sourceID   uint64
	lastTicket Ticket
	lineage    lineage.Lineage

	// The fields of a recordQueue.
	command []byte
	attempt uint64
	phase   phase
	closure []byte
	version byte
	state   []byte

	// A recordPatched is parsed as a recordQueue that also has these fields.
	base         []byte // of the next patch
	indexChanges []byte
}

func parseImage(record []byte) (x image, ok bool) {
	p := fields.Read(record[recordSizeBytes:])
	x.kind = p.Byte()
	if x.kind == recordPatched {
		x.kind, x.base, x.indexChanges = recordQueue, p.Bytes(), p.Rest()
		p = fields.Read(x.base)
	}
	switch x.kind {
	case recordGroup:
		x.complete, x.sourceID, x.lastTicket = p.Bool(), p.Uint(), Ticket(p.Uint())
		if p.More() {
			p.Decode(x.lineage.Layout)
		}
	case recordDeleted:
		x.id = mq.QueueID(p.Uint())
	case recordQueue:
		x.command, x.attempt, x.phase = p.Bytes(), p.Uint(), phase(p.Byte())
		x.closure, x.version, x.state = p.Bytes(), p.Byte(), p.Rest()
		x.id = mq.QueueID(p.Uint())
	default:
		p.Fail()
	}
	return x, p.Err() == nil && (len(x.command) == 0 || validContent(x.command))
}

// decodeMessages returns a queue with at least the stored messages of a recordQueue, or nil if it is malformed.
func (x *image) decodeMessages() *Queue {
	if x.version >= snapshotVersion {
		return x.decodeQueue()
	}

	var q Queue
	if _, err := q.restore(x.state); err != nil {
		return nil
	}
	return &q
}

// decodeQueue returns the queue of a recordQueue, or nil if it is malformed.
func (x *image) decodeQueue() *Queue {
	isFrozen := x.phase == phaseFrozen && x.attempt != 0 && len(x.closure) == 0
	if !isImageVersion(x.version) || !(x.phase == phaseResident || isFrozen) {
		return nil
	}
	indexing := indexNow
	if x.base != nil { // the checksum of a patch replaces the search for repeated keys
		indexing = indexLater
	}
	q, rest, err := restoreQueueInVersion(x.state, x.version, indexing)
	if err != nil || len(rest) > 0 {
		return nil
	}
	if x.attempt != 0 {
		q.ensureExtra().attempt, q.phase = x.attempt, x.phase
	}
	if len(x.closure) > 0 {
		var closure Closure
		rest := restoreFields(x.closure, closure.layout)
		if rest == nil {
			return nil
		}
		q.ensureExtra().closure = &closure
	}
	return q
}

// eachImage iterates over a sequence of images, up to the first malformed one.
func eachImage(records []byte) iter.Seq[*image] {
	return func(yield func(*image) bool) {
		for rest := records; recordSize(rest) <= uint64(len(rest)); rest = rest[recordSize(rest):] {
			x, ok := parseImage(rest[:recordSize(rest)])
			if !ok || !yield(&x) {
				return
			}
		}
	}
}
