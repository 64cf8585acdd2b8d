package shard

import (
	"warren/broker/browse"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// Operators read a queue's messages without changing it. Messages and their states are captured under the
// lock, one chunk of bodies at a time. A browse.Collector loads and searches them without the lock. Nothing is
// checked out, and bodies from disk do not evict those that consumers need.

// browsersMax limits the concurrent requests of a group. Others are retried.
const browsersMax = 2

func (l *leader) serveBrowse(a peer.Request, rec *meta.Queue, query browse.Query) {
	select {
	case l.browseSlots <- struct{}{}:
		b := &browser{Collector: browse.NewCollector(query), l: l, id: rec.ID}
		go b.serve(a) // returns when the page reaches a limit
	default:
		a.TryAgain()
	}
}

// browser serves one browse request on its own goroutine. Its methods take mu as they need it, and return ErrNotLeader
// if the term has ended.
type browser struct {
	*browse.Collector
	l  *leader
	id mq.QueueID
}

func (b *browser) serve(a peer.Request) {
	defer func() { <-b.l.browseSlots }()

	var err error
	switch {
	case b.Query.ByDue:
		b.Page.Next, err = b.collectByDue()
	case b.Query.Acknowledged:
		b.Page.Next, err = b.collectAcknowledged()
	default:
		b.Page.Next, err = b.collectQueued()
	}

	switch {
	case err != nil:
		b.l.failUnreadable(a, err)
	case b.Query.CountBy != "":
		b.Tally.Next = b.Page.Next
		a.OKLarge(peer.CallTally, b.Tally, b.l.lentBodies, b.l.maxInlineBytes())
	default:
		a.OKLarge(peer.CallBrowse, b.Page, b.l.lentBodies, b.l.maxInlineBytes())
	}
}

// collectQueued collects messages in queue order or in reverse order.
func (b *browser) collectQueued() (next mq.Seq, _ error) {
	for {
		chunk, msgs, err := b.captureNext()
		if chunk != nil {
			err = b.Add(chunk, msgs)
		}
		if chunk == nil || err != nil || b.IsFull() {
			return b.nextPosition(), err
		}
	}
}

// collectByDue collects the messages that wait for a retry, earliest first.
func (b *browser) collectByDue() (next mq.Seq, _ error) {
	next = b.Query.From
	due, err := b.listRetries(uint64(next) + b.Query.Count + 1)
	for ; err == nil && next < mq.Seq(len(due)); next++ {
		if b.IsFull() {
			return next, nil
		}

		var chunk *segment.UncachedRead
		var msgs []browse.Message
		if chunk, msgs, err = b.captureRetry(due[next].seq); chunk != nil {
			err = b.Add(chunk, msgs)
		}
	}
	return 0, err
}

// listRetries returns the earliest delayed retries, at most n and at most scheduledShownMax.
func (b *browser) listRetries(n uint64) (due []timedMessage, _ error) {
	b.l.mu.Lock()
	defer b.l.mu.Unlock()
	if b.l.termEnded {
		return nil, ErrNotLeader
	}
	st, q := b.l.state.Queue(b.id), b.l.queues[b.id]
	if st == nil || q == nil || q.retries == nil {
		return nil, nil
	}
	return q.retries.due.earliest(int(min(n, scheduledShownMax)), q.isStaleRetry(st)), nil
}

// captureRetry captures one message that waits for a retry, and its state. chunk is nil if the delay has
// ended.
func (b *browser) captureRetry(seq mq.Seq) (chunk *segment.UncachedRead, msgs []browse.Message, _ error) {
	b.l.mu.Lock()
	defer b.l.mu.Unlock()
	if b.l.termEnded {
		return nil, nil, ErrNotLeader
	}
	st, q := b.l.state.Queue(b.id), b.l.queues[b.id]
	if st == nil || q == nil || !st.Live(seq) || !q.dispatcher.IsDeferred(seq) {
		return nil, nil, nil
	}
	chunk, at, ok := b.l.bodies.UncachedRead(uint64(b.id), uint64(seq), false)
	if ok && at != uint64(seq) {
		chunk.Release()
		return nil, nil, nil
	}
	return chunk, []browse.Message{describeMessage(st, q, seq)}, nil
}

// failUnreadable responds that a message cannot be read. If the term has ended, the files may simply have
// been closed; otherwise the message is damaged. It takes mu.
func (l *leader) failUnreadable(a peer.Request, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.termEnded {
		a.NotLeader()
		return
	}
	l.handleUnreadable(err)
	a.Fail(err)
}

// captureNext captures the next messages and their states. chunk is nil if there are none.
func (b *browser) captureNext() (chunk *segment.UncachedRead, msgs []browse.Message, _ error) {
	b.l.mu.Lock()
	defer b.l.mu.Unlock()
	if b.l.termEnded {
		return nil, nil, ErrNotLeader
	}
	st, q := b.l.state.Queue(b.id), b.l.queues[b.id]
	if st == nil || !b.skipReady(st, q) {
		return nil, nil, nil
	}
	chunk, at, ok := b.l.bodies.UncachedReadOf(segment.QueuedMessages, uint64(b.id), uint64(b.Query.From), b.Query.Newest)
	if !ok {
		return nil, nil, nil
	}
	first, last := chunk.Span()
	for seq := at; seq >= first && seq <= last; {
		if chunk.Has(seq) {
			m := describeMessage(st, q, mq.Seq(seq))
			if b.Query.Bare {
				m.BodyBytes = int(b.l.bodies.WeightOf(uint64(b.id), seq))
			}
			msgs = append(msgs, m)
		}
		if !b.Query.IsSelective() && uint64(len(msgs)) >= b.Wanted() {
			break
		}
		if b.Query.Newest {
			seq--
		} else {
			seq++
		}
	}
	return chunk, msgs, nil
}

// skipReady advances past the requested number of ready messages. It returns false if there are no more.
func (b *browser) skipReady(st *queue.Queue, q *leaderQueue) bool {
	for ; b.Query.Skip > 0; b.Query.Skip-- {
		seq, ok := nextReady(st, q, b.Query.From)
		if !ok {
			return false
		}
		b.Query.From = seq + 1
	}
	return true
}

func nextReady(st *queue.Queue, q *leaderQueue, from mq.Seq) (mq.Seq, bool) {
	seq, ok := st.Next(from)
	for ok && q != nil && (q.dispatcher.IsHeld(seq) || q.dispatcher.IsDeferred(seq) || q.dispatcher.IsScheduled(seq)) {
		seq, ok = st.Next(seq + 1)
	}
	return seq, ok
}

// describeMessage returns the state of a live message. q is nil if this leader has delivered nothing from the
// queue.
func describeMessage(st *queue.Queue, q *leaderQueue, seq mq.Seq) browse.Message {
	m := browse.Message{Seq: seq, Redelivered: seq <= st.HighWater(), Deliveries: st.Note(seq).Acquired}
	held := false
	if q != nil {
		var isLeaving bool
		held, isLeaving, m.Redelivered = q.dispatcher.DeliveryState(seq)
		switch {
		case isLeaving:
			m.State = browse.Leaving
		case held:
			m.State = browse.Unacked
		case q.dispatcher.IsDeferred(seq):
			m.State, m.DueMs = browse.Waiting, st.DueTime(seq)
		case q.dispatcher.IsScheduled(seq):
			return browse.Message{Seq: seq, State: browse.Scheduled, DueMs: st.DueTime(seq)}
		}
	}
	if m.Redelivered {
		m.Deliveries = max(m.Deliveries, 1)
	}
	if m.State == browse.Unacked {
		m.Deliveries++
	}
	return m
}

// nextPosition returns where the next request continues, or 0 at the end.
func (b *browser) nextPosition() mq.Seq {
	b.l.mu.Lock()
	defer b.l.mu.Unlock()
	st := b.l.state.Queue(b.id)
	if st == nil || b.Query.From == 0 {
		return 0
	}
	from := b.Query.From
	if b.Query.Newest {
		from = 1
	}
	if seq, ok := st.Next(from); !ok || b.Query.Newest && seq > b.Query.From {
		return 0
	}
	return b.Query.From
}
