package lockstep

import (
	"cmp"
	"maps"
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

const notFound, preconditionFailed = 404, 406

// listSteps returns the steps of all clients and operators, in order.
func (b *broker) listSteps() (steps []event) {
	h := b.history
	add := func(from, to history.Time, apply func()) {
		steps = append(steps, event{Span: history.Span{From: from, To: to + settleTime}, actor: h, apply: apply})
	}
	for _, r := range h.Requests {
		switch r.Op {
		case ops.InspectQueue:
			steps = append(steps, event{Span: r.Span, observes: true, apply: func() { b.inspect(r) }})
		case "", ops.AddVHost, ops.MoveQueue, ops.Commit:
		case ops.DeleteQueue:
			add(r.From, r.To+deletionTime, func() { b.request(r) })
		default:
			add(r.From, r.To, func() { b.request(r) })
		}
	}
	for _, m := range h.Messages {
		if !m.Channel.Transactional {
			add(m.From, m.To, func() { b.publishWithConfirm(m) })
		}
	}
	for _, d := range h.Deliveries {
		if d.Settlement != ops.Hold && !d.Request.NoAck && !d.Request.Channel.Transactional {
			add(d.SettledAt, d.SettledAt, func() { b.settle(d) })
		}
	}
	for _, t := range h.Transactions {
		add(t.Commit.From, t.Commit.From, func() { b.commit(t) })
	}
	for _, ch := range h.Channels {
		if ch.Ending != history.Open && slices.ContainsFunc(h.Requests, func(r *history.Request) bool { return r.Channel == ch && (r.Op == ops.Get || r.Op == ops.Consume) }) {
			add(ch.End.From+1, ch.End.To, func() { b.closeChannel(ch) })
		}
	}
	for _, d := range h.Depths {
		steps = append(steps, event{Span: d.Span, observes: true, apply: func() { b.checkRemovals(d) }})
	}
	slices.SortStableFunc(steps, func(a, b event) int { return cmp.Compare(a.From, b.From) })
	return steps
}

func (b *broker) request(r *history.Request) {
	q := b.queues[r.Queue]
	switch r.Op {
	case ops.DeclareQueue:
		if r.Args["x-group-header"] != nil && (r.Args["x-max-priority"] != nil || r.Args["x-single-active-consumer"] != nil) {
			if r.Code != preconditionFailed {
				b.fail("%s was declared with conflicting arguments", r.Queue)
			}
			return
		}
		if q == nil {
			b.queues[r.Queue] = &queue{broker: b, declaration: r, removals: map[string]int{}}
		}
	case ops.Bind, ops.Unbind:
		b.bind(r)
	case ops.SetPolicy:
		b.policies[r.Name] = r.Args
	case ops.ClearPolicy:
		delete(b.policies, r.Name)
	case ops.Qos:
		b.prefetch[r.Channel] = r.Count
	default:
		if q != nil {
			q.request(r)
		}
		return
	}
	b.endIf(r.Outcome != history.Done)
}

func (q *queue) request(r *history.Request) {
	succeeds := true
	switch r.Op {
	case ops.Get:
		q.get(r)
	case ops.Consume:
		priority, _ := r.Args.Int("x-priority")
		q.consumers = append(q.consumers, &consumer{start: r, prefetch: q.prefetch[r.Channel], priority: priority})
	case ops.Cancel:
		oldest := q.consumers[slices.IndexFunc(q.consumers, func(c *consumer) bool { return c.start.Channel == r.Channel })]
		q.endConsumers(func(c *consumer) bool { return c == oldest })
	case ops.Purge:
		for _, m := range q.unheld() {
			q.remove(m, "purged")
		}
	case ops.DropWaiting:
		q.dropWaiting()
	case ops.PauseQueue, ops.ResumeQueue:
		q.paused = r.Op == ops.PauseQueue
	case ops.DeleteQueue:
		q.endIf(r.IfEmpty && len(q.ready()) == 0 && len(q.unheld())+q.expiredLetters > 0)
		succeeds = (!r.IfEmpty || len(q.ready()) == 0) && (!r.IfUnused || len(q.consumers) == 0)
		if succeeds {
			q.deleteWithLine()
		}
	case ops.MoveMessages:
		q.moveTo(q.queues[r.ToQueue])
		return
	}
	if succeeds != (r.Outcome == history.Done) {
		q.fail("%s of %s has the error %q; want success: %v", r.Op, r.Queue, r.Error, succeeds)
	}
}

func (b *broker) inspect(r *history.Request) {
	switch q := b.queues[r.Queue]; {
	case q != nil && q.has("x-expires"):
		q.checkExpiry(r)
	case (q == nil) != (r.Code == notFound):
		b.fail("a passive declare of %s at %v has the code %d", r.Queue, r.From, r.Code)
	case q != nil && (r.Messages != len(q.ready())+q.expiredLetters || r.Consumers != len(q.consumers)):
		b.fail("%s has %d messages and %d consumers at %v, want %d and %d", r.Queue, r.Messages, r.Consumers, r.From, len(q.ready())+q.expiredLetters, len(q.consumers))
	}
}

// checkExpiry checks whether a passive declare finds a queue that has x-expires. Each declare restarts its timer,
// and each failover may.
func (q *queue) checkExpiry(r *history.Request) {
	usedAt := q.declaration.From
	for _, earlier := range q.history.Requests {
		if earlier.Op == r.Op && earlier.Queue == r.Queue && earlier.From < r.From && earlier.Outcome == history.Done {
			usedAt = earlier.From
		}
	}
	restartedAt := usedAt
	for _, outage := range q.outages {
		if outage.From < r.To {
			restartedAt = max(restartedAt, outage.To)
		}
	}
	expired, ttl := r.Code == notFound, q.duration("x-expires")
	if expired && r.To < usedAt+ttl || !expired && r.From > restartedAt+ttl+deletionTime {
		q.fail("%s was last used at %v, and a declare at %v has the code %d", r.Queue, usedAt, r.From, r.Code)
	}
}

func (b *broker) checkRemovals(d history.Depth) {
	q := b.queues[d.Queue]
	if q == nil || d.Removals == nil {
		return
	}
	for _, reason := range slices.Sorted(maps.Keys(d.Removals.Reasons)) {
		if d.Removals.Reasons[reason] != q.removals[reason] {
			b.fail("%s counts %d removals as %s, want %d", d.Queue, d.Removals.Reasons[reason], reason, q.removals[reason])
		}
	}
}

func (b *broker) closeChannel(ch *history.Channel) {
	b.endIf(ch.Ending == history.Lost)
	for _, q := range b.sortedQueues() {
		for _, m := range slices.Clone(q.messages) {
			if m.delivery != nil && m.delivery.Request.Channel == ch {
				q.endIf(q.dependsOnOrderOfReturns(ch))
				q.requeue(m, true)
			}
		}
		q.endConsumers(func(c *consumer) bool { return c.start.Channel == ch })
	}
}

// dependsOnOrderOfReturns reports whether it matters that the messages of a closing channel return one by one, oldest
// first. Another consumer, or a limit in bytes, may take one before a later message of higher priority is back.
func (q *queue) dependsOnOrderOfReturns(ch *history.Channel) bool {
	hasOtherConsumer := slices.ContainsFunc(q.consumers, func(c *consumer) bool { return c.start.Channel != ch })
	dropsByBytes := q.has("x-max-length-bytes") && !q.has("x-overflow") && q.exceedsLimit(q.messages...)
	return q.has("x-max-priority") && (hasOtherConsumer || dropsByBytes)
}

// settle applies a client's settlement.
func (b *broker) settle(d *history.Delivery) {
	q := b.queues[d.Request.Queue]
	if q == nil {
		return
	}
	for _, c := range q.consumers {
		if c.start == d.Request {
			q.noteResponse(c, d)
		}
	}
	at := slices.IndexFunc(q.messages, func(m *message) bool { return m.delivery == d })
	if at < 0 {
		q.settleLate(d)
	} else {
		q.applySettlement(q.messages[at], d.Settlement)
	}
}

func (q *queue) applySettlement(m *message, settlement ops.Settlement) {
	switch settlement {
	case ops.Ack:
		q.remove(m, "acknowledged")
	case ops.Reject:
		q.deadLetter(m, "rejected")
	default:
		q.requeue(m, settlement == ops.Fail)
	}
}
