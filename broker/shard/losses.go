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
			maps.DeleteFunc(c.causes, func(m messageKey, _ string) bool { return m.queue == r.Queue })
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

		if (r.Why == mq.Undelivered || r.Why == mq.DeadLettered) && len(c.causes) > 0 {
			c.reportWithCauses(subject, r)
		} else {
			c.losses.AddStored(subject, c.bodies, r.Queue, r.First, r.Last)
		}
	}
}

// noteCause keeps the cause of a removal until its commit, because the log has only the mq.Removal. It is the cycle of an
// undelivered dead letter, or the address.Reason of a delivered one.
func (c *core) noteCause(m messageKey, cause string) {
	if c.causes == nil {
		c.causes = map[messageKey]string{}
	}
	c.causes[m] = cause
}

// reportWithCauses reports each run of messages with the same cause.
func (c *core) reportWithCauses(subject loss.Subject, r queue.Unconsumed) {
	for first, seq := r.First, r.First; seq <= r.Last; seq++ {
		cause := c.causes[messageKey{r.Queue, seq}]
		delete(c.causes, messageKey{r.Queue, seq})
		if seq < r.Last && c.causes[messageKey{r.Queue, seq + 1}] == cause {
			continue
		}

		run := subject
		if r.Why == mq.Undelivered {
			run = subject.InCycle(cause)
		} else if cause != "" {
			run.Reason = loss.DeadLetteredFor(cause)
		}
		c.losses.AddStored(run, c.bodies, r.Queue, first, seq)
		first = seq + 1
	}
}

// countLoss reports n losses of a client's queue.
func (c *core) countLoss(kind loss.Kind, q *meta.Queue, reason string, n uint64) {
	if q.Role == meta.ClientQueue {
		c.losses.Count(loss.OfQueue(kind, q, reason), n)
	}
}
