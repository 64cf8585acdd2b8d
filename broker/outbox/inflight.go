package outbox

import (
	"slices"
	"time"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/internal/pipeline"
	"warren/mq"
)

// This file handles sent batches: it resends them when the leader changes, and completes them when results
// arrive.

// Lead sets the leader, resends all batches without a result, and sends the current batch. This node's
// settlements must reach the leader before its resume does, or the leader would redeliver those messages.
func (b *Sender) Lead(node mq.NodeID, term uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.leader, b.term = node, term
	b.path, b.fullPath = pipeline.Path{}, pipeline.Path{}
	b.localLeader.Store(node == b.lane.Self())
	b.resendAfter(0)
	b.sealAll()
}

// HasLocalLeader reports whether this node is the group's last known leader. It takes no lock.
func (b *Sender) HasLocalLeader() bool { return b.localLeader.Load() }

// PendingBytes returns the size of the operations that have no result yet.
func (b *Sender) PendingBytes() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pendingBytes
}

// Leaderless stops sending until a leader is known again.
func (b *Sender) Leaderless(node mq.NodeID) {
	b.mu.Lock()
	if b.leader == node {
		b.leader = ""
		b.stateChanged.Broadcast() // for EnqueueLossy
	}
	b.mu.Unlock()
}

func (b *Sender) resendAfter(seq uint64) {
	for i := range b.window {
		if b.window[i].seq > seq {
			b.window[i].urgency &^= peer.Deferrable // it has waited once
			b.transmit(&b.window[i])
		}
	}
}

// HandleGap resends the batches after last, which the state machine reports as missing.
func (b *Sender) HandleGap(term uint64, last uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if last > b.lastGap { // repeating the same gap is not progress
		b.lastGap = last
		b.recordProgress()
	}
	if term == b.term {
		b.resendAfter(last)
	}
}

// Result handles the result of a committed or duplicate batch. refused lists the messages that a queue did
// not store.
func (b *Sender) Result(seq uint64, code queue.Code, refused []queue.Span) {
	if code == queue.Ended {
		b.End(mq.Rejected) // a later incarnation of this node has superseded this one
		return
	}
	b.mu.Lock()
	b.recordProgress()
	done := b.completeBatch(make([]sentBatch, 0, 1), seq, refused)
	b.sendParts()
	b.sendBatches(false)
	b.stateChanged.Broadcast()
	b.mu.Unlock()
	for i := range done {
		done[i].notify(b.queueName)
	}
	b.recycleBuffers(done)
}

// completeBatch records a batch's result, and appends to done those that leave the window. A commit implies
// that earlier batches are committed too, but not which of their messages were refused, so each batch needs
// its own result. Earlier batches without one are resent to obtain it. Runs with mu held.
func (b *Sender) completeBatch(done []sentBatch, seq uint64, refused []queue.Span) []sentBatch {
	if len(b.window) == 0 || seq < b.window[0].seq || seq-b.window[0].seq >= uint64(len(b.window)) {
		return nil
	}
	i := int(seq - b.window[0].seq)
	if b.window[i].hasResult {
		return nil
	}
	b.window[i].hasResult, b.window[i].refused = true, refused
	if i > 0 && !b.window[i-1].hasResult {
		for j := range b.window[:i] {
			if !b.window[j].hasResult {
				b.transmit(&b.window[j])
			}
		}
	}
	for len(b.window) > 0 && b.window[0].hasResult {
		done = append(done, b.window[0])
		b.releaseBatch(&b.window[0])
		b.window[0] = sentBatch{}
		b.window = b.window[1:]
	}
	if len(b.window) == 0 {
		b.window = nil
	}
	return done
}

// releaseBatch removes a batch from the in-flight accounting. Runs with mu held.
func (b *Sender) releaseBatch(s *sentBatch) {
	b.addPendingBytes(-s.size())
	b.largeQueue.partsInFlight -= s.partCount
	if s.messageCount > 0 {
		b.messageBatches--
		b.latency = time.Since(s.sentAt)
		b.path.Observe(b.latency)
		if len(s.messages) >= b.limits.batchBytes/2 {
			b.fullPath.Observe(b.latency)
		}
		b.usefulBytes = max(b.path.UsefulBytes(b.messageBytes, b.latency), b.fullPath.UsefulBytes(b.messageBytes, b.latency))
		b.messageBytes -= len(s.messages)
	}
}

func (s *sentBatch) notify(queueName func(mq.QueueID) string) {
	notifyWaiters(s.settlementWaiters, mq.Confirmed)
	if len(s.outcomes) > 0 {
		s.passOutcomes()
	}
	if len(s.refused) == 0 {
		notifyWaiters(s.messageWaiters, mq.Confirmed)
		return
	}
	var covering []queue.Span // the spans that include the current message
	var messages []queue.Op
	later := s.refused
	for _, w := range s.messageWaiters { // waiters and spans are both in message order
		if w.Confirm == nil { // already timed out
			continue
		}
		for ; len(later) > 0 && later[0].First <= w.messageIndex; later = later[1:] {
			covering = append(covering, later[0])
		}
		covering = slices.DeleteFunc(covering, func(x queue.Span) bool { return x.Last < w.messageIndex })
		if len(covering) == 0 {
			w.Confirm.Confirm(w.Tag, mq.Confirmed)
			continue
		}
		publisher := w.unjoined()
		listener, listens := publisher.Confirm.(mq.RefusalListener)
		returns := w.IfDeleted == ReturnIfDeleted && areAllClosed(covering)
		if messages == nil && (listens || returns) {
			messages = s.decodeMessages()
		}
		var content mq.Content
		if returns {
			content = slices.Clone(messages[w.messageIndex].Content)
		} else if listens && queueName != nil {
			if name := queueName(fullQueue(covering, messages[w.messageIndex].Queues)); name != "" {
				listener.RefusedBy(publisher.Tag, name)
			}
		}
		w.Refuse(covering, content)
	}
}

// fullQueue returns one of a message's queues that refused it for its length limit, or 0.
func fullQueue(refusals []queue.Span, queues []mq.QueueID) mq.QueueID {
	for _, x := range refusals {
		switch {
		case x.Result != queue.Full && x.Result != queue.Buried:
		case x.Queue != queue.AllQueues:
			return x.Queue
		case len(queues) > 0:
			return queues[0]
		}
	}
	return 0
}

// decodeMessages returns the operation of each message of a batch. That of a message in parts has no content.
func (b *batch) decodeMessages() []queue.Op {
	all := make([]queue.Op, 0, b.messageCount)
	_ = queue.CheckOps(b.messages, func(op queue.Op) { // an invalid operation ends the list, and leaves the rest zero
		if op.Kind == queue.Enqueue || op.Kind == queue.Commit {
			op.Queues = slices.Clone(op.Queues)
			all = append(all, op)
		}
	})
	return all[:b.messageCount]
}

func (b *Sender) recycleBuffers(done []sentBatch) {
	b.mu.Lock()
	for i := range done {
		if w := done[i].messageWaiters; cap(w) > 0 && cap(w) <= 4096 && len(b.freeWaiterSlices) < 4 {
			clear(w)
			b.freeWaiterSlices = append(b.freeWaiterSlices, w[:0])
		}
		b.lane.Buffers().Put(done[i].messages) // frames hold their own copies
	}
	b.mu.Unlock()
}

// End closes the Sender, because its in-memory group or this node's incarnation has ended. Pending operations
// get the outcome o, except that settlements for a group that is gone are confirmed. Its messages are
// rejected if their queue may have moved, and so outlives the group.
func (b *Sender) End(o mq.Outcome) {
	b.mu.Lock()
	if b.ended {
		b.mu.Unlock()
		return
	}
	b.ended = true
	settleOutcome := o
	if o == mq.Gone {
		settleOutcome = mq.Confirmed
	}
	if b.mayHaveStrays {
		o = mq.Rejected
	}
	var batches []batch
	b.eachBatch(func(x *batch) { batches = append(batches, *x) })
	queuedLarge := b.dropAllLarge()
	b.window, b.queuedBatches, b.batch = nil, nil, batch{}
	b.addPendingBytes(-b.pendingBytes)
	b.endStall()
	holds := b.holds
	b.holds = nil
	if b.deadlineTimer != nil {
		b.deadlineTimer.Stop()
	}
	b.stateChanged.Broadcast()
	b.mu.Unlock()
	for i := range batches {
		notifyWaiters(batches[i].settlementWaiters, settleOutcome)
		notifyWaiters(batches[i].messageWaiters, o)
	}
	notifyWaiters(queuedLarge, o)
	for _, h := range holds {
		h.notifySettlements(settleOutcome)
	}
}
