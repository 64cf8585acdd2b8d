package queue

import (
	"cmp"
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// addPiece adds bytes of the round's records, and reports whether they are well formed.
func (s *State) addPiece(piece []byte, fx *Effects) bool {
	m := s.mirror
	for len(piece) > 0 {
		size := recordSize(m.partial)
		if len(m.partial) == 0 {
			size = recordSize(piece)
		}
		if size > recordBytesMax {
			return false
		}
		lacking := int(size) - len(m.partial)
		n := min(lacking, len(piece))
		m.partial = append(slices.Grow(m.partial, lacking), piece[:n]...)
		piece = piece[n:]
		if uint64(len(m.partial)) < recordSize(m.partial) {
			continue
		}
		record := m.partial
		m.partial = nil
		if !s.addRecord(record, fx) {
			return false
		}
	}
	return true
}

func (s *State) addRecord(record []byte, fx *Effects) bool {
	p := fields.Read(record[recordSizeBytes:])
	switch p.Byte() {
	case recordPatch:
		return s.addPatch(&p)
	case recordMessage:
		m, ok := readMessageRecord(&p)
		return ok && s.addUncommitted(m, fx)
	}
	x, ok := parseImage(record)
	if !ok || (x.kind == recordQueue && !s.acceptImage(&x)) {
		return false
	}
	if x.kind == recordGroup && !s.acceptLineage(x.lineage) {
		return false
	}
	s.mirror.images = append(s.mirror.images, record...)
	return true
}

// acceptImage reports whether a queue's image that has just arrived is valid.
func (s *State) acceptImage(x *image) bool {
	final := s.decodeImage(x)
	if final != nil {
		s.noteKept(final)
	}
	return final != nil
}

// addUncommitted appends a message at its seq, and reports whether that seq is possible.
func (s *State) addUncommitted(m Enqueued, fx *Effects) bool {
	if s.streamMode {
		s.markUncommitted(m)
		fx.Streamed = append(fx.Streamed, m)
		return true
	}
	position := s.mirrorPosition(m.Queue)
	hasLive := position != 0 && s.Queue(m.Queue).count > 0
	if m.Seq <= position || (hasLive && uint64(m.Seq)>>chunkBits-s.Queue(m.Queue).base >= chunksMax) {
		return false
	}
	q := s.markUncommitted(m)
	if position == 0 {
		q.lastSeq, q.front = m.Seq-1, m.Seq
		fx.Mirror.Emptied = append(fx.Mirror.Emptied, q.id)
	}
	q.skipTo(m.Seq-1, &s.bitmaps)
	q.push(&s.bitmaps)
	fx.Mirror.Appended = append(fx.Mirror.Appended, m)
	if n := len(fx.Mirror.Changed); n == 0 || fx.Mirror.Changed[n-1] != q.id {
		fx.Mirror.Changed = append(fx.Mirror.Changed, q.id)
	}
	return true
}

func (s *State) markUncommitted(m Enqueued) *Queue {
	if _, marked := s.mirror.uncommitted[m.Queue]; !marked {
		s.mirror.uncommitted[m.Queue] = uncommitted{first: m.Seq, createdQueue: s.Queue(m.Queue) == nil}
	}
	return s.ensureQueue(m.Queue)
}

// mirrorPosition returns the seq after which a queue needs the primary's messages. An empty queue takes all of
// them, because it may have left this group and returned.
func (s *State) mirrorPosition(id mq.QueueID) mq.Seq {
	if q := s.Queue(id); q != nil && !q.storesNothing() {
		return q.lastSeq
	}
	return 0
}

// Want asks a primary for the messages of a queue from a seq on, or for those of a stream from an offset on.
type Want struct {
	Queue mq.QueueID
	From  uint64
}

// Wants returns what the round's images still lack. The round may be committed only if that is nothing.
// ofStream answers for a stream, given the command of its image.
func (s *State) Wants(ofStream func(mq.QueueID, mq.Content) (from uint64, lacking bool)) (wants []Want) {
	for x := range eachImage(s.mirror.images) {
		if x.kind != recordQueue {
			continue
		}
		from, lacking := uint64(s.mirrorPosition(x.id))+1, false
		if s.streamMode {
			from, lacking = ofStream(x.id, x.command)
		} else {
			final := x.decodeMessages()
			lacking = final == nil || !cmp.Or(s.Queue(x.id), &Queue{}).hasMessagesOf(final)
		}
		if lacking {
			wants = append(wants, Want{x.id, from})
		}
	}
	return wants
}

func (s *State) commitRound(fx *Effects) {
	complete, listed := false, map[mq.QueueID]bool{}
	for x := range eachImage(s.mirror.images) {
		switch x.kind {
		case recordGroup:
			complete, s.sourceID, s.lastTicket = x.complete, x.sourceID, x.lastTicket
			s.lineage.Extend(x.lineage)
		case recordDeleted:
			s.deleteMirrored(x.id, fx)
		case recordQueue:
			listed[x.id] = true
			s.installImage(x, fx)
		}
	}
	if complete {
		for _, id := range s.Queues() {
			if !listed[id] {
				s.deleteMirrored(id, fx)
			}
		}
	}
	s.mirror.keptSeqs = nil
	s.tombstones = nil // they refuse late batches, as the fence does
}

func (s *State) installImage(x *image, fx *Effects) {
	q, final := s.ensureQueue(x.id), s.decodeImage(x)
	if final == nil || !q.hasMessagesOf(final) {
		return // impossible if Wants was empty, and no live message may lack its body
	}
	s.replaceQueue(q, final, fx)
	delete(s.mirror.uncommitted, x.id)
	s.mirror.setBase(x.id, x.base)
	fx.Mirror.Changed = append(fx.Mirror.Changed, x.id)
	if q.storesNothing() {
		fx.Mirror.Emptied = append(fx.Mirror.Emptied, x.id)
	}
	if s.streamMode && len(x.command) > 0 {
		fx.Streamed = append(fx.Streamed, Enqueued{Queue: x.id, Flags: StreamCommand, Content: x.command})
	}
}

// deleteMirrored deletes a queue, even if it has handovers.
func (s *State) deleteMirrored(id mq.QueueID, fx *Effects) {
	if q := s.Queue(id); q != nil {
		q.settle(1, q.lastSeq, &s.bitmaps, fx)
		s.delete(id, fx)
	}
	delete(s.mirror.uncommitted, id)
	delete(s.mirror.bases, id)
}

func (s *State) dropUncommitted(id mq.QueueID, fx *Effects) {
	fx.Mirror.RolledBack = append(fx.Mirror.RolledBack, id)
	u := s.mirror.uncommitted[id]
	if u.createdQueue {
		s.deleteMirrored(id, fx)
		return
	}
	q := s.ensureQueue(id)
	q.settle(u.first, q.lastSeq, &s.bitmaps, fx)
}
