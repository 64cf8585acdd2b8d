package stream

import (
	"bytes"
	"errors"

	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
	"warren/mq/chunk"
)

// Part is one piece of a stream's backup. It holds either a Chunk or Names. Chunks are in offset order.
type Part struct {
	Step  uint64 // the part's position in its stream's backup, counted from 0
	Chunk chunk.Chunk
	Names Names
}

// Names is an encoded list of publishing IDs and stored offsets: { u8 kind | name | uvarint value }+
type Names []byte

// These numbers are stored in backups.
const (
	partChunk = 1
	partNames = 2

	namePublisher = 1
	nameOffset    = 2
)

const (
	// namesBytes is the size at which Stream.Names starts another list.
	namesBytes = 64 << 10
	// PartBytesMax keeps the command that imports a part within the limit of the log. A chunk with the
	// largest message is smaller.
	PartBytesMax = queue.WholeBytesMax - 1<<10
	// importedValueMax limits imported offsets and times, so that those of later messages cannot overflow.
	importedValueMax = 1 << 62
)

var errPart = errors.New("a part of a stream is malformed")

// Messages returns the number of messages in the part.
func (p Part) Messages() int {
	if p.Chunk == nil {
		return 0
	}
	return int(p.Chunk.Header().Records)
}

// Append appends: uvarint step | u8 kind | chunk or names
func (p Part) Append(dst []byte) []byte {
	if dst = fields.AppendUint(dst, p.Step); p.Chunk != nil {
		return append(append(dst, partChunk), p.Chunk...)
	}
	return append(append(dst, partNames), p.Names...)
}

// ParsePart decodes all of b. The result aliases b. It accepts only data that a stream could have stored.
func ParsePart(b []byte) (Part, error) {
	r := fields.Read(b)
	step, kind, data := r.UpTo(importedValueMax), r.Byte(), r.Rest()
	switch {
	case len(data) == 0 || len(data) > PartBytesMax:
	case kind == partChunk && isValidChunk(data):
		return Part{Step: step, Chunk: data}, nil
	case kind == partNames && Names(data).each(func(byte, string, uint64) {}):
		return Part{Step: step, Names: data}, nil
	}
	return Part{}, errPart
}

// isValidChunk reports whether b is a chunk with valid checksums and a header that matches its entries.
// Readers trust the header without checking it.
func isValidChunk(b []byte) bool {
	c, rest, err := chunk.Parse(b)
	if err != nil || len(rest) > 0 {
		return false
	}
	h, data := c.Header(), c.Deliver()[chunk.DeliverHeaderBytes:]
	if h.First > importedValueMax || h.TimeMs < 0 || h.TimeMs > importedValueMax || !bytes.HasPrefix(c.Deliver(), chunk.AppendDeliverHeader(nil, h, data)) {
		return false
	}
	var entries, records, size int64
	for _, e := range c.Entries() {
		if h.Kind == chunk.Content {
			if _, ok := mq.ParseContent(e.Data()); !ok || e.IsBatch() {
				return false
			}
		}
		entries, records, size = entries+1, records+int64(e.Records()), size+int64(len(e))
	}
	return entries == int64(h.Entries) && records == int64(h.Records) && size == int64(len(data))
}

// each calls f for each name, and reports whether all are well formed.
func (ns Names) each(f func(kind byte, name string, value uint64)) bool {
	for p := fields.Read(ns); p.More(); {
		kind, name, value := p.Byte(), p.Text(), p.Uint()
		if p.Err() != nil || kind != namePublisher && kind != nameOffset || len(name) > mq.StreamNameBytesMax {
			return false
		}
		f(kind, name, value)
	}
	return true
}

// Split separates the publishing IDs from the stored offsets. ok is false if the list is malformed.
func (ns Names) Split() (sequences, offsets Names, ok bool) {
	ok = ns.each(func(kind byte, name string, value uint64) {
		if kind == namePublisher {
			sequences = sequences.appendName(kind, name, value)
		} else {
			offsets = offsets.appendName(kind, name, value)
		}
	})
	return sequences, offsets, ok
}

func (ns Names) appendName(kind byte, name string, value uint64) Names {
	return fields.AppendUint(fields.AppendString(append(ns, kind), name), value)
}

// Names returns a copy of the publishing IDs and the stored offsets, each in the order of their last change.
func (st *Stream) Names() (lists []Names) {
	add := func(kind byte, ns *nameTable) {
		for e := ns.order.Front(); e != nil; e = e.Next() {
			if len(lists) == 0 || len(lists[len(lists)-1]) >= namesBytes {
				lists = append(lists, nil)
			}
			n, last := e.Value.(*nameEntry), &lists[len(lists)-1]
			*last = last.appendName(kind, n.name, n.value)
		}
	}
	add(namePublisher, &st.publishers)
	add(nameOffset, &st.offsets)
	return lists
}
