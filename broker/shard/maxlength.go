package shard

import (
	"warren/broker/route/address"
	"warren/broker/route/loss"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// lengthLimits enforces max-length and max-length-bytes, by dropping heads or refusing publishes.
type lengthLimits struct {
	featureBase
	lines         *lines
	lastAdmission uint64                     // number of the latest admission
	admissions    map[queue.Origin]admission // unapplied batches with messages for queues that may refuse them
}

type queueLength struct {
	admitted admittedCounts // messages admitted and not applied yet; kept only if the queue refuses publishes
	capacity capacity       // scratch space for decideRefusals
	arrivals int            // messages enqueued since the last dispatch; see dropHead
}

// excess is the amount by which a queue exceeds its limits.
type excess struct{ messages, bytes int64 }

func (e excess) isPositive() bool { return e.messages > 0 || e.bytes > 0 }

func (e *excess) subtract(q *leaderQueue, seq mq.Seq) {
	e.messages--
	if q.sizes != nil {
		e.bytes -= q.sizes.sizeOf(seq)
	}
}

// excessOf compares the ready messages with the limits of a queue that drops its head.
func (ll *lengthLimits) excessOf(q *leaderQueue, st *queue.Queue) (e excess) {
	if !q.rules.DropsHead() {
		return e
	}
	if q.length.arrivals == 0 && q.dispatcher.AwaitsSuccessor() { // the successor first takes the returned messages
		return e
	}
	if q.rules.MaxLength >= 0 {
		e.messages = int64(q.count(st)) - int64(q.dispatcher.Unacked()) - q.rules.MaxLength
	}
	if w := q.sizes; w != nil && w.complete && w.totalBytes > q.rules.MaxBytes {
		e.bytes = q.readyBytes() - q.rules.MaxBytes
	}
	if e.isPositive() && ll.l.policies.timedOut {
		ll.l.policies.requestConfirmation(q) // nothing is dropped until the limit is confirmed as current
		return excess{}
	}
	return e
}

// complies reports whether it is certain that a queue has dropped all that exceeds its limits.
func (ll *lengthLimits) complies(q *leaderQueue, st *queue.Queue) bool {
	knowsSizes := q.sizes == nil || q.sizes.complete
	isPostponed := ll.l.policies.timedOut || q.dispatcher.AwaitsSuccessor() || q.exits.nOverLimit > 0
	return knowsSizes && !isPostponed && !ll.excessOf(q, st).isPositive()
}

// A queue with x-overflow=reject-publish refuses a message that would exceed its limit. The leader decides
// when a batch arrives, and the entry records the decision. Admitted messages count until their entry is
// applied, so the limit holds for batches in close succession. Messages that consumers can take at once
// need no capacity (RabbitMQ delivers each before it takes the next).

// capacity is how much more a queue that refuses publishes can accept.
type capacity struct {
	admissionNumber uint64         // the admission for which it was computed
	limits          limits         // the limits in force for that admission
	messages, bytes int64          // remaining until the queue is full; bytes is ignored without a byte limit
	credit          int64          // messages that go straight to consumers
	usedByBatch     admittedCounts // capacity used by this batch
	line            *line          // nil unless handovers wait for places
	buries          bool           // a refused message is dead-lettered
}

// limits are the rules by which a queue refuses publishes. A negative number means no limit.
type limits struct {
	messages, bytes int64
	deadLetter      bool
}

func limitsOf(r arguments.Rules) limits {
	if !r.Refuse {
		return limits{messages: -1, bytes: -1}
	}
	return limits{r.MaxLength, r.MaxBytes, r.DeadLetterRefused}
}

// handoverBytes returns the room that a handover needs. One that exceeds the limit enters an empty queue alone,
// because it would otherwise block the later messages of its source forever.
func (l limits) handoverBytes(bodyBytes int64) int64 {
	if l.bytes <= 0 {
		return bodyBytes
	}
	return min(bodyBytes, l.bytes)
}

// declaredLimits returns the limits set by the queue's arguments. A policy can only make them stricter.
func (q *leaderQueue) declaredLimits() limits {
	return limitsOf(arguments.RulesOf(&meta.Queue{Args: q.rec.Args}))
}

// admission is the capacity reserved for a batch. A resent batch can be in several entries in flight.
type admission struct {
	queues         []admittedCounts // per queue, as decided for the latest copy of the batch
	proposedCopies int              // copies of the batch that are proposed and have no result yet
}

// admittedCounts counts the messages that one batch puts into one queue.
type admittedCounts struct {
	id              mq.QueueID
	messages, bytes int64
}

// decideRefusals returns the refused messages of a batch. It runs after the nodes have resumed.
func (ll *lengthLimits) decideRefusals(b *batch) (refusals []queue.Refusal) {
	o := b.Origin
	if ll.state.HasSeenBatch(o) {
		return nil // the batch is a duplicate, and gets the recorded result
	}
	a := admission{proposedCopies: ll.admissions[o].proposedCopies + 1}
	ll.releaseAdmission(o) // release the capacity of an earlier copy that was not applied
	ll.lastAdmission++
	var affectedQueues []*leaderQueue
	message := uint32(0)
	// The batch has already been validated, so CheckOps cannot fail.
	_ = queue.CheckOps(b.Ops, func(op queue.Op) {
		if op.Kind == queue.Commit {
			message++
		}
		if op.Kind != queue.Enqueue {
			return
		}
		for position, id := range op.Queues {
			if ll.l.isDeleted(id) {
				refusals = append(refusals, queue.Refusal{Message: message, Queue: uint32(position), Result: queue.Closed})
				continue
			}
			q := ll.refusingQueue(id, op.Flags)
			if q == nil {
				continue
			}
			r := &q.length.capacity
			if r.admissionNumber != ll.lastAdmission {
				*r = ll.capacityOf(q, b.policiesUnconfirmed)
				affectedQueues = append(affectedQueues, q)
			}
			// A handover is resent after an unknown outcome, so the queue may already have this message.
			// Refusing it would make its source resend it forever, or keep it.
			if st := ll.state.Queue(id); st != nil && st.AlreadyAccepted(&op) {
				continue
			}
			if ll.admit(q, o, &op) {
				continue
			}
			// A link keeps a refused message itself and retries it, so a dead letter would be a second copy.
			result := queue.Full
			if r.buries && !op.HasClaim() {
				result = queue.Buried
			}
			isRetried := op.HasClaim() || op.Identity() != nil // by a link or a handover
			if !isRetried && q.rec.Role == meta.ClientQueue {
				ll.losses.AddMessage(loss.OfQueue(loss.Messages, q.rec, loss.Refused), op.Content)
			}
			ll.stats.Refused++
			refusals = append(refusals, queue.Refusal{Message: message, Queue: uint32(position), Result: result})
		}
		message++
	})
	for _, q := range affectedQueues {
		q.length.admitted.add(&q.length.capacity.usedByBatch, 1)
		a.queues = append(a.queues, q.length.capacity.usedByBatch)
		ll.admissions[o] = a
	}
	return refusals
}

// admit reserves a place for a message of a batch in a queue, and reports whether it did.
func (ll *lengthLimits) admit(q *leaderQueue, o queue.Origin, op *queue.Op) bool {
	r := &q.length.capacity
	if op.ExpiryMs == queue.ExpiresAtOnce && r.isEmpty() { // it expires at the head, and leaves its place to the next message
		unchanged := *r
		r = &unchanged
	}
	if op.Identity() == nil || r.buries {
		return r.tryReserve(op.BodyBytes())
	}
	if op.Flags&queue.WaitsInLine == 0 {
		return r.tryReserve(r.limits.handoverBytes(op.BodyBytes()))
	}
	return ll.lines.admit(q, r, ll.l.homes.origins[o.Node], op)
}

// refusingQueue returns the queue if it may refuse a message with these flags, or nil.
func (ll *lengthLimits) refusingQueue(id mq.QueueID, flags uint8) *leaderQueue {
	if flags&queue.Refusable == 0 {
		return nil
	}
	if q := ll.l.findQueue(id); q != nil && q.rules.Refuse {
		return q
	}
	return nil
}

// isCapacityUnknown reports whether a queue that refuses publishes has moved to this group, and some node has
// not yet reported which of its messages clients hold. Held messages do not count against the limit.
func (ll *lengthLimits) isCapacityUnknown(q *leaderQueue) bool {
	return q.rules.Refuse && ll.l.arrivals.isAwaited(q.id)
}

func (ll *lengthLimits) capacityOf(q *leaderQueue, unconfirmed bool) capacity {
	q.refill()
	r := capacity{admissionNumber: ll.lastAdmission, limits: limitsOf(q.rules), credit: int64(min(q.dispatcher.Credit(), q.allowance())), usedByBatch: admittedCounts{id: q.id}}
	if unconfirmed {
		r.limits = q.declaredLimits()
	}
	r.buries = r.limits.deadLetter && ll.excessBlocked(q) == 0
	if !r.buries {
		r.line = ll.lines.byQueue[q.id]
	}
	ready := q.length.admitted.messages - int64(q.dispatcher.Unacked())
	if st := ll.state.Queue(q.id); st != nil {
		ready += int64(q.count(st))
	}
	nDelayed := int64(q.dispatcher.Deferred()) // delayed messages count against the limit, and no consumer can take them
	ready -= nDelayed
	r.messages = r.limits.messages - nDelayed - max(0, ready-r.credit)
	r.credit = max(0, r.credit-ready)
	if r.limits.bytes >= 0 {
		r.bytes = r.limits.bytes - q.readyBytes() - q.length.admitted.bytes
	}
	if blocked := ll.excessBlocked(q); blocked > 0 {
		r.messages, r.credit = r.limits.messages-nDelayed-ready-blocked, 0
		if q.sizes != nil {
			r.bytes -= q.sizes.heldBytes // the sizes of dead letters are not tracked separately
		}
	}
	return r
}

// isEmpty reports whether the next message would be the queue's head, and no consumer would take it.
func (r *capacity) isEmpty() bool { return r.credit == 0 && r.messages == r.limits.messages }

// tryReserve reserves a place for a publisher, and reports whether there was one.
func (r *capacity) tryReserve(bodyBytes int64) bool {
	if r.line != nil {
		if !r.askForPlace(bodyBytes) {
			return false
		}
		r.line.notePublish()
	}
	return r.reserveUpTo(1, bodyBytes) == 1
}

// askForPlace reports whether a publisher may have a place. If not, it asks the line to keep one.
func (r *capacity) askForPlace(bodyBytes int64) bool {
	switch {
	case r.line == nil:
		return r.fits(bodyBytes)
	case r.line.hasOverdue():
		return false
	case r.line.hasKeptPlace(*r, bodyBytes) || r.line.hasSparePlace(*r, bodyBytes):
		return true
	}
	r.line.publishers.noteRefusal(r.limits, bodyBytes)
	return false
}

func (r *capacity) fits(bodyBytes int64) bool { return new(*r).reserveUpTo(1, bodyBytes) == 1 }

// reserveUpTo reserves places for up to n messages of one size, and returns their number.
func (r *capacity) reserveUpTo(n, bodyBytes int64) int64 {
	delivered := min(n, r.credit)
	stored := n - delivered
	if r.limits.messages >= 0 {
		stored = min(stored, max(0, r.messages))
	}
	if r.limits.bytes >= 0 && r.bytes < stored*bodyBytes {
		stored = max(0, r.bytes) / max(1, bodyBytes)
	}
	r.credit, r.messages, r.bytes = r.credit-delivered, r.messages-stored, r.bytes-stored*bodyBytes
	r.usedByBatch.messages += delivered + stored
	r.usedByBatch.bytes += stored * bodyBytes
	return delivered + stored
}

// excessBlocked returns how many waiting dead letters count against the limit of a queue that refuses
// publishes. At-least-once dead letters are never dropped, so those beyond WithdrawnMax count; otherwise the
// queue would grow without bound.
func (ll *lengthLimits) excessBlocked(q *leaderQueue) int64 {
	if !q.rules.NeverDropped {
		return 0
	}
	return int64(max(0, ll.l.sender.Blocked(q.id)-ll.withdrawnMax()))
}

func (a *admittedCounts) add(b *admittedCounts, sign int64) {
	a.messages += sign * b.messages
	a.bytes += sign * b.bytes
}

// applyResult ends the admission of a batch, unless the log has skipped this copy and may apply a later one.
func (ll *lengthLimits) applyResult(r *queue.Result) {
	if a := ll.admissions[r.Origin]; r.Code == queue.Gap && a.proposedCopies > 1 {
		a.proposedCopies--
		ll.admissions[r.Origin] = a
		return
	}
	ll.releaseAdmission(r.Origin)
}

// releaseAdmission ends the admission of a batch that is applied, or has arrived again.
func (ll *lengthLimits) releaseAdmission(o queue.Origin) {
	if len(ll.admissions) == 0 {
		return
	}
	for _, a := range ll.admissions[o].queues {
		if q := ll.l.queues[a.id]; q != nil {
			q.length.admitted.add(&a, -1)
		}
	}
	delete(ll.admissions, o)
}

// releaseAllAdmissions ends all admissions after a failed proposal. The nodes resend their batches.
func (ll *lengthLimits) releaseAllAdmissions() {
	for o := range ll.admissions {
		ll.releaseAdmission(o)
	}
}

// dropHead withdraws the next message of a queue that is over its limit, whatever its priority, as
// RabbitMQ does. Each arrival allows one drop even if the queue is throttled, so the limit holds in a burst.
// The outboxes bound the arrivals that are ahead of these drops in the log.
func (ll *lengthLimits) dropHead(q *leaderQueue, st *queue.Queue, over *excess) bool {
	seq, ok := q.dispatcher.First(st)
	if q.epoch.number != 0 {
		seq, ok = q.dispatcher.FirstUndelivered(st)
	}
	if !ok || q.length.arrivals == 0 && ll.l.exits.isThrottled(q) {
		return false
	}
	q.length.arrivals = max(0, q.length.arrivals-1)
	q.exits.overLength++
	ll.l.exits.withdrawOverLimit(q, seq, address.MaxLength)
	over.subtract(q, seq)
	return true
}
