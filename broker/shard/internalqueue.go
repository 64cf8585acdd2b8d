package shard

import (
	"container/heap"
	"slices"

	"warren/broker/address"
	"warren/broker/arguments"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
	"warren/storage/segment"
)

// dispatchKept is dispatchQueue for a queue that an exchange keeps messages in.
func (s *Replica) dispatchKept(q *ledQueue, st *queue.Queue) {
	switch q.rec.Keeper {
	case meta.KeepsDelayed:
		s.releaseDue(q, st)
	case meta.KeepsRecent:
		s.forgetOld(q, st)
	}
	q.goOnListing()
	s.commitExits(q)
}

// serveKept answers questions about a queue that an exchange keeps messages in.
func (s *Replica) serveKept(a peer.Request, kind byte, rec *meta.Queue, p *fields.Reader) {
	switch {
	case kind == peer.CallDelayed && rec.Keeper == meta.KeepsDelayed:
		s.listDelayed(a, rec, p)
	case kind == peer.CallCancelDelayed && rec.Keeper == meta.KeepsDelayed:
		s.cancelDelayed(a, rec, p)
	case kind == peer.CallNextDue && rec.Keeper == meta.KeepsDelayed:
		s.listNextDue(a, rec)
	case kind == peer.CallSendDelayed && rec.Keeper == meta.KeepsDelayed:
		s.sendDelayed(a, rec, p)
	case kind == peer.CallRecent && rec.Keeper == meta.KeepsRecent:
		s.listRecent(a, rec)
	default:
		a.Fail(peer.ErrFrame)
	}
}

// An exchange of type x-delayed-message keeps a message that asks for a delay,
// and routes it, by the type in x-delayed-type, when the delay is over. The
// time is a wall clock time that the home node of the publisher computes; the
// log only carries it, and the leader acts on it: it publishes the message
// like a dead letter (broker/handover), and drops it when its queues have it.
const (
	// delayedShownMax is how many delayed messages are listed at once.
	delayedShownMax = 1000
)

// delaying are the messages of a delayed exchange by when they are due: 16
// bytes for each.
type delaying struct {
	heap   delays // only a list until sorted
	known  bool   // all that was there when this leader began are in it
	sorted bool
}

// delays are messages by when they are due, in a heap.
type delays []delayed

type delayed struct {
	dueMs int64
	seq   mq.Seq
}

func (d delays) Len() int           { return len(d) }
func (d delays) Swap(i, j int)      { d[i], d[j] = d[j], d[i] }
func (d delays) Less(i, j int) bool { return d[i].before(d[j]) }

// before is also the order of those that are due together: as published.
func (d delayed) before(e delayed) bool {
	return d.dueMs < e.dueMs || d.dueMs == e.dueMs && d.seq < e.seq
}

// Push and Pop are heap's.
func (d *delays) Push(x any) { *d = append(*d, x.(delayed)) }

func (d *delays) Pop() any {
	last := len(*d) - 1
	x := (*d)[last]
	*d = (*d)[:last]
	return x
}

// add notes a message that came in.
func (d *delaying) add(x delayed) {
	if d.sorted {
		heap.Push(&d.heap, x)
		return
	}
	d.heap = append(d.heap, x)
}

// newDelays finds out when the messages of a queue are due.
func (s *Replica) newDelays(q *ledQueue) *delaying {
	d := &delaying{}
	s.scan(q, func(seq mq.Seq, r *segment.Record) { d.heap = append(d.heap, delayed{r.ExpiryMs, seq}) }, &d.known)
	return d
}

// earliest are the first n of a heap, in order. It looks at 2n of them, however many there are.
func (d delays) earliest(n int) (all []delayed) {
	if len(d) == 0 {
		return nil
	}
	next := places{d, []int{0}} // places in d whose parents are in all
	for len(next.at) > 0 && len(all) < n {
		at := heap.Pop(&next).(int)
		all = append(all, d[at])
		for child := 2*at + 1; child <= 2*at+2 && child < len(d); child++ {
			heap.Push(&next, child)
		}
	}
	return all
}

// places is a heap of places in another one.
type places struct {
	of delays
	at []int
}

func (p places) Len() int           { return len(p.at) }
func (p places) Swap(i, j int)      { p.at[i], p.at[j] = p.at[j], p.at[i] }
func (p places) Less(i, j int) bool { return p.of[p.at[i]].before(p.of[p.at[j]]) }

// Push and Pop are heap's.
func (p *places) Push(x any) { p.at = append(p.at, x.(int)) }

func (p *places) Pop() any {
	last := len(p.at) - 1
	x := p.at[last]
	p.at = p.at[:last]
	return x
}

// releaseDue sends on what is due, and watches what is due next. Runs with mu
// held.
func (s *Replica) releaseDue(q *ledQueue, st *queue.Queue) {
	if q.delays == nil {
		q.delays = s.newDelays(q)
	}
	d := q.delays
	if !d.known {
		return // touched when it is: they go in the order in which they are due
	}
	if !d.sorted {
		heap.Init(&d.heap)
		d.sorted = true
	}
	now := s.nowMs()
	for len(d.heap) > 0 {
		next := d.heap[0]
		switch {
		case !st.Live(next.seq) || q.d.Held(next.seq): // cancelled
			heap.Pop(&d.heap)
		case next.dueMs > now:
			s.lead.expiries.set(q, next.dueMs)
			return
		case s.throttled(q): // some have to arrive first: their settling touches the queue
			s.lead.expiries.set(q, 0)
			return
		default:
			heap.Pop(&d.heap)
			s.release(q, next.seq)
		}
	}
	s.lead.expiries.set(q, 0)
}

// release sends a message on its way whose delay is over. No policy has a say in that.
func (s *Replica) release(q *ledQueue, seq mq.Seq) {
	q.d.Withdraw(seq)
	s.lead.courier.Send(q.id, address.Delay(q.rec), []mq.Seq{seq}, s.records())
}

// listDelayed answers Delayed. What is on its way already is not listed.
func (s *Replica) listDelayed(a peer.Request, rec *meta.Queue, p *fields.Reader) {
	from := mq.Seq(p.Uint())
	if p.Err() != nil {
		a.Fail(peer.ErrFrame)
		return
	}
	q := s.queue(rec)
	var out []byte
	n := 0
	s.list(q, a, func() bool {
		st := s.state.Queue(rec.ID)
		if st == nil {
			a.OK(out)
			return true
		}
		for seq, ok := st.Next(from); ok && n < delayedShownMax; seq, ok = st.Next(seq + 1) {
			from = seq + 1
			if q.d.Held(seq) {
				continue
			}
			if !s.bodies.Here(uint64(q.id), uint64(seq)) {
				from = seq
				return false
			}
			n++
			out = s.appendDelayed(out, q, seq)
		}
		a.OK(out)
		return true
	})
}

func (s *Replica) appendDelayed(out []byte, q *ledQueue, seq mq.Seq) []byte {
	r := s.record(q, seq)
	c := mq.Content(r.Body)
	out = fields.AppendInt(fields.AppendUint(out, uint64(seq)), r.ExpiryMs)
	out = fields.AppendBytes(fields.AppendBytes(out, c.Exchange()), c.RoutingKey())
	return fields.AppendUint(out, uint64(len(c.Body())))
}

// listNextDue answers NextDue.
func (s *Replica) listNextDue(a peer.Request, rec *meta.Queue) {
	q := s.queue(rec)
	var out []byte
	var next []delayed
	begun := false
	s.list(q, a, func() bool {
		st := s.state.Queue(rec.ID)
		if st == nil {
			a.OK(out)
			return true
		}
		if !begun {
			if q.delays == nil || !q.delays.sorted {
				return false // releaseDue finds out when they are due
			}
			next, begun = q.delays.heap.earliest(delayedShownMax), true
		}
		for ; len(next) > 0; next = next[1:] {
			seq := next[0].seq
			if !st.Live(seq) || q.d.Held(seq) {
				continue // it went meanwhile
			}
			if !s.bodies.Here(uint64(q.id), uint64(seq)) {
				return false
			}
			out = s.appendDelayed(out, q, seq)
		}
		a.OK(out)
		return true
	})
	s.lead.touch(q)
	s.dispatch()
}

// sendDelayed answers SendDelayed: the message is on its way as if its delay were over. If this
// leader ends before the log has that, its delay goes on.
func (s *Replica) sendDelayed(a peer.Request, rec *meta.Queue, p *fields.Reader) {
	seq := mq.Seq(p.Uint())
	if p.Err() != nil {
		a.Fail(peer.ErrFrame)
		return
	}
	q, st := s.queue(rec), s.state.Queue(rec.ID)
	switch {
	case !s.lead.opened || s.throttled(q):
		a.TryAgain()
	case st == nil || !st.Live(seq) || q.d.Held(seq):
		a.OK(fields.AppendBool(nil, false))
	default:
		s.release(q, seq)
		a.OK(fields.AppendBool(nil, true))
	}
}

// cancelDelayed answers CancelDelayed, when the message is gone for good. The
// question may be asked twice: what it cancelled the first time it answers
// then as not waiting.
func (s *Replica) cancelDelayed(a peer.Request, rec *meta.Queue, p *fields.Reader) {
	seq := mq.Seq(p.Uint())
	st := s.state.Queue(rec.ID)
	switch {
	case p.Err() != nil:
		a.Fail(peer.ErrFrame)
		return
	case !s.lead.opened:
		a.TryAgain()
		return
	case st == nil || !st.Live(seq) || s.queue(rec).d.Held(seq):
		a.OK(fields.AppendBool(nil, false))
		return
	}
	q := s.queue(rec)
	q.d.Withdraw(seq)
	q.remove(seq, mq.Purged)
	if q.cancels == nil {
		q.cancels = map[mq.Seq]peer.Request{}
	}
	q.cancels[seq] = a
	s.commitExits(q)
}

// cancelled answers those whose messages an entry has settled.
func (q *ledQueue) cancelled(first, last mq.Seq) {
	for seq, a := range q.cancels {
		if first <= seq && seq <= last {
			delete(q.cancels, seq)
			a.OK(fields.AppendBool(nil, true))
		}
	}
}

// An exchange of type x-recent-history is a fanout that keeps copies of its
// latest messages, and gives them to whatever is bound to it anew.
const (
	// historyBytesMax is how much of its history an exchange gives to what is
	// bound to it: of more, the latest.
	historyBytesMax = 16 << 20
)

// forgetOld drops what is more than an exchange keeps. That is an argument of the exchange, which
// no policy changes, so any View that has the queue says the same. Runs with mu held.
func (s *Replica) forgetOld(q *ledQueue, st *queue.Queue) {
	keep := int64(arguments.HistoryDefault)
	if x := s.host.View().Exchange(q.rec.VHost, q.rec.Name); x != nil {
		if n, ok := x.Args.Int(arguments.HistoryLength); ok {
			keep = n
		}
	}
	for int64(st.Count())-int64(q.d.Unacked()) > keep && q.d.Withdrawn() < s.withdrawnMax() {
		seq, ok := q.d.First(st)
		if !ok {
			return
		}
		q.d.Withdraw(seq)
		q.remove(seq, mq.OverLength)
	}
}

// listRecent answers with the latest messages, oldest first.
func (s *Replica) listRecent(a peer.Request, rec *meta.Queue) {
	st := s.state.Queue(rec.ID)
	if st == nil {
		a.OK(nil)
		return
	}
	q := s.queue(rec)
	var seqs []mq.Seq
	for seq, ok := st.Next(1); ok; seq, ok = st.Next(seq + 1) {
		if !q.d.Held(seq) {
			seqs = append(seqs, seq)
		}
	}
	slices.Reverse(seqs)
	var recent []segment.Record // the latest first
	size := 0
	s.list(q, a, func() bool {
		for ; len(seqs) > 0 && size <= historyBytesMax; seqs = seqs[1:] {
			if !s.bodies.Here(uint64(q.id), uint64(seqs[0])) {
				return false
			}
			if r, ok := s.bodies.Get(uint64(q.id), uint64(seqs[0])); ok { // not gone meanwhile
				if size += len(r.Body); size <= historyBytesMax {
					recent = append(recent, r)
				}
			}
		}
		out := make([]byte, 0, min(size, historyBytesMax)+len(recent)*16)
		for _, r := range slices.Backward(recent) {
			out = fields.AppendBytes(append(out, r.Flags, r.Priority), r.Body)
		}
		a.OK(out)
		return true
	})
}
