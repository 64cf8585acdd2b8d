package shard

import (
	"cmp"
	"context"
	"errors"
	"time"

	"warren/broker/peer"
	"warren/broker/shard/proposer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/tuning"
	"warren/mq"
	"warren/storage/segment"
)

// A queue can move to another group while clients use it (broker/admin/relocate). The source leader reads the
// queue's messages, stops its deliveries, and logs its departure with a StepFreeze. From then on the queue is
// "away": the source's log ignores proposals for it. The destination leader appends the messages to its own
// log. Once the metadata show the queue there, all nodes report its consumers and unacknowledged messages to
// that leader, as after a failover.

const (
	// leavePoll is how often a leaving queue is checked while it has dead letters in transit.
	leavePoll = 5 * time.Millisecond
	// pauseWait is how long Pause waits for handovers whose destination does not take them.
	pauseWait = 2 * time.Second
	// copyBytes is the approximate number of bytes that one Copy call reads.
	copyBytes = 1 << 20
	// movableBytesMax is the size of the largest message that can move, because it must fit in one frame.
	movableBytesMax = 31 << 20
)

var (
	// ErrNotLeader is returned if another node leads the group, or may lead it.
	ErrNotLeader        = errors.New("another node is the leader of the queue's group")
	errHandoversPending = errors.New("the queue has dead-lettered, committed, moved or recalled messages that have not reached their target queues; see warren ctl list_waiting_messages")
	errMoveSuperseded   = errors.New("the queue was deleted, or a later move has begun")
	errMessageTooLarge  = errors.New("the queue has a message that is too large to move to another group")
)

// relocator moves queues out of this group and into it.
type relocator struct{ featureBase }

// Leads reports whether this node leads the group, and the nodes have resumed.
func (s *Replica) Leads() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leader != nil && s.leader.opened && !s.leader.passive
}

// Copy reads a queue's messages from a seq on, encoded for a queue.StepCopy, and returns the next position. An
// empty result marks the end.
func (s *Replica) Copy(id mq.QueueID, from mq.Seq) (messages []byte, next mq.Seq, _ error) {
	var refusal error
	open := func(seq uint64) (chunk *segment.UncachedRead) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.leader == nil || s.leader.passive {
			refusal = ErrNotLeader
			return nil
		}
		chunk, _, _ = s.bodies.UncachedRead(uint64(id), seq, false)
		return chunk
	}

	maxBytes, last := tuning.Lower(s.limits.RegroupPageBytes, copyBytes), mq.Seq(0)
	add := func(seq uint64, r segment.Record) (more bool) {
		if len(r.Body) > movableBytesMax {
			refusal = errMessageTooLarge
		}
		if len(messages)+len(r.Body) > movableBytesMax {
			return false
		}
		messages = queue.AppendCopiedMessage(messages, last, mq.Seq(seq), r.Flags, r.Priority, r.ExpiryMs, r.Body)
		last, from = mq.Seq(seq), mq.Seq(seq)+1
		return len(messages) < maxBytes
	}

	for {
		err := segment.Walk(uint64(from), open, add)
		if err == nil || !s.dropsUnreadable(id, err) {
			return messages, from, cmp.Or(err, refusal)
		}
		time.Sleep(leavePoll)
	}
}

// dropsUnreadable reports whether the messages that a read has failed for are being removed, so that a move can
// continue without them. That is too late once the queue is paused: its departure may list them.
func (s *Replica) dropsUnreadable(id mq.QueueID, err error) (dropped bool) {
	s.withActiveLeader(func(l *leader) {
		if isLost(err) {
			l.handleUnreadable(err)
			dropped = l.relocations.departures[id] == nil
		}
	})
	return dropped
}

// Pause stops the deliveries of a queue until Unpause. It first waits for the queue's blocked handovers, while its
// clients are still served.
func (s *Replica) Pause(id mq.QueueID) error {
	for deadline := time.Now().Add(pauseWait); ; <-time.After(leavePoll) {
		err := ErrNotLeader
		s.withActiveLeader(func(l *leader) { err = l.relocator.pause(id) })
		if err == nil {
			s.awaitHandovers(id)
		}
		if !errors.Is(err, errHandoversPending) || time.Now().After(deadline) {
			return err
		}
	}
}

// awaitHandovers gives the handovers of a paused queue a moment to end. Those to the queue itself, such as its due
// messages, cannot arrive once the nodes hold back its publishes.
func (s *Replica) awaitHandovers(id mq.QueueID) {
	for deadline := time.Now().Add(pauseWait); time.Now().Before(deadline); <-time.After(leavePoll) {
		isDone := true
		s.withActiveLeader(func(l *leader) { isDone = l.relocator.canLeave(id) })
		if isDone {
			return
		}
	}
}

func (rl *relocator) pause(id mq.QueueID) error {
	if !rl.l.opened || rl.l.relocations.departures[id] != nil {
		return ErrNotLeader
	}
	if rl.isHeldByHandovers(id) {
		return errHandoversPending
	}
	if _, isPending := rl.l.undelivered.pending[id]; isPending {
		rl.l.findQueue(id) // it inherits the list, which the departure would void
	}
	rl.l.relocations.departures[id] = &departure{done: make(chan []byte, 1)}
	rl.l.requests.retryGets(id, nil)
	return nil
}

// isHeldByHandovers reports whether a queue has messages that wait for their destination, and keep it from leaving.
func (rl *relocator) isHeldByHandovers(id mq.QueueID) bool {
	if st := rl.state.Queue(id); st != nil && st.IsRecalling() {
		return true
	}
	return rl.l.sender.Blocked(id) > 0 || rl.l.sender.Blocked(id.TransactionQueue()) > 0
}

// Unpause reverses Pause. A queue that is away stays so until the metadata show the outcome of its move.
func (s *Replica) Unpause(id mq.QueueID) {
	s.withActiveLeader(func(l *leader) { l.relocator.unpause(id) })
}

func (rl *relocator) unpause(id mq.QueueID) {
	if rl.l.relocations.departures[id] == nil {
		return
	}
	delete(rl.l.relocations.departures, id)
	if q := rl.l.queues[id]; q != nil {
		rl.l.markDirty(q)
	}
}

// Leave commits the departure of a paused queue, and returns its state for a queue.StepActivate. After an
// error it is unknown whether the departure was committed; the metadata determine where the queue ends up.
func (s *Replica) Leave(ctx context.Context, id mq.QueueID, attempt uint64) (state []byte, err error) {
	for {
		done, err := (<-chan []byte)(nil), ErrNotLeader
		s.withActiveLeader(func(l *leader) { done, err = l.relocator.tryLeave(id, attempt) })
		if err != nil {
			return nil, err
		}
		if done != nil {
			select {
			case state, leading := <-done:
				if !leading {
					return nil, ErrNotLeader
				}
				if state == nil {
					return nil, errMoveSuperseded
				}
				return state, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		wait := time.NewTimer(leavePoll)
		select {
		case <-wait.C:
		case <-ctx.Done():
			wait.Stop()
			return nil, errHandoversPending
		}
	}
}

// tryLeave proposes the departure of a queue, unless it has messages in transit.
func (rl *relocator) tryLeave(id mq.QueueID, attempt uint64) (done <-chan []byte, err error) {
	switch {
	case rl.l.relocations.departures[id] == nil:
		return nil, ErrNotLeader
	case rl.state.IsClosed(id):
		return nil, errMoveSuperseded
	case !rl.canLeave(id):
		return nil, nil
	case rl.state.Queue(id) != nil && len(rl.state.AppendQueue(nil, id, 0)) > movableBytesMax:
		return nil, errMessageTooLarge
	}
	if q := rl.l.queues[id]; q != nil {
		rl.l.policies.commitExits(q)
	}
	rl.l.relocations.blockedQueues[id], rl.l.relocations.departures[id].attempt = true, attempt
	rl.l.proposer.Propose(queue.AppendStep(nil, queue.StepFreeze, id, attempt, nil))
	return rl.l.relocations.departures[id].done, nil
}

// canLeave reports whether a queue has no message, and no copy of one, in transit.
func (rl *relocator) canLeave(id mq.QueueID) bool {
	if len(rl.l.requests.list(id, moveRequest)) > 0 {
		return false
	}
	staged := rl.state.Queue(id.TransactionQueue())
	if staged != nil && staged.HasHandovers() { // they stay in this group, so commits in the next one could overtake them
		return false
	}
	q := rl.l.queues[id]
	st := rl.state.Queue(id)
	if st != nil && st.IsRecalling() {
		return false
	}
	return !rl.state.HasMoves(id) && (st == nil || !st.HasHandovers()) && (q == nil || q.dispatcher.Withdrawn() == 0 && q.pendingReturns.bySeq.Len() == 0 && !q.deleting)
}

// serveStep proposes a step of a queue's move to this group. Requests and steps may be repeated.
func (rl *relocator) serveStep(a peer.Request, step []byte) {
	r, err := queue.CheckStep(step)
	if err != nil || r.Queue != a.Queue || r.Step > queue.StepActivate {
		a.Fail(peer.ErrFrame)
		return
	}
	r.Done = true
	rl.l.requests.add(a.Queue, stepRequest, request{Request: a, detail: r})
	// A StepPrepare must be last in its entry, because it deletes what remains from the queue's earlier time
	// in this group.
	rl.l.proposer.Add(proposer.Part{Ops: step, Own: true, Last: r.Step == queue.StepPrepare})
}

// encodeDeparture encodes the state of the queue that a StepFreeze has frozen, for a queue.StepActivate. It
// returns nil if the queue is not away. It encodes the state after the whole entry, whose later parts may
// have deleted the queue.
func (rl *relocator) encodeDeparture(r *queue.RelocationResult) []byte {
	st := rl.state.Queue(r.Queue)
	if !r.Done || st == nil || !st.IsFrozen() {
		return nil
	}
	lastDelivered := st.HighWater() // the last message that a client may have received
	if q := rl.l.queues[r.Queue]; q != nil {
		lastDelivered = q.dispatcher.HandedOut(lastDelivered)
	}
	return rl.state.AppendQueue(nil, r.Queue, lastDelivered)
}

func (rl *relocator) applyStep(r *queue.RelocationResult) {
	if r.Step == queue.StepPrepare || r.Step == queue.StepActivate {
		rl.l.highWaters.forgetStart(r.Queue)
	}

	switch r.Step {
	case queue.StepFreeze:
		defer rl.resolveAway(r.Queue) // the metadata may already show that the move was cancelled
		if !r.Done {
			rl.unblockQueue(r.Queue)
		} else if st := rl.state.Queue(r.Queue); st != nil && st.IsFrozen() {
			rl.l.relocations.blockedQueues[r.Queue] = true // the StepUnfreeze of an earlier attempt may have unblocked the queue
		}
		if d := rl.l.relocations.departures[r.Queue]; d != nil && d.attempt == r.Attempt {
			select {
			case d.done <- rl.encodeDeparture(r):
			default: // the step was applied twice
			}
		}
	case queue.StepUnfreeze:
		if r.Done {
			rl.unblockQueue(r.Queue)
		}
		rl.l.markDirtyByID(r.Queue)
	case queue.StepDiscard:
	default:
		if r.Step == queue.StepPrepare && r.Done {
			rl.unblockQueue(r.Queue) // the queue left this group earlier, and is moving back
		}
		if rec := rl.assignedQueue(r.Queue); r.Step == queue.StepActivate && r.Done && rec != nil && rl.residentQueue(rl.host.View(), r.Queue) != nil {
			rl.l.markDirty(rl.l.ensureQueue(rec)) // after endLostArrival, no metadata change follows that would activate the queue
		}
		want := queue.RelocationResult{Queue: r.Queue, Attempt: r.Attempt, Step: r.Step, Done: true}
		rl.l.requests.respond(r.Queue, stepRequest, func(a request) bool { return a.detail == want }, func(a peer.Request) { a.OK(peer.CallStep, r.Done) })
	}
}

// QueueRelocated is called when the metadata show the end of a queue's move from or to this group.
func (s *Replica) QueueRelocated(c *meta.QueueRelocated) {
	s.withActiveLeader(func(l *leader) { l.relocator.queueRelocated(c) })
}

func (rl *relocator) queueRelocated(c *meta.QueueRelocated) {
	if rec := rl.residentQueue(rl.host.View(), c.Queue.ID); rec != nil && c.From != rl.group {
		rl.l.markDirty(rl.l.ensureQueue(rec))
	} else {
		rl.resolveAway(c.Queue.ID)
	}
	if c.Queue.Group != rl.group && rl.host.View().IsDeleted(c.Queue.ID) { // QueueDeleted is called only on the queue's new group
		rl.l.forgetQueue(c.Queue.ID)
		rl.l.deletions.removeLeftovers(c.Queue.ID)
	}
	if q := rl.l.queues[c.Queue.ID]; q != nil {
		rl.l.arrivals.recheckAwaited(q)
	}
}

// unblockQueue admits the batches that wait for a queue in blockedQueues.
func (rl *relocator) unblockQueue(id mq.QueueID) {
	if rl.l.relocations.blockedQueues[id] {
		delete(rl.l.relocations.blockedQueues, id)
		rl.l.batches.admitDeferred()
	}
}

// resolveAway unfreezes or removes a queue that is away, once the View shows how its move attempt ended.
func (rl *relocator) resolveAway(id mq.QueueID) {
	rl.endLostArrival(id)
	v, st := rl.host.View(), rl.state.Queue(id)
	rec := v.QueueByID(id)
	if rec == nil && v.Index() >= meta.DeclaredAt(id) {
		rl.unblockQueue(id) // it is deleted; Sweep removes it
	}
	if rec == nil || st == nil || !st.IsFrozen() || v.Index() < meta.AttemptedAt(st.Attempt()) {
		return
	}
	switch {
	case rec.Leaving != nil && rec.Leaving.Attempt == st.Attempt():
	case rec.Group == rl.group: // the move was cancelled; batches stay deferred until the commit, because the log may refuse this entry and accept a later one
		rl.l.proposer.Propose(queue.AppendStep(nil, queue.StepUnfreeze, id, st.Attempt(), nil))
	default:
		rl.l.requests.retryGets(id, nil)
		rl.l.forgetQueue(id)
		if !st.HasNoContent() {
			rl.l.dependencies.proposeAfterMove(v, rec, queue.AppendStep(nil, queue.StepDiscard, id, st.Attempt(), nil))
		}
		rl.unblockQueue(id)
	}
}

// endLostArrival completes the arrival of a queue with the messages copied so far, if the rest can never
// arrive. That happens when "warren recover" has kept the end of the move in the metadata, but not in this
// group's log.
//
// This is safe on any leader, however old its state. When the attempt began, the queue was in another group,
// and the metadata assign it to this group only after a StepActivate of that attempt or a later one is
// committed here. Unless a recovery has lost that step, it precedes the step proposed here, which then
// changes nothing.
func (rl *relocator) endLostArrival(id mq.QueueID) {
	rec, st := rl.assignedQueue(id), rl.state.Queue(id)
	if rec == nil || !st.IsArriving() {
		return
	}
	delete(rl.l.undelivered.pending, id) // the lost part of the log may have had deliveries
	rl.slog.Warn("disaster recovery lost the last step of a queue's move between groups; messages may be missing", "vhost", rec.VHost, "queue", rec.Name)
	rl.l.proposer.Propose(queue.AppendStep(nil, queue.StepActivate, id, st.Attempt(), rl.state.AppendPartial(nil, id)))
}

// resolveAllAway calls resolveAway for all queues, and looks for queues whose departure was lost. It is
// called by a new leader and by Sweep.
func (rl *relocator) resolveAllAway() {
	rl.state.EachRelocated(func(q *queue.Queue) { rl.resolveAway(q.ID()) })
	if len(rl.findLostDepartures(rl.host.View())) > 0 {
		go rl.endLostDepartures() // ends after peer.ChangeWait at the latest
	}
}

// findLostDepartures returns the queues that v assigns to another group although this group's log has no step
// of a move. Either "warren recover" has kept the move only in the metadata, or v is stale.
func (c *core) findLostDepartures(v *meta.View) (ids []mq.QueueID) {
	for _, id := range c.state.Queues() {
		if rec := v.QueueByID(id); rec != nil && rec.Group != c.group && rec.Leaving == nil && c.state.Queue(id).Attempt() == 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

// endLostDepartures takes mu, and removes the old copies of the queues that findLostDepartures returns. A
// StepPrepare empties a copy and gives it an attempt number. The copy then looks like the result of a
// cancelled move (see isCancelledCopy), and removeLeftoversOfEntry removes it.
//
// This is safe only with current metadata: if a recovery has lost the steps in the new group, an old View
// makes the live queue look like such a copy. A later move to this group has a higher attempt number than the
// one used here, so these steps either precede its StepPrepare or change nothing.
func (rl *relocator) endLostDepartures() {
	ctx, cancel := context.WithTimeout(context.Background(), peer.ChangeWait)
	defer cancel()
	current, err := rl.host.Leased(ctx)
	if err != nil {
		return // the next Sweep tries again
	}
	rl.l.ifLeading(func() {
		for _, id := range rl.findLostDepartures(current.View()) {
			rl.l.requests.retryGets(id, nil)
			rl.l.forgetQueue(id)
			rl.l.proposer.Add(proposer.Part{Ops: queue.AppendStep(nil, queue.StepPrepare, id, current.PastAttempt(), nil), Own: true, Last: true})
		}
	})
}
