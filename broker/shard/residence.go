package shard

import (
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// relocations records which queues are leaving this group. The steps of a move are in relocate.go.
type relocations struct {
	featureBase
	departures map[mq.QueueID]*departure // per paused queue
	// blockedQueues holds the queues that are away or about to be, and whose move may still be cancelled.
	// Batches for them are deferred, because the log would refuse them.
	blockedQueues map[mq.QueueID]bool
}

// departure is one attempt's wait for the freeze of its queue.
//
// Only that attempt's own StepFreeze may complete it. The freeze of an abandoned attempt can be applied later,
// and is followed by a StepUnfreeze, so its state would lack the messages that the queue stores afterwards.
type departure struct {
	attempt uint64      // 0 until the freeze is proposed
	done    chan []byte // receives the queue's encoded state, or nil if it did not leave; closed when the term ends
}

// start blocks the queues that are away, until the leader knows whether they stay.
func (rl *relocations) start() {
	rl.state.EachRelocated(func(q *queue.Queue) {
		if q.IsFrozen() {
			rl.blockedQueues[q.ID()] = true
		}
	})
}

// stop fails the pending calls of Leave.
func (rl *relocations) stop() {
	for _, d := range rl.departures {
		close(d.done)
	}
}

// isInTransit reports whether a queue is arriving or leaving. Requests for it are retried.
func (rl *relocations) isInTransit(id mq.QueueID) bool {
	return rl.l.arrivals.isAwaited(id) || rl.departures[id] != nil || rl.isAway(id)
}

// isAway reports whether the log ignores new proposals for a queue.
func (rl *relocations) isAway(id mq.QueueID) bool {
	st := rl.state.Queue(id)
	return rl.blockedQueues[id] || st != nil && st.IsFrozen()
}

// residentQueue returns the record of a queue that is in this group according to v, or nil. It returns nil
// for a closed queue, and for one that is still being copied here, even if an old View shows it in this group from before an
// earlier move. Otherwise a leaderQueue for the partial copy would outlive the arrival, with a high-water mark
// reservation that the log ignored.
func (c *core) residentQueue(v *meta.View, id mq.QueueID) *meta.Queue {
	rec, st := v.QueueByID(id), c.state.Queue(id)
	if rec == nil || rec.Group != c.group || st != nil && st.IsArriving() || c.state.IsClosed(id) {
		return nil
	}
	return rec
}

// arrivedAfterView reports whether a queue has arrived in this group, and the View is too old to show it.
func (c *core) arrivedAfterView(v *meta.View, id mq.QueueID) bool {
	rec, st := v.QueueByID(id), c.state.Queue(id)
	return rec != nil && rec.Group != c.group && st != nil && !st.IsFrozen()
}

// assignedQueue returns a queue's record if the View assigns the queue to this group and includes the last
// move attempt that the replicated state knows. Otherwise it returns nil.
func (c *core) assignedQueue(id mq.QueueID) *meta.Queue {
	v, st := c.host.View(), c.state.Queue(id)
	rec := v.QueueByID(id)
	if rec == nil || rec.Group != c.group || st == nil || v.Index() < meta.AttemptedAt(st.Attempt()) {
		return nil
	}
	return rec
}

// livesElsewhere reports whether a queue in the replicated state is certainly in another group. That requires
// a View that includes the end of the queue's last move attempt into or out of this group.
func (c *core) livesElsewhere(v *meta.View, id mq.QueueID) bool {
	rec, attempt := v.QueueByID(id), c.state.Queue(id).Attempt()
	if rec == nil || rec.Group == c.group || attempt == 0 || v.Index() < meta.AttemptedAt(attempt) {
		return false
	}
	return rec.Leaving == nil || rec.Leaving.Attempt != attempt
}

// isCancelledCopy reports whether it is certain that a queue's move to this group was cancelled.
func (c *core) isCancelledCopy(v *meta.View, id mq.QueueID) bool {
	return !c.state.Queue(id).IsFrozen() && c.livesElsewhere(v, id)
}
