package stream

import (
	"hash/crc32"
	"slices"

	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
	"warren/mq/chunk"
)

// The segments that a changed policy trims at once stay in a KeptSet, where readers, sizes and backups do not see
// them. An undo puts them in front of the stream again. If the stream no longer begins where they end, or another
// stream is to have them, the group's leader appends them there instead, and records its progress in a Join.
//
// A deleted stream that the trash keeps is an ordinary stream here; only the metadata know of its deletion. All
// commands of this file may be repeated.

// KeptSet holds the segments that one policy has trimmed.
type KeptSet struct {
	queue.Trashing
	AtMs     int64
	Segments []Segment // sealed, and at least one
	End      uint64    // the first offset of the segment that followed them
	Join     Join
	// IsJoining is set while an undo appends the set to Join.Into.
	IsJoining bool
}

// Join is how far kept messages have been appended to a stream. The destination removes duplicates itself, so Next
// only saves a new leader from sending them again. Into is recorded before the first message is sent, and stays when
// the undo stops, so it names the stream that may have some of the messages.
type Join struct {
	Into mq.QueueID
	Next uint64 // the destination has the messages before this offset
}

// trash is the part of a Stream that serves the trash.
type trash struct {
	sets         []KeptSet // oldest first
	policySerial uint64    // see Stream.PolicySerial

	deletion     mq.TrashID // the entry to which deletionJoin belongs
	deletionJoin Join
}

// TrimObserved is like Trim, for a stream that was seen to begin at the offset from. It has no effect if an undo has
// returned earlier segments since, because these were not part of the decision.
func TrimObserved(from, first uint64) mq.Content {
	return trashCommand{kind: commandTrimObserved, from: from, first: first}.encode()
}

// TrimToTrash is like Trim, but keeps the segments. serial dates the policy's change. Only the first command for a
// change has an effect, even if it trims nothing.
func TrimToTrash(first, serial uint64, t *queue.Trashing) mq.Content {
	return trashCommand{kind: commandTrimToTrash, first: first, serial: serial, trashing: *t}.encode()
}

// Undo returns the command that puts a set back at its offsets or, if that is not possible, starts to append it to a
// stream. It has no effect on a set that is being appended.
func Undo(entry mq.TrashID, into mq.QueueID) mq.Content {
	return trashCommand{kind: commandUndo, entry: entry, join: Join{Into: into}}.encode()
}

// StopJoin returns the command that stops appending a set to a stream. The whole set stays kept.
func StopJoin(entry mq.TrashID, into mq.QueueID) mq.Content {
	return trashCommand{kind: commandStopJoin, entry: entry, join: Join{Into: into}}.encode()
}

// SetJoined returns the command that records the progress of a set's undo. It erases the set at the end.
func SetJoined(entry mq.TrashID, j Join) mq.Content {
	return trashCommand{kind: commandSetJoined, entry: entry, join: j}.encode()
}

// DeletionJoined returns the command that records how far a deleted stream has been appended to another.
func DeletionJoined(entry mq.TrashID, j Join) mq.Content {
	return trashCommand{kind: commandDeletionJoined, entry: entry, join: j}.encode()
}

// Erase returns the command that removes a set with its files. With sparesUndo, it leaves one that is being appended.
func Erase(entry mq.TrashID, sparesUndo bool) mq.Content {
	return trashCommand{kind: commandErase, entry: entry, sparesUndo: sparesUndo}.encode()
}

// trashCommand is any of the commands above. Its kind selects the fields.
type trashCommand struct {
	kind                byte
	from, first, serial uint64
	trashing            queue.Trashing
	entry               mq.TrashID
	join                Join
	sparesUndo          bool
}

func (x *trashCommand) layout(c *fields.Codec) {
	switch x.kind {
	case commandTrimObserved:
		c.Uint(&x.from, &x.first)
	case commandTrimToTrash:
		c.Uint(&x.first, &x.serial)
		x.trashing.Layout(c)
	case commandUndo, commandStopJoin:
		c.Uint(&x.entry)
		c.Uint(&x.join.Into)
	case commandSetJoined, commandDeletionJoined:
		c.Uint(&x.entry)
		x.join.layout(c)
	case commandErase:
		c.Uint(&x.entry)
		c.Bool(&x.sparesUndo)
	default:
		c.Require(false)
	}
}

func (x trashCommand) encode() mq.Content { return fields.Encode(beginCommand(nil, x.kind), x.layout) }

// applyTrashCommand reports whether the command is one of this file, and well formed.
func (s *State) applyTrashCommand(at LogEntry, id mq.QueueID, kind byte, body []byte, fx *Effects) bool {
	x := trashCommand{kind: kind}
	if fields.DecodeAll(body, x.layout) != nil {
		return false
	}

	switch st := s.ensureStream(id); kind {
	case commandTrimObserved:
		st.trimObserved(x.from, x.first, fx)
	case commandTrimToTrash:
		st.trimToTrash(at, x.first, x.serial, x.trashing)
	case commandUndo:
		st.undo(x.entry, x.join.Into)
	case commandStopJoin:
		st.stopJoin(x.entry, x.join.Into)
	case commandSetJoined:
		st.advanceSetJoin(x.entry, x.join, fx)
	case commandDeletionJoined:
		st.advanceDeletionJoin(x.entry, x.join)
	case commandErase:
		st.erase(x.entry, x.sparesUndo, fx)
	}
	return true
}

func (st *Stream) trimObserved(from, first uint64, fx *Effects) {
	if st.Stats().First >= from {
		st.trim(first, fx)
	}
}

func (st *Stream) trimToTrash(at LogEntry, first, serial uint64, t queue.Trashing) {
	if serial <= st.trash.policySerial || st.KeptSet(t.Entry) != nil {
		return
	}
	st.trash.policySerial = serial

	if segments := st.detachBelow(first); len(segments) > 0 {
		st.trash.sets = append(st.trash.sets, KeptSet{Trashing: t, AtMs: at.NowMs, Segments: segments, End: st.segments[0].First})
	}
}

func (st *Stream) undo(entry mq.TrashID, into mq.QueueID) {
	switch set := st.KeptSet(entry); {
	case set == nil || set.IsJoining:
	case into == st.id && st.CanPutBack(set):
		st.segments, st.bytes = slices.Concat(set.Segments, st.segments), st.bytes+set.Bytes()
		st.removeSet(entry)
	case into == set.Join.Into:
		set.IsJoining = true
	default:
		set.Join, set.IsJoining = Join{Into: into}, true
	}
}

func (st *Stream) stopJoin(entry mq.TrashID, into mq.QueueID) {
	if set := st.KeptSet(entry); set != nil && set.Join.Into == into {
		set.IsJoining = false
	}
}

func (st *Stream) advanceSetJoin(entry mq.TrashID, j Join, fx *Effects) {
	set := st.KeptSet(entry)
	if set == nil || !set.IsJoining || set.Join.Into != j.Into {
		return
	}

	set.Join.Next = max(set.Join.Next, st.lastGap.Skip(j.Next))
	if set.Join.Next >= set.End {
		st.erase(entry, false, fx)
	}
}

// advanceDeletionJoin may be passed the progress of an earlier undo. That only makes the current one start again.
func (st *Stream) advanceDeletionJoin(entry mq.TrashID, j Join) {
	j.Next = max(j.Next, st.JoinedOffset(entry, j.Into))
	st.trash.deletion, st.trash.deletionJoin = entry, j
}

func (st *Stream) erase(entry mq.TrashID, sparesUndo bool, fx *Effects) {
	if set := st.KeptSet(entry); set != nil && !(sparesUndo && set.IsJoining) {
		st.group.removeSegments(set.Segments, fx)
		st.removeSet(entry)
	}
}

func (st *Stream) removeSet(entry mq.TrashID) {
	st.trash.sets = slices.DeleteFunc(st.trash.sets, func(set KeptSet) bool { return set.Entry == entry })
}

func (st *Stream) clearTrash(fx *Effects) {
	st.group.removeSegments(st.KeptSegments(), fx)
	st.trash = trash{}
}

// KeptSets returns the stream's sets, oldest first. They are valid until the state changes, and must not be changed.
func (st *Stream) KeptSets() []KeptSet { return st.trash.sets }

// KeptSet returns one of KeptSets, or nil.
func (st *Stream) KeptSet(entry mq.TrashID) *KeptSet {
	for i := range st.trash.sets {
		if st.trash.sets[i].Entry == entry {
			return &st.trash.sets[i]
		}
	}
	return nil
}

// KeptSegments returns the files of all sets.
func (st *Stream) KeptSegments() (segments []Segment) {
	for i := range st.trash.sets {
		segments = append(segments, st.trash.sets[i].Segments...)
	}
	return segments
}

// Keeps reports whether a segment is in one of the stream's sets. st may be nil.
func (st *Stream) Keeps(id chunk.SegmentID) bool {
	return st != nil && slices.ContainsFunc(st.KeptSegments(), func(s Segment) bool { return s.SegmentID == id })
}

// PolicySerial returns the serial of the latest TrimToTrash. Later trims for that policy are ordinary retention.
func (st *Stream) PolicySerial() uint64 { return st.trash.policySerial }

// Adjoins reports whether the stream begins where a set ends.
func (st *Stream) Adjoins(set *KeptSet) bool {
	return len(st.segments) > 0 && st.segments[0].First == set.End
}

// CanPutBack reports whether a set can return to its offsets. One that the stream has begun to append would be in it twice.
func (st *Stream) CanPutBack(set *KeptSet) bool { return st.Adjoins(set) && set.Join.Into != st.id }

// JoinedInto returns the stream to which the undo of a deletion has begun to append this one, or 0.
func (st *Stream) JoinedInto(deletion mq.TrashID) mq.QueueID {
	if st.trash.deletion != deletion {
		return 0
	}
	return st.trash.deletionJoin.Into
}

// JoinedOffset returns the offset before which the undo of a deletion has appended the stream to another.
func (st *Stream) JoinedOffset(deletion mq.TrashID, into mq.QueueID) uint64 {
	if st.trash.deletion != deletion || st.trash.deletionJoin.Into != into {
		return 0
	}
	return st.trash.deletionJoin.Next
}

// MessagesBetween returns how many messages the stream has had from the offset first up to, but without, end.
func (st *Stream) MessagesBetween(first, end uint64) uint64 {
	all := mq.StreamStats{Next: st.nextOffset, LastGap: st.lastGap}
	return all.MessagesFrom(min(first, end)) - all.MessagesFrom(end)
}

// First returns the set's first offset.
func (set *KeptSet) First() uint64 { return set.Segments[0].First }

// Bytes returns the size of the set's files.
func (set *KeptSet) Bytes() int64 { return bytesOf(set.Segments) }

func bytesOf(segments []Segment) (bytes int64) {
	for i := range segments {
		bytes += segments[i].Bytes
	}
	return bytes
}

func (st *Stream) hasTrash() bool {
	return len(st.trash.sets) > 0 || st.trash.policySerial != 0 || st.trash.deletion != 0 || st.trash.deletionJoin != Join{}
}

func (st *Stream) digestTrash() uint64 {
	if !st.hasTrash() {
		return 0
	}
	return mix(uint64(st.id), uint64(crc32.ChecksumIEEE(fields.Encode(nil, st.trashLayout))))
}

func (st *Stream) trashLayout(c *fields.Codec) {
	t := &st.trash
	c.Uint(&t.policySerial)
	c.Uint(&t.deletion)
	t.deletionJoin.layout(c)

	c.List(&t.sets, func(set *KeptSet, c *fields.Codec) {
		set.Trashing.Layout(c)
		c.Int(&set.AtMs)
		c.Uint(&set.End)
		set.Join.layout(c)
		c.Bool(&set.IsJoining)
		st.segmentsLayout(c, &set.Segments, set.End)

		isFirstOfEntry := st.KeptSet(set.Entry) == set
		c.Require(isFirstOfEntry && len(set.Segments) > 0 && set.End <= st.Stats().First)
	})
}

func (j *Join) layout(c *fields.Codec) {
	c.Uint(&j.Into)
	c.Uint(&j.Next)
}
