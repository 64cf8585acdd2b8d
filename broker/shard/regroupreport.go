package shard

import (
	"cmp"
	"slices"
	"time"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// After a queue has come from another group, each node reports its consumers of that queue and the
// messages that they hold. The queue delivers nothing until all nodes have, or ResumeWait is over.

// arrived takes in a queue that has come from another group. Until all nodes have told who
// consumes from it and what they hold, it hands out nothing: those that had not heard that it has
// come when they told of all their consumers. Runs with mu held.
func (s *Replica) arrived(q *ledQueue) {
	l, v := s.lead, s.host.View()
	for node := range l.homes {
		s.awaitHome(q, node)
	}
	for _, n := range v.Nodes() { // also whose connection was lost a moment ago
		if _, runs := v.Run(n.ID); runs && !s.lost(n.ID) {
			s.awaitHome(q, n.ID)
		}
	}
	early := l.regroups.settled[q.id]
	delete(l.regroups.settled, q.id)
	for _, x := range early {
		s.settling(x.from, x.op, x.run)
	}
}

// unknownArrival is later than any index that a node reports, unless the node is lost.
const unknownArrival = ^uint64(0) - 1

// arrivedAt is the metadata index at which a queue came to this group, 0 if it has always been here. A
// View that is older than the queue's last attempt cannot tell: it may have the queue here from an earlier
// stay. Runs with mu held.
func (s *Replica) arrivedAt(q *ledQueue) uint64 {
	st := s.state.Queue(q.id)
	if st == nil || st.Attempt() == 0 {
		return q.rec.Arrived
	}
	v := s.host.View()
	if v.Index() < meta.AttemptedAt(st.Attempt()) || s.coming(v, q.id) {
		return unknownArrival
	}
	return cmp.Or(s.living(v, q.id), q.rec).Arrived
}

// awaitHome has a queue wait for a node that will tell who consumes from it there. Runs with mu held.
func (s *Replica) awaitHome(q *ledQueue, node mq.NodeID) {
	l := s.lead
	if l.regroups.known[node] >= s.arrivedAt(q) {
		return
	}
	waits := l.regroups.waits[q.id]
	if waits == nil {
		waits = map[mq.NodeID]bool{}
		l.regroups.waits[q.id] = waits
		time.AfterFunc(ResumeWait, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.lead == l && len(waits) > 0 {
				l.regroups.endWait(q.id)
				l.touch(q)
				s.dispatch()
			}
		})
	}
	waits[node] = true
}

// awaitFewer ends a queue's wait for the nodes that were awaited only because its arrival was unknown.
// Runs with mu held.
func (s *Replica) awaitFewer(q *ledQueue) {
	r := &s.lead.regroups
	for node := range r.waits[q.id] {
		if r.known[node] >= s.arrivedAt(q) {
			r.told(q.id, node)
			s.lead.touch(q)
		}
	}
}

// told notes that a node has told who consumes from a queue that has come.
func (r *regroups) told(id mq.QueueID, node mq.NodeID) {
	if waits := r.waits[id]; waits != nil {
		if delete(waits, node); len(waits) == 0 {
			r.endWait(id)
		}
	}
}

// endWait ends the wait for the reports of a queue that has come. Dispatch follows.
func (r *regroups) endWait(id mq.QueueID) {
	delete(r.waits, id)
	r.waitEnded = true
}

// tellsAnew notes that a node will tell all once more.
func (r *regroups) tellsAnew(node mq.NodeID) {
	r.resumed[node]++
	r.known[node] = 0
}

// unlessLost has queues that have come wait no more for a node that stays lost.
func (s *Replica) unlessLost(l *lead, node mq.NodeID) {
	time.AfterFunc(silenceLook, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		switch {
		case s.lead != l || l.announced[node]:
		case s.lost(node):
			l.toldAll(node, ^uint64(0))
			s.dispatch()
		default:
			s.unlessLost(l, node)
		}
	})
}

// toldAll notes that a node has told who consumes from any queue, as far as it had heard of the
// metadata, or that it is lost.
func (l *lead) toldAll(node mq.NodeID, index uint64) {
	l.regroups.resumed[node]++
	l.regroups.known[node] = index
	for id := range l.regroups.waits {
		l.regroups.told(id, node)
		if q := l.queues[id]; q != nil {
			l.touch(q)
		}
	}
}

// queueResume is what a node has of one queue.
type queueResume struct {
	from      mq.NodeID
	run       mq.RunID
	queue     mq.QueueID
	consumers []peer.Attachment
	held      []peer.Unacked
	returns   []movedReturn
	after     uint64 // how often the node had told of all its consumers
}

// movedReturn is what a consumer returned while its queue moved, with a kind of frame.
type movedReturn struct {
	peer.Unacked
	kind byte
}

// parseReturns reads the end of a FrameRegrouped, which an older build does not send.
func parseReturns(p *fields.Reader) (all []movedReturn) {
	if !p.More() {
		return nil
	}
	for range p.Count() {
		kind := p.Byte()
		for _, u := range peer.ReadUnacked(p) {
			all = append(all, movedReturn{u, kind})
		}
	}
	return all
}

// gaveBack takes what a node gives back out of what it has told and is not taken in yet: nobody would
// give it back once more.
func (r *regroups) gaveBack(run mq.RunID, u *peer.Unacked) {
	for _, x := range r.late {
		if x.run != run || x.queue != u.Queue {
			continue
		}
		for i := range x.held {
			if h := &x.held[i]; h.Consumer == u.Consumer {
				h.Seqs = slices.DeleteFunc(h.Seqs, func(seq mq.Seq) bool { return slices.Contains(u.Seqs, seq) })
			}
		}
	}
}

// drained takes what clients' sockets took out of what a node has told and is not taken in yet: nobody
// would give that credit later.
func (r *regroups) drained(id mq.QueueID, k dispatch.Key, messages, bytes int) {
	for _, x := range r.late {
		if x.run != k.Run || x.queue != id {
			continue
		}
		for i := range x.consumers {
			if a := &x.consumers[i]; a.Key.Consumer == k.Consumer {
				a.UnreadMessages, a.UnreadBytes = max(0, a.UnreadMessages-messages), max(0, a.UnreadBytes-bytes)
			}
		}
	}
}

// ResumeQueue takes in what a node's clients are waiting for in a queue that has come from
// another group, and what they hold.
func (s *Replica) ResumeQueue(from mq.NodeID, p *fields.Reader) {
	term := p.Uint()
	x := queueResume{from: from, queue: mq.QueueID(p.Uint()), run: mq.RunID(p.Uint())}
	x.consumers, x.held = parseAttached(p), peer.ReadUnacked(p)
	readUnread(p, x.consumers)
	x.returns = parseReturns(p)
	readServed(p, x.consumers)
	peer.ReadTimeouts(p, x.held)
	readLatest(p, x.consumers)
	if p.Err() != nil {
		s.slog.Warn("malformed resume of a queue dropped", "peer", from)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.lead; l != nil && l.term == term {
		x.after = l.regroups.resumed[from]
		s.resumeQueue(l, &x)
	}
}

// resumeQueue runs with mu held.
func (s *Replica) resumeQueue(l *lead, x *queueResume) {
	if s.lead != l || l.homes[x.from] != x.run || l.regroups.resumed[x.from] != x.after {
		return // it tells of all its consumers anew, or has done so
	}
	v := s.host.View()
	rec := s.living(v, x.queue)
	if rec == nil {
		if s.coming(v, x.queue) || meta.DeclaredAt(x.queue) > v.Index() {
			l.regroups.late = append(l.regroups.late, x)
			time.AfterFunc(aheadLook, func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				l.regroups.late = slices.DeleteFunc(l.regroups.late, func(y *queueResume) bool { return y == x })
				s.resumeQueue(l, x)
			})
		}
		return
	}
	q, named, holds := s.queue(rec), map[dispatch.Key]bool{}, map[mq.ConsumerID]peer.Unacked{}
	for _, a := range x.consumers {
		a.Run = x.run
		named[a.Key] = true
		s.attachAgain(q, &a, x.from)
	}
	for _, h := range x.held {
		holds[h.Consumer] = h
	}
	s.reconcile(q, x.run, named, holds)
	if st := s.state.Queue(q.id); st != nil {
		for _, r := range x.returns { // before anything is dispatched, so they keep their place
			k := dispatch.Key{Run: x.run, Consumer: r.Consumer}
			q.d.Claim(k, r.Seqs, st)
			s.takeReturn(q, r.kind, k, r.Seqs)
		}
	}
	l.regroups.told(x.queue, x.from)
	q.reported = append(q.reported, x.from)
	s.noticeUnused(q)
	s.dispatch()
}
