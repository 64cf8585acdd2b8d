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

// mirrorHead begins a MirrorCommand. The stream's names follow, and its gaps if it has any.
type mirrorHead struct {
	next, first uint64
	config      Config
	progress    ImportProgress
}

func (h *mirrorHead) layout(c *fields.Codec) {
	c.Uint(&h.next, &h.first)
	h.config.layout(c)
	h.progress.Layout(c)
}

// readMirrorHead fails if a command is no MirrorCommand.
func readMirrorHead(command mq.Content) (h mirrorHead, ok bool) {
	p := fields.Read(command.Body())
	kind := p.Byte()
	p.Decode(h.layout)
	return h, kind == commandMirror && p.Err() == nil
}

func (st *Stream) namesLayout(c *fields.Codec) {
	st.publishers.layout(c)
	st.offsets.layout(c)
}

// MirrorCommand returns the command that commits a standby's staged chunks, and gives its stream the other
// state of st.
func (st *Stream) MirrorCommand() mq.Content {
	head := mirrorHead{next: st.nextOffset, first: st.Stats().First, config: st.config, progress: st.importProgress}
	return fields.Encode(beginCommand(nil, commandMirror), func(c *fields.Codec) {
		head.layout(c)
		st.namesLayout(c)
		if st.hasGaps() {
			st.gapsLayout(c)
		}
	})
}

// Lacks reports whether chunks must be staged before a MirrorCommand, which may be empty, and from which offset.
func (s *State) Lacks(id mq.QueueID, command mq.Content) (from uint64, lacking bool) {
	if len(command) == 0 {
		return 0, false
	}

	head, ok := readMirrorHead(command)
	first := head.first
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
	return from, !ok || head.next != from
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

func (s *State) applyMirrorCommand(id mq.QueueID, body []byte, fx *Effects) (ok bool) {
	p := fields.Read(body)
	var head mirrorHead
	p.Decode(head.layout)
	if p.Err() != nil {
		return false
	}
	st := s.ensureStream(id)
	st.clearTrash(fx) // of a former primary, which would not learn of its erasure
	st.config, st.importProgress = head.config, head.progress
	st.publishers, st.offsets = nameTable{}, nameTable{}
	p.Decode(st.namesLayout)
	s.CommitStaged(id, fx)
	st.trim(head.first, fx) // also if retention has made what CommitStaged took for a gap
	st.resumeOffset, st.lastGap = 0, nil
	if p.More() {
		p.Decode(st.gapsLayout)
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
