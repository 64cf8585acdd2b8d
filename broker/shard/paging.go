package shard

import (
	"errors"

	"warren/fsm/queue"
	"warren/internal/budget"
	"warren/mq"
	"warren/storage/segment"
)

// The bodies of a deep queue are on disk, and no code waits for the disk with mu held. Code that needs such a
// body requests it and returns. The queue is dispatched again when the body is in memory.

// bodyOwner adapts a Replica to segment.Owner.
type bodyOwner struct{ s *Replica }

func (p bodyOwner) Lock()   { p.s.mu.Lock() }
func (p bodyOwner) Unlock() { p.s.mu.Unlock() }

// Arrived dispatches a queue whose requested bodies are in memory.
func (p bodyOwner) Arrived(id uint64) {
	l := p.s.leader
	if l == nil {
		return
	}
	l.sender.Loaded(mq.QueueID(id))
	if q := l.queues[mq.QueueID(id)]; q != nil {
		l.markDirty(q)
		l.dispatch()
	}
}

// Damaged implements segment.Owner.
func (p bodyOwner) Damaged(err error) {
	if l := p.s.leader; l != nil {
		l.handleUnreadable(err)
	} else if !isLost(err) {
		p.s.markDamaged(err)
	}
}

// handleUnreadable handles a failed read of a body. A durable queue has the message on other replicas, so this one
// is damaged. A transient queue has lost it, and goes on.
func (l *leader) handleUnreadable(err error) {
	var lost *segment.LostError
	if errors.As(err, &lost) {
		l.exits.removeLost(lost)
	} else {
		l.markDamaged(err)
	}
}

func isLost(err error) bool { return errors.As(err, new(*segment.LostError)) }

// markDamaged records that this replica has lost a message, or that its state does not match its log.
// The replica continues with the messages that it has.
func (c *core) markDamaged(err error) {
	if c.damageErr == nil {
		c.slog.Error("replica is damaged and must give up leadership", "err", err)
		c.damageErr = err
	}
}

// reportDamage takes mu and calls markDamaged.
func (s *Replica) reportDamage(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.markDamaged(err)
}

// Damaged returns why this replica cannot deliver every message, or nil. Such a replica should not lead.
func (s *Replica) Damaged() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.damageErr
}

func (s *Replica) newBodies() (bodies *segment.Store) {
	if s.folder == nil {
		bodies = segment.NewStore(bodySize32)
		bodies.SetAccount(s.budget.Account(budget.MemoryQueues))
	} else {
		bodies = s.folder.NewStore(bodyOwner{s})
	}
	bodies.ShareBlocks(s.buffers)
	bodies.ReuseEvictedBlocks()
	return bodies
}

// StopWaiting permanently stops Apply from waiting for the disk, because closing the replica waits for Apply.
func (s *Replica) StopWaiting() {
	if s.folder != nil {
		s.folder.CancelWaits()
	}
	if s.streams != nil {
		s.streams.StopRetries()
	}
}

// Close releases the bodies and their folder.
func (s *Replica) Close() {
	if s.streams != nil {
		s.streams.Close()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bodies.Close()
	s.countStagedLocked(0)
	s.bodies = segment.NewStore(bodySize32)
	if s.folder != nil {
		s.folder.Close()
	}
}

// isHeadInMemory reports whether the next message is in memory, or there is none.
func (c *core) isHeadInMemory(q *leaderQueue, st *queue.Queue) bool {
	seq, ok := q.dispatcher.Upcoming(st)
	if ok && q.keys != nil && !q.keys.readsInOrder(seq) {
		return c.bodies.ResidentOrFetch(uint64(q.id), uint64(seq))
	}
	return !ok || c.bodies.ResidentOrPrefetch(uint64(q.id), uint64(seq))
}

// scanBodies calls visit for every message of a queue, and then sets *complete. If some messages are on disk,
// the scan finishes in the background and then dispatches the queue.
func (l *leader) scanBodies(q *leaderQueue, visit func(mq.Seq, *segment.Record), complete *bool) {
	synchronous := true
	l.bodies.Scan(uint64(q.id),
		func(seq uint64, r segment.Record) { visit(mq.Seq(seq), &r) },
		func() {
			*complete = true
			if !synchronous && l.stillServes(q) {
				l.reenter(func() { l.markDirty(q) })
			}
		})
	synchronous = false
}
