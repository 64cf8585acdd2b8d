package frontend

import (
	"bytes"
	"encoding/binary"
	"strings"
	"sync/atomic"

	"warren/frontend/spool"
	"warren/internal/budget"
	"warren/mq"
)

const (
	// Orphans may take 1/orphanMemoryDivisor of the spare memory, and then orphanSpoolBytesMax of the disk.
	orphanMemoryDivisor, orphanSpoolBytesMax = 4, 1 << 30
	// orphanTransitBytes limits the orphans that are being read from sockets, and likewise those being published.
	orphanTransitBytes = 2 << 20
	// memoryPerLateSession is the memory that a node must have for each connection that leaves orphans while memory is
	// exhausted. Its session and its goroutine take about a twentieth of that.
	memoryPerLateSession = 128 << 10
	// orphanEntryBytes is the memory of a record besides its bytes.
	orphanEntryBytes = 48
)

// orphanSpace counts what the orphans of all connections take.
type orphanSpace struct {
	memoryBytes, spoolBytes atomic.Int64
	lateSessions            atomic.Int64 // see memoryPerLateSession
	reading, loading        *budget.Account
}

// hasRoomForOrphans reports whether another connection may leave orphans.
func (s *Server) hasRoomForOrphans() bool {
	b := s.backstop()
	return !b.Exhausted() || s.orphanSpace.lateSessions.Load() < int64(b.Capacity(memoryPerLateSession))
}

// countOrphanedSession counts a connection for hasRoomForOrphans, until done is called.
func (s *Server) countOrphanedSession() (done func()) {
	if !s.backstop().Exhausted() {
		return func() {}
	}
	s.orphanSpace.lateSessions.Add(1)
	return func() { s.orphanSpace.lateSessions.Add(-1) }
}

// orphanHeader precedes the content in the record of an orphan.
type orphanHeader struct {
	ContentBytes                  uint32
	ExpirationMs                  int64
	Channel                       uint16
	Priority                      uint8
	Persistent, MQTT, Unconfirmed bool
}

const orphanHeaderBytes = 18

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
	head, err := binary.Append(nil, binary.BigEndian, &orphanHeader{
		uint32(len(p.Content)), p.ExpirationMs, p.Origin.Channel, p.Priority, p.Persistent, p.MQTT, p.Unconfirmed,
	})
	if err != nil {
		return false
	}
	if !q.pushToMemory(head, p.Content) && !q.pushToSpool(head, p.Content) {
		return false
	}
	q.count++
	if p.Unconfirmed {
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
	}
	q.spoolFailed = q.spooled.Append(head) != nil || q.spooled.Append(content) != nil
	if q.spoolFailed {
		size = 0
	}
	q.addSpooledBytes(size)
	return !q.spoolFailed
}

func (s *Server) maySpoolOrphan(size int64) bool {
	reason := s.alarmReason.Load()
	if reason != nil && strings.Contains(*reason, "disk") {
		return false
	}
	return s.config.Load().Spool != nil && s.orphanSpace.spoolBytes.Load()+size <= orphanSpoolBytesMax
}

func (q *orphanQueue) addSpooledBytes(delta int64) {
	q.server.orphanSpace.spoolBytes.Add(delta)
	q.spooledBytes += delta
	if q.spooledBytes == 0 && q.spooled != nil {
		q.spooled.Clear()
		q.spooled = nil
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

// peekHeader returns the header of the first record. It must precede peekContent and pop.
func (q *orphanQueue) peekHeader() (orphanHeader, error) {
	b, err := q.peek(orphanHeaderBytes)
	if err == nil {
		_, err = binary.Decode(b, binary.BigEndian, &q.first)
	}
	return q.first, err
}

func (q *orphanQueue) peekContent() (mq.Content, error) {
	b, err := q.peek(orphanHeaderBytes + int(q.first.ContentBytes))
	return b[orphanHeaderBytes:], err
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
	size := orphanHeaderBytes + int(q.first.ContentBytes)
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
