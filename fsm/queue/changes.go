package queue

import "warren/mq"

// deletionsKept is how many deleted queues a changeLog remembers. A reader that has missed more gets all queues.
const deletionsKept = 4096

// changeLog finds the queues that have changed since an earlier call of Changes. It belongs to one replica, and
// keeps nothing for a reader.
type changeLog struct {
	generation uint64     // the number of calls of Changes
	latest     uint64     // the generation of the last change
	deletions  []deletion // oldest first
	forgotten  uint64     // the generation of the last deletion that was evicted
}

type deletion struct {
	id         mq.QueueID
	generation uint64
}

func (c *changeLog) recordDeletion(id mq.QueueID) {
	if c.generation == 0 {
		return
	}
	if len(c.deletions) == deletionsKept {
		c.forgotten, c.deletions = c.deletions[0].generation, c.deletions[1:]
	}
	c.deletions = append(c.deletions, deletion{id, c.generation})
}

// Changes lists queues that differ from an earlier state.
type Changes struct {
	Queues   []*Queue // by ID; valid until the next Apply
	Deleted  []mq.QueueID
	Complete bool   // Queues has all queues
	Next     uint64 // the argument for the next call
}

// HasChanges reports in constant time whether a queue has changed since Changes returned since as Next.
func (s *State) HasChanges(since uint64) bool { return s.changes.latest >= since }

// Changes returns the changes since an earlier call returned since as Next, or all queues if since is 0.
func (s *State) Changes(since uint64) Changes {
	s.changes.generation++
	c := Changes{Complete: since <= s.changes.forgotten, Next: s.changes.generation}
	for _, q := range s.sortedQueues {
		if c.Complete || q.changedIn >= since {
			c.Queues = append(c.Queues, q)
		}
	}
	for _, d := range s.changes.deletions {
		if !c.Complete && d.generation >= since && s.byID[d.id] == nil {
			c.Deleted = append(c.Deleted, d.id)
		}
	}
	return c
}
