package shard

import (
	"warren/broker/admin/backup"
	"warren/fsm/fork"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// undonePageChunks is how many chunks of messages one fork.UndonePage covers.
const undonePageChunks = 4

// inspectQueue calls f with the lock held, if this node leads the queue and that has a state.
func (s *Replica) inspectQueue(id mq.QueueID, f func(*queue.Queue)) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	q := s.state.Queue(id)
	isMoving := q != nil && (q.IsFrozen() || q.IsArriving())
	if s.leader == nil || !s.log.Lease() || isMoving {
		return backup.ErrNotLeader
	}

	if q != nil {
		f(q)
	}
	return nil
}

// RestoredUpTo implements backup.Group.
func (s *Replica) RestoredUpTo(id mq.QueueID, sourceID uint64) (last mq.Seq, _ error) {
	err := s.inspectQueue(id, func(q *queue.Queue) { last = q.RestoredUpTo(sourceID) })
	return last, err
}

// ListUndone implements backup.Group.
func (s *Replica) ListUndone(id mq.QueueID, from mq.Seq) (page fork.UndonePage, _ error) {
	for range undonePageChunks {
		var first mq.Seq
		err := s.inspectQueue(id, func(*queue.Queue) { first, _ = s.nextUndone(id, from) })
		if err != nil || first == 0 {
			return page, err
		}

		read, err := s.loadChunk(segment.QueuedMessages, id, uint64(first))
		if err != nil || read == nil {
			return page, err
		}

		_, last := read.Span()
		for seq := uint64(first); seq <= last; seq++ {
			if read.Has(seq) && read.Record(seq).Flags&queue.Undone != 0 {
				page.Digests = append(page.Digests, fork.Digest(read.Record(seq).Body))
			}
		}
		from = mq.Seq(last) + 1
	}

	page.Next = from
	return page, nil
}
