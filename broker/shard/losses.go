package shard

import (
	"warren/broker/route/loss"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// isReporterLocked reports whether this process has proposed the current entry. Neither other replicas nor a replay of
// the log repeat its reports.
func (s *Replica) isReporterLocked() bool {
	return s.entry.Term == s.lastLedTerm && !s.host.View().IsPassive()
}

// reportUnconsumed reports the messages that a committed entry removes unconsumed, before their bodies are dropped.
func (c *core) reportUnconsumed(all []queue.Unconsumed) {
	for _, r := range all {
		q := c.host.View().QueueByID(r.Queue)
		if q == nil {
			continue
		}
		reason := r.Why.String()
		if q.Role == meta.RoleDelayed && r.Why == mq.Undelivered {
			reason = loss.Unroutable
		} else if q.Role != meta.ClientQueue {
			continue
		}
		c.losses.AddStored(loss.OfQueue(loss.Messages, q, reason), c.bodies, r.Queue, r.First, r.Last)
	}
}

// countLoss reports n losses of a client's queue.
func (c *core) countLoss(kind loss.Kind, q *meta.Queue, reason string, n uint64) {
	if q.Role == meta.ClientQueue {
		c.losses.Count(loss.OfQueue(kind, q, reason), n)
	}
}
