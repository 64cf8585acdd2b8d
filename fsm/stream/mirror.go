package stream

import (
	"warren/internal/fields"
	"warren/mq"
	"warren/mq/chunk"
)

// A standby must be able to drop the chunks of a round that is never committed, but a segment cannot be
// truncated, because snapshots link to it. The chunks therefore wait in a staging stream, whose segments are
// named like those of the stream itself. A commit copies them if they are few, and otherwise adopts their files.
//
// A standby has no kept sets. If an undo returns one to the primary's stream, the standby stages that whole stream again,
// and the commit replaces its own.

// copyBytesMax is the size up to which staged chunks are copied. It determines the file layout.
const copyBytesMax = 32 << 20

func stagingID(id mq.QueueID) mq.QueueID { return id.TransactionQueue() }

// BeginStageCommand begins the command that stages a chunk, reusing buf. The caller appends the chunk.
func BeginStageCommand(buf []byte) []byte { return beginCommand(buf, commandStage) }

// MirrorCommand returns the command that commits a standby's staged chunks, and gives its stream the other
// state of st:
//
//	next | first | segment bytes | u8 filter bytes | imported: source | steps | next | publishers | offsets
//	| gaps, if it has any
func (st *Stream) MirrorCommand() mq.Content {
	b := appendUints(beginCommand(nil, commandMirror), st.nextOffset, st.Stats().First, uint64(st.config.SegmentBytes))
	b = appendUints(append(b, st.config.FilterBytes), st.importProgress.Source, st.importProgress.Steps, st.importProgress.Next)
	b = st.offsets.appendTo(st.publishers.appendTo(b))
	if st.hasGaps() {
		b = st.appendGaps(b)
	}
	return b
}

// Lacks reports whether chunks must be staged before a MirrorCommand, which may be empty, and from which offset.
func (s *State) Lacks(id mq.QueueID, command mq.Content) (from uint64, lacking bool) {
	if len(command) == 0 {
		return 0, false
	}

	p := fields.Read(command.Body())
	kind, next, first := p.Byte(), p.Uint(), p.Uint()
	committed, staged := s.Stream(id).Stats(), s.Stream(stagingID(id)).Stats()

	switch {
	case staged.Segments > 0 && staged.First <= first: // the staged chunks alone become the stream
		from = staged.Next
	case committed.Segments > 0 && committed.First > first: // an undo has returned earlier chunks
		from = first
	case staged.Segments > 0 && (committed.Segments == 0 || !CanFollow(committed.Next, staged.First)):
		from = first // likewise, since they were staged
	default:
		from = max(committed.Next, staged.Next)
	}
	return from, kind != commandMirror || next != from
}

func (s *State) stageChunk(at LogEntry, id mq.QueueID, c chunk.Chunk, fx *Effects) {
	next, first := s.Stream(stagingID(id)).Stats().Next, c.Header().First
	if first > next && !CanFollow(next, first) {
		s.DropStaged(id, fx) // the primary's retention has removed them, and the chunks in between
	}
	if first < s.Stream(stagingID(id)).Stats().First {
		s.DropStaged(id, fx) // an undo has returned earlier chunks
	}
	config := s.ensureStream(id).config
	staged := s.ensureStream(stagingID(id))
	staged.config = config
	staged.importChunk(at, Part{Chunk: c}, fx) // Lacks reports a failure
}

// DropStaged removes the staged chunks of a stream.
func (s *State) DropStaged(id mq.QueueID, fx *Effects) { s.Delete(stagingID(id), fx) }

func (s *State) applyMirrorCommand(id mq.QueueID, p *fields.Reader, fx *Effects) (ok bool) {
	_, first, config := p.Uint(), p.Uint(), readConfig(p)
	progress := ImportProgress{Source: p.Uint(), Steps: p.Uint(), Next: p.Uint()}
	if p.Err() != nil {
		return false
	}
	st := s.ensureStream(id)
	st.clearTrash(fx) // of a former primary, which would not learn of its erasure
	st.config, st.importProgress = config, progress
	st.publishers, st.offsets = nameTable{}, nameTable{}
	st.publishers.restore(p)
	st.offsets.restore(p)
	s.CommitStaged(id, fx)
	st.trim(first, fx) // also if retention has made what CommitStaged took for a gap
	st.resumeOffset, st.lastGap = 0, nil
	if p.More() {
		st.restoreGaps(p)
	}
	return p.Done() == nil
}

// CommitStaged appends the staged chunks to their stream.
func (s *State) CommitStaged(id mq.QueueID, fx *Effects) {
	fx.Mirrored = append(fx.Mirrored, id)
	staged := s.Stream(stagingID(id))
	if staged == nil {
		return
	}
	st := s.ensureStream(id)
	if staged.nextOffset < st.nextOffset { // a promotion has interrupted the second copy of the stream
		s.DropStaged(id, fx)
		return
	}

	first := staged.Stats().First
	if CanFollow(st.nextOffset, first) {
		st.skipTo(first)
	} else { // the primary's retention has removed all that st has, or the staged chunks include it
		s.removeSegments(st.segments, fx)
		st.segments, st.marks, st.bytes = nil, nil, 0
	}
	last := st.lastSegment()
	if last != nil && !st.endsInGap() && last.End < st.sealBytes() && len(staged.segments) == 1 && staged.bytes <= copyBytesMax {
		st.copySegment(staged.segments[0], staged.marks, fx)
	} else {
		st.sealLastSegment(fx)
		st.segments, st.marks = append(st.segments, staged.segments...), staged.marks
		st.bytes += staged.bytes
		staged.segments = nil
	}
	for _, g := range staged.openedGaps() {
		st.addGap(g.From, g.To)
	}
	st.nextOffset, st.lastChunk = staged.nextOffset, staged.lastChunk
	s.DropStaged(id, fx)
}

// copySegment appends the chunks of source to the last segment.
func (st *Stream) copySegment(source Segment, marks []chunk.Mark, fx *Effects) {
	last := st.lastSegment()
	for _, m := range marks {
		m.Position += last.End - int64(chunk.SegmentHeadBytes)
		if m.Position-st.marks[len(st.marks)-1].Position >= markBytes {
			st.marks = append(st.marks, m)
		}
	}
	fx.addWrite(last.SegmentID, last.End).Source = &source
	last.LastMs = source.LastMs
	st.growLastSegment(int(source.End) - chunk.SegmentHeadBytes)
}
