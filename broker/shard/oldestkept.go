package shard

import (
	"container/heap"
	"math"
	"slices"

	"warren/broker/admin/trash"
	"warren/fsm/meta"
	"warren/fsm/queue"
)

const (
	// Messages that are being erased anyway count before all others. Those that a replay has yet to send go last.
	ageOfErased, ageOfReplayed = 0, math.MaxInt64
	// Large recurring sets have ages below recurringAgeMax, so they push out no other entry. The largest goes first. A small
	// one would free little, and has its age like any other set.
	recurringAgeMax, largeRecurringBytes = 1 << 30, 16 << 20
	// A queue has thousands of sets of acknowledged messages. They are joined into portions of this part of a request.
	ackedPortionDivisor = 64
)

// KeptBytes implements trash.Group.
func (s *Replica) KeptBytes() int64 {
	if s.streams != nil {
		return s.keptStreamBytes(s.host.View())
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bodies.KeptTotal()
}

// OldestKept implements trash.Group. It measures only what it returns, because that takes time for each message.
func (s *Replica) OldestKept(v *meta.View, sinceMs, bytes int64) (portions []trash.Portion) {
	if s.streams != nil {
		return s.oldestKeptOfStreams(v, sinceMs, bytes)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	var oldest keptCursors
	for q := range s.state.KeepingQueues() {
		oldest = s.appendKeptCursors(oldest, v, q)
	}
	oldest = slices.DeleteFunc(oldest, func(c *keptCursor) bool { return c.removedMs() < sinceMs || sinceMs > 0 && c.age == ageOfReplayed })
	heap.Init(&oldest)

	for remaining := bytes; remaining > 0 && len(oldest) > 0; {
		next := oldest[0]
		p := s.takePortion(next, bytes/ackedPortionDivisor)
		portions, remaining = append(portions, p), remaining-p.StoredBytes

		if len(next.acks) == 0 {
			heap.Pop(&oldest)
		} else {
			heap.Fix(&oldest, 0)
		}
	}
	return portions
}

// keptCursor is a set of the trash, or the acknowledged messages of a queue that have not been listed yet.
type keptCursor struct {
	queue *queue.Queue
	age   int64 // see trash.Portion
	set   *queue.TrashedSet
	acks  []queue.TimedSet
}

func (c *keptCursor) removedMs() int64 {
	if c.age != ageOfErased && c.set != nil && c.set.Cause.Recurs() {
		return c.set.SinceMs
	}
	return c.age
}

// appendKeptCursors appends all that a queue keeps, unless it is being undone, or the queue is changing its group.
func (c *core) appendKeptCursors(cursors keptCursors, v *meta.View, q *queue.Queue) keptCursors {
	deletion, isDeleted := c.deletionOf(v, q.ID()), v.IsDeleted(q.ID())
	if !isDeleted && (q.IsFrozen() || q.IsArriving() || c.livesElsewhere(v, q.ID())) {
		return cursors
	}

	for set := range q.TrashedSets() {
		isOfDeletion := set.Entry == queue.DeletionEntry
		switch {
		case isDeleted && deletion == nil, isOfDeletion && isDeleted && deletion.Ended:
			cursors = append(cursors, &keptCursor{queue: q, age: ageOfErased, set: set})
		case set.Cause.Recurs() && set.Weight() >= largeRecurringBytes:
			cursors = append(cursors, &keptCursor{queue: q, age: max(1, recurringAgeMax-int64(set.Weight()>>10)), set: set})
		case set.Weight() == 0: // an undo has taken all its messages
		case q.IsUndoing(set.Entry) && !set.Cause.Recurs():
		case !isOfDeletion:
			cursors = append(cursors, &keptCursor{queue: q, age: set.AtMs, set: set})
		case isDeleted && !v.IsUndoing(deletion): // all its queues go together
			cursors = append(cursors, &keptCursor{queue: q, age: deletion.AtMs, set: set})
		}
	}

	if acks := q.AckedSets(queue.Since(0)); len(acks) > 0 && !isDeleted {
		cursors = append(cursors, &keptCursor{queue: q, age: ageOfAcked(q, &acks[0]), acks: acks})
	}
	return cursors
}

func ageOfAcked(q *queue.Queue, set *queue.TimedSet) int64 {
	if r := q.LatestRecall(); q.IsRecalling() && r.IsReplay && set.ToMs >= r.Period.FromMs {
		return ageOfReplayed
	}
	return set.ToMs
}

// takePortion measures the next messages of a cursor. It takes at least ackedBytes of acknowledged ones, if there are as many.
func (c *core) takePortion(from *keptCursor, ackedBytes int64) trash.Portion {
	q := from.queue
	p := trash.Portion{Queue: q.ID(), Group: c.group, Age: from.age}
	if from.set != nil {
		p.Selection.Entry, p.Cause = from.set.Entry, from.set.Cause
		p.Size = c.measureKept(q.ID(), from.set.IdleSeqs())
		return p
	}

	p.Selection.IsAcked = true
	for {
		size := c.measureKept(q.ID(), from.acks[0].Seqs)
		p.Messages, p.BodyBytes, p.StoredBytes = p.Messages+size.Messages, p.BodyBytes+size.BodyBytes, p.StoredBytes+size.StoredBytes
		p.Selection.Period.ToMs, from.acks = from.acks[0].ToMs, from.acks[1:]
		if len(from.acks) == 0 {
			return p
		}

		from.age = ageOfAcked(q, &from.acks[0])
		reachesReplay := from.age == ageOfReplayed && p.Age != ageOfReplayed
		if p.StoredBytes >= ackedBytes || reachesReplay {
			return p
		}
	}
}

// keptCursors is a heap with the oldest first. All replicas order it equally.
type keptCursors []*keptCursor

func (h keptCursors) Len() int      { return len(h) }
func (h keptCursors) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *keptCursors) Push(x any)   { *h = append(*h, x.(*keptCursor)) }

func (h keptCursors) Less(i, j int) bool {
	return h[i].age < h[j].age || h[i].age == h[j].age && h[i].queue.ID() < h[j].queue.ID()
}

func (h *keptCursors) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
