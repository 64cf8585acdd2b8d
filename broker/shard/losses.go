package shard

import (
	"slices"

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
func (c *core) reportUnconsumed(fx *queue.Effects) {
	for _, r := range fx.Unconsumed {
		q := c.host.View().QueueByID(r.Queue)
		if q == nil {
			continue
		}
		if q.Role != meta.ClientQueue && q.Role != meta.RoleDelayed {
			continue
		}

		subject := loss.OfQueue(loss.Messages, q, r.Why.String())
		if q.Role == meta.RoleDelayed && r.Why == mq.Undelivered {
			subject.Reason = loss.Unroutable
		}
		// Of the messages beyond a length limit, the trash keeps only those that a new policy drops at once.
		subject.ByNewPolicy = r.Why == mq.OverLength && slices.Contains(fx.Kept, r.Range)
		c.losses.AddStored(subject, c.bodies, r.Queue, r.First, r.Last)
	}
}

// countLoss reports n losses of a client's queue.
func (c *core) countLoss(kind loss.Kind, q *meta.Queue, reason string, n uint64) {
	if q.Role == meta.ClientQueue {
		c.losses.Count(loss.OfQueue(kind, q, reason), n)
	}
}
