package stream

import (
	"warren/internal/fields"
	"warren/mq"
)

// ImportProgress is the progress of a restore into a stream.
type ImportProgress struct {
	Source uint64 // identifies the backup, and the stream in it
	Steps  uint64 // the number of parts imported
	Next   uint64 // the stream's next offset after the last imported part
}

// Layout lists the stored fields.
func (p *ImportProgress) Layout(c *fields.Codec) { c.Uint(&p.Source, &p.Steps, &p.Next) }

// Import returns the command that restores one part of a backup, reusing buf. A stream ignores the command
// unless the part is the next one in sequence, so the sender must read the outcome from
// Stream.ImportProgress.
func Import(buf []byte, source uint64, p Part) mq.Content {
	return p.Append(fields.AppendUint(beginCommand(buf, commandImport), source))
}

// ImportProgress returns the progress of the stream's restore. It is zero if there has been none.
func (st *Stream) ImportProgress() ImportProgress { return st.importProgress }

// CanImport reports whether a stream with this progress and the given next offset can import more parts of
// source. That requires that all of the stream's messages came from source. Retention does not affect the
// result.
func (i ImportProgress) CanImport(source, next uint64) bool {
	return next == i.Next && (i.Steps == 0 || i.Source == source)
}

// importPart applies a part only if it is the next step. ImportProgress.Steps therefore proves that every
// earlier part is in the stream, once and at its original offsets, despite retries, lost commands and
// concurrent publishes.
func (st *Stream) importPart(at LogEntry, source uint64, p Part, fx *Effects) {
	if !st.importProgress.CanImport(source, st.nextOffset) || p.Step != st.importProgress.Steps {
		return
	}
	if p.Chunk == nil {
		p.Names.each(st.importName)
	} else if !st.importChunk(at, p, fx) {
		return
	}
	st.importProgress = ImportProgress{Source: source, Steps: p.Step + 1, Next: st.nextOffset}
}

func (st *Stream) importChunk(at LogEntry, p Part, fx *Effects) bool {
	h := p.Chunk.Header()
	switch last := st.lastSegment(); {
	case last == nil:
		st.nextOffset = h.First // the first chunk may begin at any offset
	case !CanFollow(st.nextOffset, h.First) || h.TimeMs < last.LastMs:
		return false
	}
	st.skipTo(h.First)
	st.beginChunk(at, h, fx)
	fx.Writes[st.openWrite].Chunk = p.Chunk
	st.nextOffset, st.openIndex = h.Next(), 0 // closes the chunk
	return true
}

// importName imports a publishing ID or a stored offset. It does not overwrite an offset that a consumer has
// stored meanwhile, because the backup's offset could make that consumer skip messages.
func (st *Stream) importName(kind byte, name string, value uint64) {
	if kind == namePublisher {
		st.publishers.put(name, value)
	} else if _, stored := st.offsets.get(name); !stored {
		st.offsets.put(name, value)
	}
}
