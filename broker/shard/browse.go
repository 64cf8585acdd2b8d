package shard

import (
	"time"

	"warren/broker/browse"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
	"warren/storage/segment"
)

// Operators look into a queue without touching it. What is there, and who has it, is
// captured with the shard's lock held, a chunk of bodies at a time; reading, searching
// and writing the answer is done without it. Nothing is checked out, and what comes from
// disk does not take the place of what consumers need.

// Bounds of one answer. Whoever asks goes on where it ended.
const (
	lookersMax = 2 // questions of a group that are read for at once; others ask again
	lookTime   = 100 * time.Millisecond
	lookBytes  = 16 << 20 // of messages that are looked at
	pageBytes  = 256 << 10
)

// browse begins to answer a question about what is in a queue.
func (s *Replica) browse(a peer.Request, rec *meta.Queue, p *fields.Reader) {
	ask := browse.ReadQuestion(p)
	if p.Err() != nil {
		a.Fail(peer.ErrFrame)
		return
	}
	select {
	case s.lookers <- struct{}{}:
		go s.look(a, &looking{lead: s.lead, id: rec.ID, ask: ask, began: time.Now()}) // ends with its bounds
	default:
		a.TryAgain()
	}
}

// looking is a question at work.
type looking struct {
	lead    *lead
	id      mq.QueueID
	ask     browse.Question
	began   time.Time
	found   uint64
	scanned uint64
	bytes   int // of what was looked at
	out     []byte
}

// full reports whether the answer has to end here.
func (g *looking) full() bool {
	return g.found >= g.ask.Count || len(g.out) >= pageBytes || g.bytes >= lookBytes || time.Since(g.began) >= lookTime
}

// look answers a question.
func (s *Replica) look(a peer.Request, g *looking) {
	defer func() { <-s.lookers }()
	if g.ask.ByDue {
		s.lookByDue(a, g)
		return
	}
	for {
		l, some, led := s.glimpse(g)
		if !led {
			a.NotLead()
			return
		}
		if l == nil {
			break
		}
		var err error
		if !g.ask.Bare {
			err = l.Load()
		}
		if err == nil {
			g.read(l, some)
		}
		l.Release()
		if err != nil {
			s.unreadable(a, g, err)
			return
		}
		if g.full() {
			break
		}
	}
	next := s.more(g)
	head := fields.AppendUint(fields.AppendUint(nil, uint64(next)), g.scanned)
	s.answerLarge(a, append(head, g.out...))
}

// lookByDue answers with what waits for its next attempt, by when that is.
func (s *Replica) lookByDue(a peer.Request, g *looking) {
	from := uint64(g.ask.From)
	due, led := s.waiting(g, from+g.ask.Count+1)
	for led && from < uint64(len(due)) && !g.full() {
		var l *segment.Look
		var some []browse.Message
		if l, some, led = s.glimpseAt(g, due[from].seq); l != nil {
			if err := l.Load(); err != nil {
				l.Release()
				s.unreadable(a, g, err)
				return
			}
			g.read(l, some)
			l.Release()
		}
		from++
	}
	if !led {
		a.NotLead()
		return
	}
	if from >= uint64(len(due)) {
		from = 0
	}
	s.answerLarge(a, append(fields.AppendUint(fields.AppendUint(nil, from), g.scanned), g.out...))
}

// waiting are the first messages that wait for their next attempt, at most n and at most
// delayedShownMax. led is false if another node may lead by now.
func (s *Replica) waiting(g *looking, n uint64) (due []delayed, led bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lead != g.lead {
		return nil, false
	}
	st, q := s.state.Queue(g.id), g.lead.queues[g.id]
	if st == nil || q == nil || q.delayed == nil {
		return nil, true
	}
	q.delayed.pack(q, st, 0)
	return q.delayed.due.earliest(int(min(n, delayedShownMax))), true
}

// glimpseAt is glimpse for one message; there is no Look if it does not wait any more.
func (s *Replica) glimpseAt(g *looking, seq mq.Seq) (l *segment.Look, some []browse.Message, led bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lead != g.lead {
		return nil, nil, false
	}
	st, q := s.state.Queue(g.id), g.lead.queues[g.id]
	if st == nil || q == nil || !st.Live(seq) || !q.d.IsDeferred(seq) {
		return nil, nil, true
	}
	l, at, ok := s.bodies.Look(uint64(g.id), uint64(seq), false)
	if ok && at != uint64(seq) {
		l.Release()
		return nil, nil, true
	}
	return l, []browse.Message{standing(st, q, seq)}, true
}

// unreadable answers that a message cannot be read. While this node goes on leading, it
// is not because its files are being closed.
func (s *Replica) unreadable(a peer.Request, g *looking, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lead != g.lead {
		a.NotLead()
		return
	}
	pages{s}.Damaged(err)
	a.Fail(err)
}

// glimpse captures the messages that come next, and what is with them. There is no Look
// if there are none. led is false if another node may lead by now.
func (s *Replica) glimpse(g *looking) (l *segment.Look, some []browse.Message, led bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lead != g.lead {
		return nil, nil, false
	}
	st, q := s.state.Queue(g.id), g.lead.queues[g.id]
	if st == nil || !g.skip(st, q) {
		return nil, nil, true
	}
	l, at, ok := s.bodies.Look(uint64(g.id), uint64(g.ask.From), g.ask.Newest)
	if !ok {
		return nil, nil, true
	}
	first, last := l.Span()
	for seq := at; seq >= first && seq <= last; {
		if l.Has(seq) {
			some = append(some, standing(st, q, mq.Seq(seq)))
		}
		if g.ask.Search == "" && uint64(len(some)) >= g.ask.Count-g.found {
			break
		}
		if g.ask.Newest {
			seq--
		} else {
			seq++
		}
	}
	return l, some, true
}

// skip passes over ready messages at the front; false if there are no more.
func (g *looking) skip(st *queue.Queue, q *ledQueue) bool {
	for ; g.ask.Skip > 0; g.ask.Skip-- {
		seq, ok := nextReady(st, q, g.ask.From)
		if !ok {
			return false
		}
		g.ask.From = seq + 1
	}
	return true
}

func nextReady(st *queue.Queue, q *ledQueue, from mq.Seq) (mq.Seq, bool) {
	seq, ok := st.Next(from)
	for ok && q != nil && (q.d.Held(seq) || q.d.IsDeferred(seq)) {
		seq, ok = st.Next(seq + 1)
	}
	return seq, ok
}

// standing is what is known of a live message besides its content. A queue that this
// leader has had nothing to do with has handed out nothing.
func standing(st *queue.Queue, q *ledQueue, seq mq.Seq) browse.Message {
	m := browse.Message{Seq: seq, Redelivered: seq <= st.HighWater(), Deliveries: st.Note(seq).Acquired}
	held := false
	if q != nil {
		var leaving bool
		held, leaving, m.Redelivered = q.d.Standing(seq)
		switch {
		case leaving:
			m.State = browse.Leaving
		case held:
			m.State = browse.Unacked
		case q.d.IsDeferred(seq):
			m.State, m.DueMs = browse.Waiting, st.Due(seq)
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

// read looks at messages, and adds those that are wanted to the answer.
func (g *looking) read(l *segment.Look, some []browse.Message) {
	bare := mq.NewContent("", "", nil, 0)
	for i := range some {
		m := &some[i]
		m.Content = bare
		if !g.ask.ToldDue {
			m.DueMs = 0
		}
		if !g.ask.Bare {
			m.Content = route.HideBlindKeys(l.Record(uint64(m.Seq)).Body)
		}
		m.BodyBytes = len(m.Content.Body())
		g.scanned++
		g.bytes += len(m.Content)
		if g.ask.From = m.Seq + 1; g.ask.Newest {
			g.ask.From = m.Seq - 1
		}
		if browse.Match(m.Content, g.ask.Search) {
			if g.ask.Stored && !g.ask.Bare {
				r := l.Record(uint64(m.Seq))
				m.Content, m.DeadLetter = r.Body, r.Flags&queue.BroughtByBroker != 0
			}
			g.found++
			g.out = m.Append(g.out, g.ask.BodyBytes)
		}
		if g.full() {
			return
		}
	}
}

// more is where to go on, 0 if there is nothing more.
func (s *Replica) more(g *looking) mq.Seq {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.state.Queue(g.id)
	if st == nil || g.ask.From == 0 {
		return 0
	}
	from := g.ask.From
	if g.ask.Newest {
		from = 1
	}
	if seq, ok := st.Next(from); !ok || g.ask.Newest && seq > g.ask.From {
		return 0
	}
	return g.ask.From
}

// answerLarge answers with bytes that may be too many for one frame: then they are lent,
// like the body of a message.
func (s *Replica) answerLarge(a peer.Request, b []byte) {
	if len(b) <= s.lendAbove() || !s.lends(a.From) {
		a.OK(append([]byte{peer.GotWhole}, b...))
		return
	}
	c := append(mq.NewContent("", "", nil, len(b)), b...)
	lent := peer.Body{Number: s.lent.Lend(a.From, c), Head: c.Head(), BodyBytes: len(b)}
	if !a.OK(lent.Append([]byte{peer.GotLent})) {
		s.lent.Release(a.From, lent.Number)
	}
}
