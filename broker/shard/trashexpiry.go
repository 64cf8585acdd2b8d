package shard

import (
	"warren/broker/shard/proposer"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
)

// expiryOpsBytesMax limits the erasures of one proposal. The rest follows at the next call.
const expiryOpsBytesMax = 256 << 10

// HasExpired implements trash.Group.
func (s *Replica) HasExpired() (found bool) {
	s.withLeader(func(l *leader) { found = !l.passive && len(s.listExpired(s.host.View())) > 0 })
	return found
}

// EraseExpired implements trash.Group.
func (s *Replica) EraseExpired(c meta.Current) {
	s.withActiveLeader(func(l *leader) {
		// A newer View may have a longer retention, and the queues that were declared since.
		v := s.host.View()
		if ops := s.listExpired(v); len(ops) > 0 && v.Index() >= c.View().Index() {
			l.proposer.Add(proposer.Part{Ops: ops, Own: true, Idle: true})
		}
	})
}

// listExpired returns the operations that erase the kept messages whose time has ended. The messages of a deleted
// queue end with its entry in the metadata instead.
func (c *core) listExpired(v *meta.View) (ops []byte) {
	if c.bodies.KeptTotal() == 0 {
		return nil
	}

	nowMs, retentionMs := c.nowMs(), v.TrashRetentionMs()
	for q := range c.state.KeepingQueues() {
		if q.IsFrozen() || len(ops) > expiryOpsBytesMax {
			continue
		}

		for set := range q.TrashedSets() {
			hasEnded := retentionMs == 0 || set.AtMs+retentionMs <= nowMs
			switch {
			case hasEnded && set.Entry != queue.DeletionEntry && !q.IsUndoing(set.Entry):
				ops = queue.AppendErase(ops, q.ID(), set.Entry, false)
			case set.HasRemovalsBefore(nowMs - retentionMs):
				ops = queue.AppendEraseOldest(ops, q.ID(), set.Entry, nowMs-retentionMs)
			}
		}
		if rec := v.QueueByID(q.ID()); rec != nil && q.KeepsAcks() {
			ops = appendAcksExpiry(ops, q, arguments.KeepAcksMs(rec), nowMs)
		}
	}
	return ops
}

func appendAcksExpiry(ops []byte, q *queue.Queue, keepMs, nowMs int64) []byte {
	if keepMs == 0 {
		return queue.AppendKeepAcks(ops, q.ID(), queue.DiscardAcks)
	}

	// A replay in progress gets as much time again to send its messages.
	beforeMs := nowMs - keepMs
	if r := q.LatestRecall(); q.IsRecalling() && r.IsReplay {
		beforeMs = max(beforeMs-keepMs, min(beforeMs, r.Period.FromMs))
	}

	sets := q.AckedSets(queue.Period{ToMs: beforeMs})
	if len(sets) == 0 || sets[0].ToMs >= beforeMs {
		return ops
	}
	return queue.AppendEraseAcks(ops, q.ID(), beforeMs)
}
