package shard

import (
	"context"
	"time"

	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// policies applies changed arguments and policies to queues. When the node has no lease on the metadata, it asks the
// metadata leader to confirm that the policies are current. At most one such confirmation is in progress.
type policies struct {
	featureBase
	timedOut      bool               // the confirmation in progress is older than confirmTimeout
	cancel        context.CancelFunc // cancels the confirmation in progress; nil if there is none
	waitingQueues map[*leaderQueue]bool
	// confirmedBatches is, for each node, the last batch that had arrived before the latest completed
	// confirmation began.
	confirmedBatches map[mq.NodeID]queue.Origin
}

// applyRecord applies a newer record of a queue, also to the messages that are withdrawn for a limit.
func (ps *policies) applyRecord(q *leaderQueue, rec *meta.Queue) {
	old, oldRecord := q.rules, q.rec
	q.rec, q.rules = rec, arguments.RulesOf(rec)
	q.dispatcher.SetSingleActive(arguments.SingleActive(rec))
	if q.keys != nil {
		q.dispatcher.SetConcurrency(q.rules.GroupConcurrency)
	}
	if declaresLowerDeliveryLimit(oldRecord, rec) {
		q.checksDeliveryLimit = true
	}

	ps.l.exits.restoreOverLimit(q, func(x pendingExit) bool {
		if st := ps.state.Queue(q.id); x.reason == address.DeliveryLimit {
			return st == nil || !q.rules.Exhausted(st.Note(x.seq).Failed)
		}
		return old.MaxLength != q.rules.MaxLength || old.MaxBytes != q.rules.MaxBytes || q.rules.Refuse
	})
	switch expiresMs := q.rules.ExpiresMs; {
	case expiresMs < 0:
		q.idleTimer.stop()
	case expiresMs != old.ExpiresMs:
		ps.l.queueTTL.restartForPolicy(q)
	}
	ps.l.sizes.trackSizes(q)
	ps.l.rates.applyRules(q)
	ps.l.keeping.applyRules(q, old)
	ps.l.markDirty(q)
}

// declaresLowerDeliveryLimit reports whether a change has lowered a queue's delivery limit. That applies to earlier
// failures at once, so that the removal is the one that the change has announced, and goes to the trash.
func declaresLowerDeliveryLimit(old, next *meta.Queue) bool {
	oldLimit, wasDeclared := old.Args.Int("x-delivery-limit")
	nextLimit, isDeclared := next.Args.Int("x-delivery-limit")
	isChanged := wasDeclared != isDeclared || oldLimit != nextLimit
	return isChanged && meta.HasLowerDeliveryLimit(old.EffectiveArgs(), next.EffectiveArgs())
}

// commitExits decides on the withdrawn messages of a queue if the metadata are known to be current, or else
// requests a confirmation. It proposes the removals.
func (ps *policies) commitExits(q *leaderQueue) {
	if len(q.exits.undecided) > 0 {
		if c, ok := ps.host.Held(); ok {
			ps.decide(c, q, ^uint64(0))
		} else {
			ps.requestConfirmation(q)
		}
	}
	ps.l.exits.proposeRemovals(q.id, q.exits.removals)
	q.exits.removals = q.exits.removals[:0]
}

// decide drops or dead-letters the messages that were withdrawn before the metadata confirmation with the
// given number began. c is the result of that confirmation.
func (ps *policies) decide(c meta.Current, q *leaderQueue, confirmation uint64) {
	v := c.View()
	if latest := ps.host.View(); latest.Index() > v.Index() { // the queue may already have newer rules, which must not be reverted
		v = latest
	}
	rec := ps.residentQueue(v, q.id)
	if rec == nil {
		return // QueueDeleted decides, using the queue's last record
	}
	if rec != q.rec {
		ps.applyRecord(q, rec)
	}
	ps.l.exits.decideBy(rec, q, confirmation)
}

// confirmTimeout is how long consumers and requests wait for the metadata leader to confirm the rules of a
// queue. After that they proceed, but length limits drop no message until the confirmation arrives.
const confirmTimeout = time.Second

func (ps *policies) stop() {
	if ps.cancel != nil {
		ps.cancel()
	}
}

// awaitsRules reports whether a queue's deliveries are paused until its rules are confirmed. They are paused
// because messages that are withdrawn for a limit may be restored, and later messages must not overtake them.
// Each confirmation allows one dispatch; otherwise a queue that overflows faster than the metadata leader
// responds would never deliver.
func (ps *policies) awaitsRules(q *leaderQueue) bool {
	e := &q.exits
	confirmed := e.rulesConfirmed
	e.rulesConfirmed = false
	return e.nOverLimit > 0 && !confirmed && !ps.timedOut
}

// requestConfirmation asks the metadata leader to confirm the metadata, and dispatches q again when it has.
func (ps *policies) requestConfirmation(q *leaderQueue) {
	ps.waitingQueues[q] = true
	if ps.cancel != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	ps.cancel = cancel
	ps.l.exits.confirmationsBegun++
	go ps.requestCurrent(ctx, ps.l.exits.confirmationsBegun) // runs without mu; ends with its response, or at stop
}

func (ps *policies) requestCurrent(ctx context.Context, confirmation uint64) {
	timeoutTimer := ps.l.after(confirmTimeout, func() { ps.markTimedOut(confirmation) })
	defer timeoutTimer.Stop()
	var lastBatches map[mq.NodeID]queue.Origin
	ps.l.ifLeading(func() { lastBatches = ps.l.lastDeferredByNode() })
	for {
		if current, err := ps.host.Leased(ctx); err == nil {
			ps.l.ifLeading(func() { ps.applyConfirmation(current, confirmation, lastBatches) })
			return
		}
		select {
		case <-time.After(peer.CallRetryMin):
		case <-ctx.Done():
			return
		}
	}
}

func (ps *policies) applyConfirmation(current meta.Current, confirmation uint64, lastBatches map[mq.NodeID]queue.Origin) {
	ps.stop()
	waiting := ps.waitingQueues
	ps.waitingQueues, ps.cancel, ps.timedOut, ps.confirmedBatches = map[*leaderQueue]bool{}, nil, false, lastBatches
	for q := range waiting {
		if ps.l.queues[q.id] == q {
			ps.decide(current, q, confirmation)
			q.exits.rulesConfirmed = true
			ps.l.markDirty(q)
		}
	}
	ps.l.readmitsBatches = true
}

// markTimedOut lets deliveries and batches proceed without a confirmation, if it is still in progress.
func (ps *policies) markTimedOut(confirmation uint64) {
	if ps.l.exits.confirmationsBegun != confirmation || ps.cancel == nil {
		return
	}
	ps.timedOut = true
	ps.slog.Warn("cannot confirm that the metadata is current; dropping and dead-lettering of messages are paused", "queues", len(ps.waitingQueues))
	for q := range ps.waitingQueues {
		if ps.l.queues[q.id] == q {
			ps.l.exits.restoreOverLimit(q, func(x pendingExit) bool { return x.reason == address.MaxLength })
			ps.l.markDirty(q)
		}
	}
	ps.l.readmitsBatches = true
}
