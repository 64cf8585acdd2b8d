package frontend

import (
	"bytes"
	"encoding/binary"

	"warren/frontend/spool"
	"warren/mq"
)

const (
	// orphanEntryBytes is the memory of a record besides its bytes.
	orphanEntryBytes = 48
	// spoolPageBytes is the disk space that even the smallest spool.Buffer takes.
	spoolPageBytes = 4 << 10
)

// orphanHeader starts the record of an orphan. The name of a link's target queue and the content follow it.
type orphanHeader struct {
	ContentBytes         uint32
	ExpirationMs         int64
	Channel              uint16
	Priority, QueueBytes uint8
	Persistent, MQTT     bool
	Link                 bool
	Unconfirmed          bool // its sender may rely on it without a confirm, so its loss must be reported
}

const orphanHeaderBytes = 20

func (h *orphanHeader) recordBytes() int {
	return orphanHeaderBytes + int(h.QueueBytes) + int(h.ContentBytes)
}

// orphanQueue stores records in order: the older ones in memory, and the others in the spool. It is not safe for
// concurrent use.
type orphanQueue struct {
	server             *Server
	count, unconfirmed int
	first              orphanHeader // the result of peekHeader

	inMemory     [][]byte
	spooled      *spool.Buffer // nil while no record is spooled
	spooledBytes int64
	spoolFailed  bool // spooled ends within a record
}

// push appends a copy of a message, and reports whether there was space.
func (q *orphanQueue) push(p *mq.Publish) bool {
	var queue string
	if p.Mark != nil {
		queue = p.Mark.Queue
	}
	header := orphanHeader{
		ContentBytes: uint32(len(p.Content)),
		ExpirationMs: p.ExpirationMs,
		Channel:      p.Origin.Channel,
		Priority:     p.Priority,
		QueueBytes:   uint8(len(queue)),
		Persistent:   p.Persistent,
		MQTT:         p.MQTT,
		Link:         p.Mark != nil,
		Unconfirmed:  p.Unconfirmed || p.Mark != nil, // a link may acknowledge at its source before the confirm
	}
	head, err := binary.Append(nil, binary.BigEndian, &header)
	if err != nil {
		return false
	}

	head = append(head, queue...)
	if !q.pushToMemory(head, p.Content) && !q.pushToSpool(head, p.Content) {
		return false
	}

	q.count++
	if header.Unconfirmed {
		q.unconfirmed++
	}
	return true
}

func (q *orphanQueue) pushToMemory(head, content []byte) bool {
	used, size := &q.server.orphanSpace.memoryBytes, int64(orphanEntryBytes+len(head)+len(content))
	if q.spooled != nil || used.Load()+size > q.server.spareMemory()/orphanMemoryDivisor {
		return false
	}
	used.Add(size)
	q.inMemory = append(q.inMemory, append(head, content...))
	return true
}

func (q *orphanQueue) pushToSpool(head, content []byte) bool {
	size := int64(len(head) + len(content))
	if q.spoolFailed || !q.server.maySpoolOrphan(size) {
		return false
	}
	if q.spooled == nil {
		q.spooled = q.server.config.Load().Spool.NewBuffer()
		q.server.orphanSpace.spoolBytes.Add(spoolPageBytes)
	}
	q.spoolFailed = q.spooled.Append(head) != nil || q.spooled.Append(content) != nil
	if q.spoolFailed {
		size = 0
	}
	q.addSpooledBytes(size)
	return !q.spoolFailed
}

func (q *orphanQueue) addSpooledBytes(delta int64) {
	q.server.orphanSpace.spoolBytes.Add(delta)
	q.spooledBytes += delta
	if q.spooledBytes == 0 && q.spooled != nil {
		q.spooled.Clear()
		q.spooled = nil
		q.server.orphanSpace.spoolBytes.Add(-spoolPageBytes)
	}
}

// peek returns a copy of the start of the first record.
func (q *orphanQueue) peek(size int) ([]byte, error) {
	if len(q.inMemory) > 0 {
		return bytes.Clone(q.inMemory[0][:size]), nil
	}
	b := make([]byte, size)
	return b, q.spooled.Peek(b)
}

// peekHeader returns the header of the first record. It must precede the other peeks, and pop.
func (q *orphanQueue) peekHeader() (orphanHeader, error) {
	b, err := q.peek(orphanHeaderBytes)
	if err == nil {
		_, err = binary.Decode(b, binary.BigEndian, &q.first)
	}
	return q.first, err
}

func (q *orphanQueue) peekContent() (mq.Content, error) {
	b, err := q.peek(q.first.recordBytes())
	return b[len(b)-int(q.first.ContentBytes):], err
}

// peekMark returns nil unless the first record is a link's.
func (q *orphanQueue) peekMark() (*mq.Mark, error) {
	if !q.first.Link {
		return nil, nil
	}
	b, err := q.peek(orphanHeaderBytes + int(q.first.QueueBytes))
	return &mq.Mark{Queue: string(b[orphanHeaderBytes:])}, err
}

func (q *orphanQueue) pop() {
	q.count--
	if q.first.Unconfirmed {
		q.unconfirmed--
	}
	if len(q.inMemory) > 0 {
		q.popFromMemory()
		return
	}
	size := q.first.recordBytes()
	q.spooled.Discard(size)
	q.addSpooledBytes(-int64(size))
}

func (q *orphanQueue) popFromMemory() {
	q.server.orphanSpace.memoryBytes.Add(-int64(orphanEntryBytes + len(q.inMemory[0])))
	q.inMemory[0] = nil
	q.inMemory = q.inMemory[1:]
}

func (q *orphanQueue) clear() {
	for len(q.inMemory) > 0 {
		q.popFromMemory()
	}
	q.addSpooledBytes(-q.spooledBytes)
	q.count, q.unconfirmed = 0, 0
}
