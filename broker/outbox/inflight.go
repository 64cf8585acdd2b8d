package outbox

import (
	"time"

	"warren/fsm/queue"
	"warren/internal/pipeline"
	"warren/mq"
)

// This file handles batches that were sent: it resends them when the leader
// changes and completes them when the leader answers.

// Lead points the outbox at a leader and sends everything unanswered again,
// and all that has gathered: what this node settled must be there before the
// leader hears what it still holds, or it would hand it out once more.
func (b *Sender) Lead(node mq.NodeID, term uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.leader, b.term, b.path = node, term, pipeline.Path{}
	b.resend(0)
	b.sealAll()
}

// Owes is how many bytes the group has not answered for.
func (b *Sender) Owes() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.pendingBytes
}

// Leaderless stops sending until a leader is known again.
func (b *Sender) Leaderless(node mq.NodeID) {
	b.mu.Lock()
	if b.leader == node {
		b.leader = ""
	}
	b.mu.Unlock()
}

func (b *Sender) resend(after uint64) {
	for i := range b.window {
		if b.window[i].seq > after {
			b.transmit(&b.window[i])
		}
	}
}

// Missed hears that the state machine misses batches after last.
func (b *Sender) Missed(term uint64, last uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if last > b.lastGap { // else the leader is there, and nothing moves
		b.lastGap = last
		b.recordProgress()
	}
	if term == b.term {
		b.resend(last)
	}
}

// Result hears that a batch of this outbox is committed (or was before), and
// which of its messages a full queue refused.
func (b *Sender) Result(seq uint64, code queue.Code, refused []queue.Span) {
	if code == queue.Ended {
		b.End(mq.Rejected) // a later incarnation of this node writes to the group: this one is over
		return
	}
	b.mu.Lock()
	b.recordProgress()
	done := b.completeBatch(seq, refused)
	b.sendParts()
	b.send(false)
	b.capacity.Broadcast()
	b.mu.Unlock()
	for i := range done {
		done[i].notify()
	}
	b.recycle(done)
}

// completeBatch notes the answer to a batch, and returns those that need not be kept
// any more. That a batch is committed says that those before it are, too, but
// not what was refused of them: each waits for its own answer. If that was lost
// with a connection, all is sent again anyway; if it was lost in any other way,
// this asks for it. Runs with mu held.
func (b *Sender) completeBatch(seq uint64, refused []queue.Span) (done []sentBatch) {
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

// releaseBatch takes a batch out of what is owed. Runs with mu held.
func (b *Sender) releaseBatch(s *sentBatch) {
	b.charge(-s.size())
	b.large.inFlight -= s.parts
	if s.count > 0 {
		b.messageBatches--
		b.latency = time.Since(s.sent)
		b.path.Observe(b.latency)
	}
}

// notify passes an answer on.
func (s *sentBatch) notify() {
	notifyWaiters(s.settleWaiters, mq.Confirmed)
	ranges := s.refused
	for _, w := range s.messageWaiters { // in the order of messages, as the ranges are
		for len(ranges) > 0 && ranges[0].Last < w.message {
			ranges = ranges[1:]
		}
		switch {
		case w.Confirm == nil: // it was given up
		case len(ranges) > 0 && ranges[0].First <= w.message:
			w.Confirm.Confirm(w.Tag, mq.Refused)
		default:
			w.Confirm.Confirm(w.Tag, mq.Confirmed)
		}
	}
}

func (b *Sender) recycle(done []sentBatch) {
	b.mu.Lock()
	for i := range done {
		if w := done[i].messageWaiters; cap(w) > 0 && cap(w) <= 4096 && len(b.free) < 4 {
			clear(w)
			b.free = append(b.free, w[:0])
		}
		b.lane.Buffers().Put(done[i].messages) // frames have copies
	}
	b.mu.Unlock()
}

// End gives up: the group is gone for good (the node whose memory it was has
// ended), or this incarnation of the node is over. What is unanswered has the
// outcome o; but what was settled in a group that is gone is settled.
func (b *Sender) End(o mq.Outcome) {
	b.mu.Lock()
	if b.ended {
		b.mu.Unlock()
		return
	}
	b.ended = true
	var all []batch
	b.eachBatch(func(x *batch) { all = append(all, *x) })
	queuedLarge := b.endLarge()
	b.window, b.queued, b.batch = nil, nil, batch{}
	b.charge(-b.pendingBytes)
	b.endStall()
	holds := b.holds
	b.holds = nil
	if b.deadlineTimer != nil {
		b.deadlineTimer.Stop()
	}
	b.capacity.Broadcast()
	b.mu.Unlock()
	settled := o
	if o == mq.Gone {
		settled = mq.Confirmed
	}
	for i := range all {
		notifyWaiters(all[i].settleWaiters, settled)
		notifyWaiters(all[i].messageWaiters, o)
	}
	notifyWaiters(queuedLarge, o)
	for _, h := range holds {
		h.notify(settled)
	}
}
