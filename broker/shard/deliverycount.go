package shard

import (
	"math"
	"slices"

	"warren/amqp/wire"
	"warren/broker/address"
	"warren/broker/dispatch"
	"warren/broker/route"
	"warren/fsm/queue"
	"warren/mq"
)

// A queue with a delivery limit or delayed retry counts how often each message came back from a
// consumer, and how many of these attempts failed (RabbitMQ, "Quorum Queues":
// a reject with requeue, and the end of the client's channel; a nack does not say
// so, and neither does the end of a node). The leader proposes the counts, and the message stays checked out to it
// until they are committed: it is handed out again with counts that the next
// leader has as well. An attempt that ends together with the leader may not be
// counted.
//
// Clients do not see that interval. The message keeps its place: no later message is
// delivered or fetched, and a request that reads or changes the queue waits for the
// returns that came before it.

const (
	deliveryCount = "x-delivery-count" // header: attempts that failed
	acquiredCount = "x-acquired-count" // header: times that it came back
)

// returning are the messages of a queue whose counts are proposed and not committed.
type returning struct {
	of       map[mq.Seq]pendingReturn
	proposed uint64 // number of the last proposal
	// first is the lowest of them that goes back to its place without a delay, and oldest the
	// lowest number of a proposal; both are the maximum if there is none. Valid if known is set.
	first  mq.Seq
	oldest uint64
	known  bool
}

// pendingReturn is what a proposal makes of a message's counts.
type pendingReturn struct {
	queue.Returned
	proposal uint64
}

// add notes the messages of one proposal.
func (r *returning) add(back []queue.Returned) {
	if r.of == nil {
		r.of = map[mq.Seq]pendingReturn{}
	}
	r.proposed++
	for _, x := range back {
		r.of[x.Seq] = pendingReturn{x, r.proposed}
		r.include(r.of[x.Seq])
	}
}

func (r *returning) include(x pendingReturn) {
	r.oldest = min(r.oldest, x.proposal)
	if x.DueMs == 0 {
		r.first = min(r.first, x.Seq)
	}
}

// remove forgets a message whose return is committed, or that is gone.
func (r *returning) remove(seq mq.Seq) {
	delete(r.of, seq)
	r.known = false
}

// refresh makes first and oldest valid.
func (r *returning) refresh() {
	if r.known {
		return
	}
	r.first, r.oldest, r.known = math.MaxUint64, math.MaxUint64, true
	for _, x := range r.of {
		r.include(x)
	}
}

// awaitsReturn reports whether the next message of the queue may be one whose return is not
// committed. The commit touches the queue.
func (q *ledQueue) awaitsReturn(st *queue.Queue) bool {
	r := &q.returning
	if len(r.of) == 0 {
		return false
	}
	r.refresh()
	return r.first != math.MaxUint64 && !q.d.NextIsBefore(st, r.first)
}

// giveBack makes what k holds of seqs ready again, counted if the queue counts.
func (s *Replica) giveBack(q *ledQueue, k dispatch.Key, seqs []mq.Seq, failed bool) {
	if !q.rules.Counts() || s.away(q.id) {
		q.d.Return(k, seqs)
		return
	}
	s.countBack(q, failed, func(each func(mq.Seq)) { q.d.WithdrawFrom(k, seqs, each) })
}

// recallAll counts the return of all that k holds and has not settled, because k
// has ended.
func (s *Replica) recallAll(q *ledQueue, k dispatch.Key, failed bool) {
	if q.rules.Counts() {
		s.countBack(q, failed, func(each func(mq.Seq)) { q.d.WithdrawAll(k, each) })
	}
}

// recallRun is recallAll of all that a run of a node has. The end of a node is no failure of
// its clients.
func (s *Replica) recallRun(q *ledQueue, run mq.RunID) {
	if !q.rules.Counts() {
		return
	}
	for _, k := range q.d.Keys(run) {
		s.recallAll(q, k, false)
	}
}

// countBack withdraws messages and proposes their counts.
func (s *Replica) countBack(q *ledQueue, failed bool, withdraw func(each func(mq.Seq))) {
	st := s.state.Queue(q.id)
	if st == nil || s.away(q.id) { // the log takes no counts: they are ready again as they are
		return
	}
	var back []queue.Returned
	rule, nowMs := &q.rules.Retry, s.nowMs()
	withdraw(func(seq mq.Seq) {
		n := st.Note(seq)
		r := queue.Returned{Queue: q.id, Seq: seq, Failed: n.Failed, Acquired: n.Acquired}
		if r.Acquired < math.MaxUint32 {
			r.Acquired++
		}
		if failed && r.Failed < math.MaxUint32 {
			r.Failed++
		}
		if ms := rule.DelayMs(r.Failed, failed); ms > 0 {
			r.DueMs = nowMs + ms
		}
		back = append(back, r)
	})
	if len(back) == 0 {
		return
	}
	slices.SortFunc(back, func(a, b queue.Returned) int { return int(int64(a.Seq) - int64(b.Seq)) })
	q.returning.add(back)
	ops := queue.AppendReturn
	if rule.Any() {
		ops = queue.AppendReturnLater
	}
	s.lead.proposer.add(part{ops: ops(nil, q.id, back), own: true})
}

// cameBack hears that the counts of a message are committed: it is ready again,
// or waits for that, or has failed too often. What this leader does not wait for is another's, or
// was proposed twice.
func (l *lead) cameBack(s *Replica, r *queue.Returned) {
	q := l.queues[r.Queue]
	if q == nil {
		return
	}
	want, waits := q.returning.of[r.Seq]
	if !waits || r.Acquired < want.Acquired || r.Failed < want.Failed {
		return
	}
	q.returning.remove(r.Seq)
	if q.rules.Exhausted(r.Failed) { // a policy's limit may have gone meanwhile
		s.exceeds(q, r.Seq, address.TooOften)
	} else {
		s.comeBack(q, r.Seq)
	}
	l.touch(q)
}

// comeBack makes a withdrawn message that has come back ready again, or wait until it is due.
func (s *Replica) comeBack(q *ledQueue, seq mq.Seq) {
	if st := s.state.Queue(q.id); st != nil && st.Due(seq) > s.nowMs() {
		q.wait(seq, st.Due(seq))
	} else {
		q.d.Restore(seq)
	}
}

// forgetReturns forgets returns of messages that are gone.
func (q *ledQueue) forgetReturns(first, last mq.Seq) {
	if last-first < mq.Seq(len(q.returning.of)) {
		for seq := first; seq <= last; seq++ {
			q.returning.remove(seq)
		}
		return
	}
	for seq := range q.returning.of {
		if seq >= first && seq <= last {
			q.returning.remove(seq)
		}
	}
}

// carryOut does what is known of a queue's messages and an earlier leader may
// not have done. What has failed too often is looked at when it is known what
// clients hold: a policy may have lowered the limit under their hands. Runs with
// mu held.
func (s *Replica) carryOut(q *ledQueue, st *queue.Queue) {
	st.EachNote(func(seq mq.Seq, n queue.Note) {
		if n.Buried {
			s.bury(q, seq)
		}
	})
	s.lead.touch(q)
	q.unchecked = true
	q.noteDelays(st)
}

// checkDeliveryLimit takes out what has failed too often and nobody holds. Runs with mu
// held, in dispatch.
func (s *Replica) checkDeliveryLimit(q *ledQueue, st *queue.Queue) {
	q.unchecked = false
	st.EachNote(func(seq mq.Seq, n queue.Note) {
		if !n.Buried && q.rules.Exhausted(n.Failed) && !q.d.Held(seq) {
			s.exceeds(q, seq, address.TooOften)
		}
	})
}

// bury makes a message leave that its queue has refused, unless it does already.
func (s *Replica) bury(q *ledQueue, seq mq.Seq) {
	if !q.d.Held(seq) {
		s.leave(q, seq, address.TooMany)
	}
}

// shown is a message as a consumer gets it: with its counts, if it has any, and without blind keys.
func (s *Replica) shown(q *ledQueue, seq mq.Seq, redelivered bool, c mq.Content) mq.Content {
	return withCounts(route.HideBlindKeys(c), s.noteShown(q, seq, redelivered))
}

// shownHead is the head of what shown is, and takes no longer for a large body.
func (s *Replica) shownHead(q *ledQueue, seq mq.Seq, redelivered bool, c mq.Content) mq.Content {
	c = route.HideBlindKeys(c.Head())
	if head, ok := countedHead(c, s.noteShown(q, seq, redelivered), 0); ok {
		return head
	}
	return c
}

// noteShown is what a consumer is told of a message's attempts.
func (s *Replica) noteShown(q *ledQueue, seq mq.Seq, redelivered bool) queue.Note {
	if !redelivered || !q.rules.Counts() {
		return queue.Note{}
	}
	st := s.state.Queue(q.id)
	if st == nil {
		return queue.Note{}
	}
	return st.Note(seq)
}

// withCounts is a copy of a message with its counts in the headers.
func withCounts(c mq.Content, n queue.Note) mq.Content {
	if n.Acquired == 0 {
		return c
	}
	body := c.Body()
	head, ok := countedHead(c, n, len(body))
	if !ok {
		return c
	}
	return append(head, body...)
}

// countedHead is the head of such a copy, with room for a body; false if
// nothing is changed. What a client has put there under the counts' names goes.
func countedHead(c mq.Content, n queue.Note, room int) (head mq.Content, ok bool) {
	if n.Acquired == 0 {
		return nil, false
	}
	p, err := wire.ParseProperties(c.Properties())
	if err != nil {
		return nil, false // nobody could read its headers anyway
	}
	h := slices.DeleteFunc(slices.Clone(p.Headers), func(f mq.Field) bool {
		return f.Key == acquiredCount || f.Key == deliveryCount
	})
	if n.Failed > 0 {
		h = append(h, mq.Field{Key: deliveryCount, Value: int64(n.Failed)})
	}
	p.Headers = append(h, mq.Field{Key: acquiredCount, Value: int64(n.Acquired)})
	p.Present |= wire.HasHeaders
	return mq.NewContent(string(c.Exchange()), string(c.RoutingKey()), wire.AppendProperties(nil, p), room), true
}
