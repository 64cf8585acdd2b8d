package shard

import (
	"container/heap"
	"slices"

	"warren/broker/admin/trash"
	"warren/fsm/meta"
	"warren/fsm/queue"
)

const (
	// Large recurring sets have ages below recurringAgeMax, so they push out no other entry. The largest goes first. A small
	// one would free little, and has its age like any other set.
	recurringAgeMax = 1 << 30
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
func (s *Replica) OldestKept(v *meta.View, order trash.Order, bytes int64) (portions []trash.Portion) {
	if s.streams != nil {
		return s.oldestKeptOfStreams(v, order, bytes)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	oldest := slices.DeleteFunc(s.keptCursors(v), func(c *keptCursor) bool { return order.SinceMs > 0 && !c.isRemovedSince(order.SinceMs) })
	for _, c := range oldest {
		if c.set != nil && c.age == order.LastMs && order.LastMs != 0 {
			c.age = trash.AgeOfNewestLarge
		}
	}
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

// NewestLargeMs implements trash.Group.
func (s *Replica) NewestLargeMs(v *meta.View) (newestMs int64) {
	bytesAt := map[int64]int64{} // the queues of an entry share its time
	if s.streams != nil {
		for _, p := range s.keptOfStreams(v) {
			bytesAt[p.Age] += p.StoredBytes
		}
	} else {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, c := range s.keptCursors(v) {
			if c.set != nil && !c.set.Cause.Recurs() {
				bytesAt[c.age] += int64(c.set.Weight())
			}
		}
	}

	for ms, bytes := range bytesAt {
		if bytes >= trash.LargeBytes {
			newestMs = max(newestMs, ms)
		}
	}
	return newestMs
}

// keptCursor is a set of the trash, or the acknowledged messages of a queue that have not been listed yet.
type keptCursor struct {
	queue *queue.Queue
	age   int64 // see trash.Portion
	set   *queue.TrashedSet
	acks  []queue.TimedSet
}

func (c *keptCursor) isRemovedSince(ms int64) bool {
	if c.age != trash.AgeOfErased && c.set != nil && c.set.Cause.Recurs() {
		return c.set.SinceMs >= ms
	}
	return c.age >= ms && c.age != trash.AgeOfReplayed
}

func (c *core) keptCursors(v *meta.View) (cursors keptCursors) {
	for q := range c.state.KeepingQueues() {
		cursors = c.appendKeptCursors(cursors, v, q)
	}
	return cursors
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
			cursors = append(cursors, &keptCursor{queue: q, age: trash.AgeOfErased, set: set})
		case set.Cause.Recurs() && set.Weight() >= trash.LargeBytes:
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
		return trash.AgeOfReplayed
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
		reachesReplay := from.age == trash.AgeOfReplayed && p.Age != trash.AgeOfReplayed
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
