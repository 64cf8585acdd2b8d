package shard

import (
	"maps"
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
			maps.DeleteFunc(c.cycles, func(m messageKey, _ string) bool { return m.queue == r.Queue })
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

		if r.Why == mq.Undelivered && len(c.cycles) > 0 {
			c.reportWithCycles(subject, r)
		} else {
			c.losses.AddStored(subject, c.bodies, r.Queue, r.First, r.Last)
		}
	}
}

// noteCycle keeps the cause of a removal until its commit. The log has only mq.Undelivered, which every version can apply.
func (c *core) noteCycle(m messageKey, cycle string) {
	if c.cycles == nil {
		c.cycles = map[messageKey]string{}
	}
	c.cycles[m] = cycle
}

func (c *core) reportWithCycles(subject loss.Subject, r queue.Unconsumed) {
	for seq := r.First; seq <= r.Last; seq++ {
		m := messageKey{r.Queue, seq}
		c.losses.AddStored(subject.InCycle(c.cycles[m]), c.bodies, r.Queue, seq, seq)
		delete(c.cycles, m)
	}
}

// countLoss reports n losses of a client's queue.
func (c *core) countLoss(kind loss.Kind, q *meta.Queue, reason string, n uint64) {
	if q.Role == meta.ClientQueue {
		c.losses.Count(loss.OfQueue(kind, q, reason), n)
	}
}
