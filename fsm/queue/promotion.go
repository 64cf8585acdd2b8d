package queue

import "warren/mq"

// markPromoted records that the former primary may have delivered or passed on all present messages.
func (q *Queue) markPromoted() {
	q.raiseMarks(SameMark(q.lastSeq))
	if q.count > 0 {
		q.ensureExtra().promotedAt = q.lastSeq
	}
}

// PredatesPromotion reports whether a live message was in the queue when a standby was promoted after a disaster.
func (q *Queue) PredatesPromotion(seq mq.Seq) bool { return seq <= q.promotedAt() }

func (q *Queue) promotedAt() mq.Seq {
	if q.extra == nil {
		return 0
	}
	return q.extra.promotedAt
}

// restorePromotion reads promotedAt in a snapshot. It returns nil if b is malformed.
func (q *Queue) restorePromotion(b []byte) []byte {
	seq, b := uvarint(b)
	if seq != 0 {
		q.ensureExtra().promotedAt = mq.Seq(seq)
	}
	return b
}

// CommittedLast returns the last seq of a mirrored queue, without the messages that a promotion would drop.
func (s *State) CommittedLast(q *Queue) mq.Seq {
	if first := s.FirstUncommitted(q.id); first != 0 {
		return first - 1
	}
	return q.lastSeq
}
