package shard

import (
	"time"

	"warren/broker/browse"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
	"warren/mq/format"
	"warren/storage/segment"
)

// Operators read a queue's messages without changing it. Messages and their states are captured under the
// lock, one chunk of bodies at a time. Loading, searching and encoding run without the lock. Nothing is
// checked out, and bodies from disk do not evict those that consumers need.

// Limits on one response. The requester continues from the position where the response ended.
const (
	browsersMax = 2 // concurrent requests of a group; others are retried
	browseTime  = 100 * time.Millisecond
	browseBytes = 16 << 20 // maximum size of the messages scanned
	pageBytes   = 256 << 10
)

func (l *leader) serveBrowse(a peer.Request, rec *meta.Queue, p *fields.Reader) {
	query := browse.ReadQuery(p)
	if p.Err() != nil {
		a.Fail(peer.ErrFrame)
		return
	}
	select {
	case l.browseSlots <- struct{}{}:
		b := &browser{l: l, request: a, id: rec.ID, query: query, startTime: time.Now()}
		go b.serve() // returns when the response reaches a limit
	default:
		a.TryAgain()
	}
}

// browser serves one browse request on its own goroutine. Its methods take mu as they need it.
type browser struct {
	l            *leader
	request      peer.Request
	id           mq.QueueID
	query        browse.Query
	startTime    time.Time
	nFound       uint64
	nScanned     uint64
	scannedBytes int
	out          []byte
}

func (b *browser) isResponseFull() bool {
	return b.nFound >= b.query.Count || len(b.out) >= pageBytes || b.scannedBytes >= browseBytes || time.Since(b.startTime) >= browseTime
}

// serve responds with messages in queue order or in reverse order.
func (b *browser) serve() {
	defer func() { <-b.l.browseSlots }()
	if b.query.ByDue {
		b.serveByDue()
		return
	}
	if b.query.Acknowledged {
		b.serveAcknowledged()
		return
	}
	for {
		chunk, msgs, leading := b.captureNext()
		if !leading {
			b.request.NotLeader()
			return
		}
		if chunk == nil {
			break
		}
		var err error
		if !b.query.Bare {
			err = chunk.Load()
		}
		if err == nil {
			b.appendMatches(chunk, msgs)
		}
		chunk.Release()
		if err != nil {
			b.l.failUnreadable(b.request, err)
			return
		}
		if b.isResponseFull() {
			break
		}
	}
	next := b.nextPosition()
	head := fields.AppendUint(fields.AppendUint(nil, uint64(next)), b.nScanned)
	b.l.respondLarge(b.request, append(head, b.out...))
}

// serveByDue responds with the messages that wait for a retry, earliest first.
func (b *browser) serveByDue() {
	from := uint64(b.query.From)
	due, leading := b.listRetries(from + b.query.Count + 1)
	for leading && from < uint64(len(due)) && !b.isResponseFull() {
		var chunk *segment.UncachedRead
		var msgs []browse.Message
		chunk, msgs, leading = b.captureRetry(due[from].seq)
		if chunk != nil {
			if err := chunk.Load(); err != nil {
				chunk.Release()
				b.l.failUnreadable(b.request, err)
				return
			}
			b.appendMatches(chunk, msgs)
			chunk.Release()
		}
		from++
	}
	if !leading {
		b.request.NotLeader()
		return
	}
	if from >= uint64(len(due)) {
		from = 0
	}
	b.l.respondLarge(b.request, append(fields.AppendUint(fields.AppendUint(nil, from), b.nScanned), b.out...))
}

// listRetries returns the earliest delayed retries, at most n and at most delayedShownMax. leading is false
// if the term has ended.
func (b *browser) listRetries(n uint64) (due []delayedMessage, leading bool) {
	b.l.mu.Lock()
	defer b.l.mu.Unlock()
	if b.l.termEnded {
		return nil, false
	}
	st, q := b.l.state.Queue(b.id), b.l.queues[b.id]
	if st == nil || q == nil || q.retries == nil {
		return nil, true
	}
	q.retries.compact(q, st, 0)
	return q.retries.dueHeap.earliest(int(min(n, delayedShownMax))), true
}

// captureRetry captures one message that waits for a retry, and its state. chunk is nil if the delay has
// ended. leading is false if the term has ended.
func (b *browser) captureRetry(seq mq.Seq) (chunk *segment.UncachedRead, msgs []browse.Message, leading bool) {
	b.l.mu.Lock()
	defer b.l.mu.Unlock()
	if b.l.termEnded {
		return nil, nil, false
	}
	st, q := b.l.state.Queue(b.id), b.l.queues[b.id]
	if st == nil || q == nil || !st.Live(seq) || !q.dispatcher.IsDeferred(seq) {
		return nil, nil, true
	}
	chunk, at, ok := b.l.bodies.UncachedRead(uint64(b.id), uint64(seq), false)
	if ok && at != uint64(seq) {
		chunk.Release()
		return nil, nil, true
	}
	return chunk, []browse.Message{describeMessage(st, q, seq)}, true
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

// captureNext captures the next messages and their states. chunk is nil if there are none. leading is false
// if the term has ended.
func (b *browser) captureNext() (chunk *segment.UncachedRead, msgs []browse.Message, leading bool) {
	b.l.mu.Lock()
	defer b.l.mu.Unlock()
	if b.l.termEnded {
		return nil, nil, false
	}
	st, q := b.l.state.Queue(b.id), b.l.queues[b.id]
	if st == nil || !b.skipReady(st, q) {
		return nil, nil, true
	}
	chunk, at, ok := b.l.bodies.UncachedReadOf(segment.QueuedMessages, uint64(b.id), uint64(b.query.From), b.query.Newest)
	if !ok {
		return nil, nil, true
	}
	first, last := chunk.Span()
	for seq := at; seq >= first && seq <= last; {
		if chunk.Has(seq) {
			msgs = append(msgs, describeMessage(st, q, mq.Seq(seq)))
		}
		if b.query.Search == "" && uint64(len(msgs)) >= b.query.Count-b.nFound {
			break
		}
		if b.query.Newest {
			seq--
		} else {
			seq++
		}
	}
	return chunk, msgs, true
}

// skipReady advances past the requested number of ready messages. It returns false if there are no more.
func (b *browser) skipReady(st *queue.Queue, q *leaderQueue) bool {
	for ; b.query.Skip > 0; b.query.Skip-- {
		seq, ok := nextReady(st, q, b.query.From)
		if !ok {
			return false
		}
		b.query.From = seq + 1
	}
	return true
}

func nextReady(st *queue.Queue, q *leaderQueue, from mq.Seq) (mq.Seq, bool) {
	seq, ok := st.Next(from)
	for ok && q != nil && (q.dispatcher.IsHeld(seq) || q.dispatcher.IsDeferred(seq)) {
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

func (b *browser) appendMatches(chunk *segment.UncachedRead, msgs []browse.Message) {
	emptyContent := mq.NewContent("", "", nil, 0)
	for i := range msgs {
		m := &msgs[i]
		m.Content = emptyContent
		if !b.query.Bare {
			m.Content = format.HideBlindKeys(chunk.Record(uint64(m.Seq)).Body)
		}
		m.BodyBytes = len(m.Content.Body())
		b.nScanned++
		b.scannedBytes += len(m.Content)
		b.query.From = m.Seq + 1
		if b.query.Newest {
			b.query.From = m.Seq - 1
		}
		if browse.Match(m.Content, b.query.Search) {
			if b.query.Stored && !b.query.Bare {
				r := chunk.Record(uint64(m.Seq))
				m.Content, m.DeadLetter = r.Body, r.Flags&queue.TrustedDeathHeaders != 0
			}
			b.nFound++
			b.out = m.Append(b.out, b.query.BodyBytes)
		}
		if b.isResponseFull() {
			return
		}
	}
}

// nextPosition returns where the next request continues, or 0 at the end.
func (b *browser) nextPosition() mq.Seq {
	b.l.mu.Lock()
	defer b.l.mu.Unlock()
	st := b.l.state.Queue(b.id)
	if st == nil || b.query.From == 0 {
		return 0
	}
	from := b.query.From
	if b.query.Newest {
		from = 1
	}
	if seq, ok := st.Next(from); !ok || b.query.Newest && seq > b.query.From {
		return 0
	}
	return b.query.From
}

// respondLarge responds with b. If b exceeds one frame, the response holds only a reference, and the
// requester fetches b like a large message body.
func (c *core) respondLarge(a peer.Request, b []byte) {
	if len(b) <= c.maxInlineBytes() {
		a.OK(append([]byte{peer.GotWhole}, b...))
		return
	}
	content := append(mq.NewContent("", "", nil, len(b)), b...)
	bodyRef := peer.Body{Number: c.lentBodies.Lend(a.From, content), Head: content.Head(), BodyBytes: len(b)}
	if !a.OK(bodyRef.Append([]byte{peer.GotLent})) {
		c.lentBodies.Release(a.From, bodyRef.Number)
	}
}
