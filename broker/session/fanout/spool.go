package fanout

import (
	"encoding/binary"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/mqtt"
)

// A publisher has its acknowledgement before the fan-out, so it cannot be slowed down for one subscriber. When the node
// needs the memory, the buffer of a client that keeps reading therefore moves to disk. Each record is
//
//	length u32 | qos | retain | respelled topic | varint received ms | content | uvarint subscription identifiers...
const (
	recordLengthBytes = 4
	// spooledBytesMax bounds the spooled buffers of a node, in which each subscriber has its own copy of a message.
	spooledBytesMax = 1 << 30
	// spoolWriteBytes is the size at which encoded records are written.
	spoolWriteBytes = 64 << 10
)

var errSpoolUnreadable = mq.Errorf(mq.ResourceError, "a waiting message could not be read from the node's disk; connect again")

// spooledEntries is the older part of a buffer.
type spooledEntries struct {
	file  mqtt.Spool
	first entry // has left the file; zero until it is needed
	count int   // including first
	bytes int   // as buffer.bytes counts them
}

func (s *Subscriber) maySpoolLocked() bool { return s.spec.NewSpool != nil && !s.stalled }

// spoolLocked moves all entries from memory to disk. If it returns false, the caller must close the buffer.
func (s *Subscriber) spoolLocked() bool {
	if !s.maySpoolLocked() || s.hub.spooledBytes.Load()+int64(s.bytes) > spooledBytesMax {
		return false
	}
	if s.spooled == nil {
		s.spooled = &spooledEntries{file: s.spec.NewSpool()}
	}
	entries := s.entries[s.head:]
	var records []byte
	for i, e := range entries {
		records = appendRecord(records, e)
		if len(records) < spoolWriteBytes && i < len(entries)-1 {
			continue
		}
		if s.spooled.file.Append(records) != nil {
			return false
		}
		records = records[:0]
	}
	s.countSpooledLocked(len(entries), s.bytes)
	s.releaseAllLocked()
	return true
}

func (s *Subscriber) countSpooledLocked(count, bytes int) {
	s.spooled.count += count
	s.spooled.bytes += bytes
	s.hub.queuedMessages.Add(int64(count))
	s.hub.spooledBytes.Add(int64(bytes))
}

// loadSpooledLocked returns the oldest spooled entry. If that fails, it ends the subscriber and returns the zero entry.
func (s *Subscriber) loadSpooledLocked() entry {
	if s.spooled.first.message != nil {
		return s.spooled.first
	}
	record, err := readRecord(s.spooled.file)
	if err != nil {
		s.closed = true
		go s.end(errSpoolUnreadable) // the caller holds locks
		return entry{}
	}
	s.spooled.first = s.hub.parseRecord(record)
	return s.spooled.first
}

// removeSpooledLocked removes the entry that loadSpooledLocked has returned.
func (s *Subscriber) removeSpooledLocked() {
	m := s.spooled.first.message
	s.spooled.first = entry{}
	s.countSpooledLocked(-1, -m.bytes)
	s.hub.release(m)
	if s.spooled.count == 0 {
		s.clearSpoolLocked()
	}
}

func (s *Subscriber) clearSpoolLocked() {
	if s.spooled == nil {
		return
	}
	if m := s.spooled.first.message; m != nil {
		s.hub.release(m)
	}
	s.countSpooledLocked(-s.spooled.count, -s.spooled.bytes)
	s.spooled.file.Clear()
	s.spooled = nil
}

func appendRecord(dst []byte, e entry) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint32(dst, 0)
	dst = fields.AppendBool(append(dst, e.qos), e.retain)
	dst = fields.AppendString(dst, e.respelled)
	dst = fields.AppendBytes(fields.AppendInt(dst, e.message.ReceivedMs), e.message.content)
	for _, id := range e.ids {
		dst = fields.AppendUint(dst, uint64(id))
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst
}

// readRecord removes the oldest record from a file, and returns it without its length.
func readRecord(file mqtt.Spool) ([]byte, error) {
	var length [recordLengthBytes]byte
	if err := file.Peek(length[:]); err != nil {
		return nil, err
	}
	record := make([]byte, binary.BigEndian.Uint32(length[:]))
	if err := file.Peek(record); err != nil {
		return nil, err
	}
	file.Discard(len(record))
	return record[recordLengthBytes:], nil
}

func (h *Hub) parseRecord(record []byte) entry {
	p := fields.Read(record)
	e := entry{qos: p.Byte(), retain: p.Bool(), respelled: p.Text()}
	receivedMs := p.Int()
	e.message = h.newMessage(p.Bytes())
	e.message.ReceivedMs = receivedMs
	for p.More() {
		e.ids = append(e.ids, uint32(p.Uint()))
	}
	return e
}
