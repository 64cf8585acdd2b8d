package stream

import (
	"errors"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/chunk"
)

// A command is sent as the body of a message with the flag queue.StreamCommand. It therefore has the
// guarantees of a message: it is applied once, in its node's order, and may be sent in parts.
const (
	commandPublish     = 1  // reference | { uvarint ID | u8 has filter | filter, if it has one | entry }*
	commandStoreOffset = 2  // name | uvarint offset
	commandConfigure   = 3  // uvarint segment bytes | u8 filter bytes
	commandTrim        = 4  // uvarint first offset
	commandImport      = 5  // uvarint source | Part
	commandRaiseOffset = 6  // name | uvarint offset
	commandStage       = 7  // chunk
	commandMirror      = 8  // see Stream.MirrorCommand
	commandRescue      = 12 // chunk

	// See trash.go.
	commandTrimObserved   = 13 // uvarint from | uvarint first offset
	commandTrimToTrash    = 14 // uvarint first offset | uvarint serial | queue.Trashing
	commandUndo           = 15 // uvarint entry | uvarint into
	commandStopJoin       = 16 // uvarint entry | uvarint into
	commandSetJoined      = 17 // uvarint entry | uvarint into | uvarint next
	commandDeletionJoined = 18 // uvarint entry | uvarint into | uvarint next
	commandErase          = 19 // uvarint entry | bool spares an undo
)

// SegmentBytesMax is the largest configured size of a segment, as in RabbitMQ.
const SegmentBytesMax = 3_000_000_000

var errCommand = errors.New("stream command is malformed")

func beginCommand(buf []byte, kind byte) []byte {
	return append(mq.ContentIn(buf, "", "", nil), kind)
}

// Publish returns the command that appends entries, reusing buf. See mq.Stream.Append.
func Publish(buf []byte, reference string, entries []mq.StreamEntry) mq.Content {
	b := fields.AppendString(beginCommand(buf, commandPublish), reference)
	for i := range entries {
		e := &entries[i]
		if b = fields.AppendBool(fields.AppendUint(b, e.ID), e.Filter != nil); e.Filter != nil {
			b = fields.AppendBytes(b, e.Filter)
		}
		b = append(b, e.Entry...)
	}
	return b
}

// StoreOffset returns the command that stores an offset. The last one wins, even if it is lower.
func StoreOffset(name string, offset uint64) mq.Content {
	return fields.AppendUint(fields.AppendString(beginCommand(nil, commandStoreOffset), name), offset)
}

// RaiseOffset is like StoreOffset, but records a consumer's progress. It lowers a stored offset only if that
// offset is beyond the end of the stream. A delayed command from a former consumer therefore cannot rewind
// the current consumer.
func RaiseOffset(name string, offset uint64) mq.Content {
	return fields.AppendUint(fields.AppendString(beginCommand(nil, commandRaiseOffset), name), offset)
}

// Configure returns the command that sets the Config of later chunks.
func Configure(c Config) mq.Content {
	return fields.Encode(beginCommand(nil, commandConfigure), c.layout)
}

// Trim returns the command that removes the sealed segments whose offsets are all below first.
// Offsets are never reused, so it removes the same messages however late it is applied.
func Trim(first uint64) mq.Content { return fields.AppendUint(beginCommand(nil, commandTrim), first) }

// Command applies a command. A malformed one changes nothing. fx aliases the bytes of command.
func (s *State) Command(at LogEntry, id mq.QueueID, command mq.Content, fx *Effects) error {
	p := fields.Read(command.Body())
	switch kind := p.Byte(); kind {
	case commandPublish:
		if reference := p.Text(); p.Err() == nil && len(reference) <= mq.StreamNameBytesMax && eachEntry(p, func(mq.StreamEntry) {}) {
			s.ensureStream(id).publish(at, reference, p, fx)
			return nil
		}
	case commandStoreOffset, commandRaiseOffset:
		if name, offset := p.Text(), p.Uint(); p.Done() == nil && len(name) <= mq.StreamNameBytesMax {
			st := s.ensureStream(id)
			if stored, _ := st.offsets.get(name); kind == commandStoreOffset || offset >= stored || stored > st.nextOffset {
				st.offsets.put(name, offset)
			}
			return nil
		}
	case commandConfigure:
		var c Config
		if fields.DecodeAll(p.Rest(), c.layout) == nil {
			s.ensureStream(id).config = c
			return nil
		}
	case commandTrim:
		if first := p.Uint(); p.Done() == nil {
			s.ensureStream(id).trim(first, fx)
			return nil
		}
	case commandStage:
		if isValidChunk(p.Rest()) {
			s.stageChunk(at, id, p.Rest(), fx)
			return nil
		}
	case commandMirror:
		if s.applyMirrorCommand(id, p.Rest(), fx) {
			return nil
		}
	case commandRescue:
		if isValidChunk(p.Rest()) {
			s.ensureStream(id).appendRescued(at, p.Rest(), fx)
			return nil
		}
	case commandImport:
		source := p.Uint()
		if part, err := ParsePart(p.Rest()); err == nil {
			s.ensureStream(id).importPart(at, source, part, fx)
			return nil
		}
	default:
		if s.applyTrashCommand(at, id, kind, p.Rest(), fx) {
			return nil
		}
	}
	return errCommand
}

func (cfg *Config) layout(c *fields.Codec) {
	c.UpTo(SegmentBytesMax, &cfg.SegmentBytes)
	c.Byte(&cfg.FilterBytes)
}

// eachEntry calls f for the entries of a publish, and reports whether all are well formed.
func eachEntry(p fields.Reader, f func(mq.StreamEntry)) bool {
	for p.More() {
		e := mq.StreamEntry{ID: p.Uint()}
		if p.Bool() {
			if e.Filter = p.Bytes(); e.Filter == nil {
				e.Filter = []byte{}
			}
		}
		entry, rest, ok := chunk.SplitEntry(p.Rest())
		if !ok {
			return false
		}
		e.Entry = entry
		f(e)
		p.Skip(rest)
	}
	return p.Err() == nil
}

// publish appends entries, except for those that a named publisher has sent before. The check is here,
// not at the home node, because only the log orders the publishes that two nodes make for one reference.
func (st *Stream) publish(at LogEntry, reference string, entries fields.Reader, fx *Effects) {
	highestID, known := st.publishers.get(reference)
	firstOffset := st.nextOffset
	eachEntry(entries, func(e mq.StreamEntry) {
		if reference == "" || !known || e.ID > highestID {
			highestID, known = e.ID, true
			st.addEntry(at, chunk.Wire, chunk.Record{Data: e.Entry, Filter: e.Filter}, e.Entry.Records(), fx)
		}
	})
	if reference != "" && st.nextOffset != firstOffset {
		st.publishers.put(reference, highestID)
	}
}
