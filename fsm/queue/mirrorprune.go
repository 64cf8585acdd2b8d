package queue

import "warren/mq"

// A standby that is far behind prunes its groups between a round's images and its messages: it drops what the
// images no longer have. No later round needs that, because a removed message never returns under its seq.
//
// MirrorPrune drops only the messages of failed rounds, which a promotion would drop too. MirrorPruneCommitted
// destroys the committed instant, so the metadata must first record that the copy is incomplete.

// PrunedStream asks a stream to drop the chunks that its image no longer has.
type PrunedStream struct {
	ID        mq.QueueID
	Command   mq.Content // of the image
	Committed bool       // also drop committed chunks
}

func (s *State) prune(committed bool, fx *Effects) {
	complete, listed := false, map[mq.QueueID]bool{}
	for x := range eachImage(s.mirror.images) {
		switch x.kind {
		case recordGroup:
			complete = x.complete
		case recordDeleted:
			s.pruneDeleted(x.id, committed, fx)
		case recordQueue:
			listed[x.id] = true
			if s.streamMode {
				s.pruneStream(x, committed, fx)
			} else {
				s.pruneQueue(x, committed, fx)
			}
		}
	}
	for _, id := range s.Queues() {
		if complete && !listed[id] {
			s.pruneDeleted(id, committed, fx)
		}
	}
}

func (s *State) pruneDeleted(id mq.QueueID, committed bool, fx *Effects) {
	if committed || s.mirror.uncommitted[id].createdQueue {
		s.deleteMirrored(id, fx)
	}
}

func (s *State) pruneStream(x *image, committed bool, fx *Effects) {
	if len(x.command) > 0 {
		s.markUncommitted(Enqueued{Queue: x.id}) // a promotion deletes a stream that this step creates
		fx.Mirror.Pruned = append(fx.Mirror.Pruned, PrunedStream{x.id, x.command, committed})
	}
}

func (s *State) pruneQueue(x *image, committed bool, fx *Effects) {
	q := s.Queue(x.id)
	if q == nil {
		return
	}
	u, hasUncommitted := s.mirror.uncommitted[x.id]
	switch {
	case committed && !q.isCompacted() && !x.id.IsTransactionQueue(): // an index or a transaction needs its messages
		s.markUncommitted(Enqueued{Queue: x.id, Seq: q.lastSeq + 1}) // later rounds must descend from this one
		s.dropRemoved(q, 1, x, fx)
		if x.attempt != 0 { // the definitions already say where the queue has moved
			q.ensureExtra().attempt, q.phase = x.attempt, x.phase
		}
	case x.phase == phaseFrozen && !u.createdQueue:
		// The queue may return to this group with these seqs, and only an empty queue would ask for them again.
	case hasUncommitted:
		s.dropRemoved(q, u.first, x, fx)
	}
}

// dropRemoved drops the messages from a seq on that an image does not have.
func (s *State) dropRemoved(q *Queue, from mq.Seq, x *image, fx *Effects) {
	final := x.decodeMessages()
	if final == nil {
		return // impossible, because the image was decoded when it arrived
	}
	s.markDirty(q)
	for _, r := range subtractRuns(q.liveRuns(), final.StoredRuns()) {
		q.settle(max(r.First, from), r.Last, &s.bitmaps, fx)
	}
	fx.Mirror.Changed = append(fx.Mirror.Changed, q.id)
}
