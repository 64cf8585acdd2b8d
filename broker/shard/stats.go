package shard

import (
	"maps"
	"slices"

	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/mq"
)

// Stats counts a shard's work as a leader.
type Stats struct {
	Enqueued, Delivered, Redelivered, Settled, Returned, Expired uint64
	EnqueuedAMQP10                                               uint64         // the part of Enqueued that clients of AMQP 1.0 have published
	Overflowed                                                   uint64         // removed from a full queue
	Refused                                                      uint64         // refused by a full queue; counted once per queue
	DeadLettered                                                 uint64         // dead letters accepted by their destinations
	LettersDropped                                               uint64         // dead letters that no queue took
	Revoked                                                      uint64         // deliveries requeued after a consumer timeout
	Deduplicated                                                 uint64         // duplicates dropped; counted per queue
	Unreadable                                                   uint64         // messages of transient queues that were lost on disk
	Removed                                                      mq.Removals    // by reason
	Letters                                                      mq.DeadLetters // messages sent to a dead-letter exchange
	Waits                                                        mq.WaitTimes
}

// Add adds the counts of another shard.
func (a *Stats) Add(b Stats) {
	a.Enqueued += b.Enqueued
	a.EnqueuedAMQP10 += b.EnqueuedAMQP10
	a.Delivered += b.Delivered
	a.Redelivered += b.Redelivered
	a.Settled += b.Settled
	a.Returned += b.Returned
	a.Expired += b.Expired
	a.Overflowed += b.Overflowed
	a.Refused += b.Refused
	a.DeadLettered += b.DeadLettered
	a.LettersDropped += b.LettersDropped
	a.Revoked += b.Revoked
	a.Deduplicated += b.Deduplicated
	a.Unreadable += b.Unreadable
	a.Removed.Add(&b.Removed)
	a.Letters.Add(&b.Letters)
	a.Waits.Add(&b.Waits)
}

func (a *Stats) countExit(why address.Reason) {
	switch why {
	case address.TimedOut:
		a.Expired++
	case address.MaxLength:
		a.Overflowed++
	}
}

func (a *Stats) countLetter(to *address.Address) {
	a.Letters.Count(removalReason(to.Why), to.AtLeastOnce)
}

func (l *leader) queueCounts(id mq.QueueID) peer.QueueStat { return l.countMessages(id, l.queues[id]) }

// countMessages returns the counts of a queue. leaderState is nil if no leader on this node has state for it.
func (c *core) countMessages(id mq.QueueID, leaderState *leaderQueue) (st peer.QueueStat) {
	if q := c.state.Queue(id); q != nil {
		st.Ready = q.Count()
	}
	if leaderState != nil {
		if leaderState.rec.Role == meta.ClientQueue {
			st.Scheduled = min(uint64(leaderState.dispatcher.Scheduled()), st.Ready)
			st.Ready -= st.Scheduled
		}

		nSettling := leaderState.dispatcher.SettlingCount() // clients have settled these
		st.Ready -= min(uint64(nSettling), st.Ready)
		// An expired message counts as ready until its dead letter has arrived. A client that sees an empty
		// queue therefore finds all messages at their destination.
		st.Unacked = min(uint64(leaderState.dispatcher.Unacked()-leaderState.dispatcher.Expired()-nSettling+leaderState.dispatcher.Deferred()), st.Ready)
		st.Ready -= st.Unacked
		st.Retrying = min(uint64(leaderState.dispatcher.Deferred()), st.Unacked)
		st.Consumers = uint32(leaderState.dispatcher.Consumers())
		st.SingleActive, _ = leaderState.dispatcher.Active()
	}
	return st
}

// Stat returns the counts of a queue as this replica knows them; unacked and
// consumers are known to the leader only.
func (s *Replica) Stat(id mq.QueueID) peer.QueueStat {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == nil {
		return s.countMessages(id, nil)
	}
	return s.leader.queueCounts(id)
}

// Stats returns a copy of the counters.
func (s *Replica) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stats
}

// ContentBytes returns the size of all messages, including their properties.
func (s *Replica) ContentBytes() int64 { return s.BodyBytes() }

// Leading reports whether this node leads the group, and in which term.
func (s *Replica) Leading() (term uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == nil {
		return 0, false
	}
	return s.leader.term, true
}

// Applied returns the index of the last applied entry.
func (s *Replica) Applied() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.applied
}

// Status is a leader's unreplicated state of its group and of one queue.
type Status struct {
	Open     bool        // every node has resumed, so dispatch has begun
	Resumed  []mq.NodeID // nodes that have resumed
	HeldBack int         // batches that are deferred until Open is true
	Admitted int         // unapplied batches with messages for queues that may refuse them

	Gathered, Urgent int // batches that wait for a log entry, and how many of them are urgent
	GatheredBytes    int
	BlockedBatches   int // batches that wait for a queue that is moving, or whose capacity is unknown
	DeadLettering    int // queues with pending dead letters

	Known       bool  // the leader has state for the queue
	Gets        int   // pending basic.get requests
	Deleting    bool  // the queue is being deleted
	Withdrawn   int   // messages that are withdrawn from consumers and about to leave the queue
	Returning   int   // messages whose return is not committed
	Delayed     int   // messages that wait before they are tried again
	RetryAtMs   int64 // when the first of them is due; 0 if there is none
	ExpiresAtMs int64 // when the queue expires; 0 if its timer is stopped
}

// Status returns the leader's status; zero while another node leads.
func (s *Replica) Status(id mq.QueueID) (st Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.leader
	if l == nil {
		return st
	}
	st = Status{
		Open: l.opened, Resumed: slices.Sorted(maps.Keys(l.homes.resumedNodes)), HeldBack: len(l.batches.batchesBeforeOpen), Admitted: len(l.lengths.admissions),
	}
	st.Gathered, st.Urgent, st.GatheredBytes = l.proposer.Backlog()
	for _, batches := range l.deferredBatches {
		st.BlockedBatches += len(batches)
	}
	st.DeadLettering = l.sender.Backlog()
	dormant := idleTimer{deadline: l.queueTTL.dormant[id].deadline}
	st.ExpiresAtMs = dormant.endMs(s.nowMs)
	if q := l.queues[id]; q != nil {
		st.Known, st.Gets, st.Deleting, st.Withdrawn, st.Returning = true, len(l.requests.list(id, getRequest)), q.deleting, q.dispatcher.Withdrawn(), q.pendingReturns.bySeq.Len()
		st.Delayed, st.RetryAtMs, st.ExpiresAtMs = q.dispatcher.Deferred(), q.expiry.timesMs[retryTime], q.idleTimer.endMs(s.nowMs)
	}
	return st
}

// IsBusy reports whether a goroutine is working on the group's queues at this instant. Only one can at a time, so the
// share of samples that are true is the share of one CPU that the group uses for that work.
func (s *Replica) IsBusy() bool {
	if !s.mu.TryLock() {
		return true
	}
	s.mu.Unlock()
	return false
}
