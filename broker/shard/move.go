package shard

import (
	"slices"

	"warren/broker/address"
	"warren/broker/browse"
	"warren/broker/handover"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// Operators move messages to other queues, copy them, and delete some. A message that is
// moved is withdrawn and handed over (broker/handover), and the group's log says so before
// it is sent. It leaves its queue when the others have it. If they take nothing it stays,
// at its place.

// place names a message of a group.
type place struct {
	queue mq.QueueID
	seq   mq.Seq
}

const (
	// MoveMax is how many messages one question names.
	MoveMax = 256
	// movesAtOnce is how many questions a leader works at.
	movesAtOnce = 32
)

// moves are the questions that a leader works at. Guarded by Replica.mu.
type moves struct {
	asks    map[uint64]*moveAsk // by the number that their askers gave them
	ended   []*moveAsk          // the latest, at most movesAtOnce: an answer can be lost
	waiting map[place]*moveAsk  // for a message that leaves
	why     map[place]byte      // messages are to stay, until that is committed
}

// moveAsk is such a question.
type moveAsk struct {
	id       uint64
	asked    peer.Request
	queue    mq.QueueID
	seqs     []mq.Seq
	outcomes []byte // of each
	left     int    // that have none yet
}

// move answers who wants messages moved, when it is known what became of each. The
// question may be asked twice.
func (s *Replica) move(a peer.Request, rec *meta.Queue, p *fields.Reader) {
	ask := moveAsk{id: p.Uint(), asked: a, queue: rec.ID}
	deletes, to := p.Bool(), browse.ReadDestination(p)
	last := mq.Seq(0)
	for p.More() && p.Err() == nil && len(ask.seqs) < MoveMax {
		distance := mq.Seq(p.Uint())
		if distance == 0 || last+distance < last {
			p.Fail()
		}
		last += distance
		ask.seqs = append(ask.seqs, last)
	}
	l := s.lead
	switch known := l.moves.asks[ask.id]; {
	case p.Err() != nil || p.More():
		a.Fail(peer.ErrFrame)
		return
	case known != nil:
		known.asked = a // the connection was lost
		return
	case l.moves.answerAgain(ask.id, a):
		return
	case !deletes && to.Copy == 0 && s.host.View().Level() < meta.LevelMoves: // older nodes could not read the log
		a.Fail(mq.Errorf(mq.PreconditionFailed, "messages can be moved when all nodes of the cluster run this build: until then they can be copied and deleted"))
		return
	case !l.opened || len(l.moves.asks) >= movesAtOnce || s.queue(rec).unused || s.queue(rec).d.Withdrawn()-l.courier.Blocked(rec.ID) > max(0, s.withdrawnMax()-MoveMax):
		a.TryAgain()
		return
	}
	ask.outcomes, ask.left = make([]byte, len(ask.seqs)), len(ask.seqs)
	l.moves.add(&ask)
	q := s.queue(rec)
	switch {
	case deletes:
		s.deleteMessages(q, &ask)
	case to.Copy != 0:
		s.copyMessages(q, &ask, &to)
	default:
		s.moveMessages(q, &ask, &to)
	}
	l.moves.answer(&ask)
	l.touch(q)
	s.dispatch()
}

func (m *moves) add(ask *moveAsk) {
	if m.asks == nil {
		m.asks, m.waiting, m.why = map[uint64]*moveAsk{}, map[place]*moveAsk{}, map[place]byte{}
	}
	m.asks[ask.id] = ask
}

// withdraw takes the messages of a question that nobody has from consumers, and returns
// them. It waits for those that are leaving for another queue already: an earlier leader
// was asked the same.
func (s *Replica) withdraw(q *ledQueue, ask *moveAsk, deletes bool) (free []mq.Seq) {
	st, m := s.state.Queue(q.id), &s.lead.moves
	for i, seq := range ask.seqs {
		at := place{q.id, seq}
		x := s.lead.courier.Letter(q.id, seq)
		leaves := !deletes && x != nil && x.Why == address.Moved && m.waiting[at] == nil
		switch {
		case st == nil || !st.Live(seq):
			ask.set(i, peer.MessageGone)
			continue
		case q.d.Held(seq) && !leaves:
			ask.set(i, peer.MessageHeld)
			continue
		case leaves && x.Blocked(): // the courier reports that only once
			ask.set(i, peer.MessageWaits)
			continue
		case !leaves:
			q.d.Withdraw(seq)
			free = append(free, seq)
		}
		m.waiting[at] = ask
	}
	return free
}

func (s *Replica) deleteMessages(q *ledQueue, ask *moveAsk) {
	for _, seq := range s.withdraw(q, ask, true) {
		q.remove(seq, mq.Purged)
	}
	s.commitExits(q)
}

func (s *Replica) moveMessages(q *ledQueue, ask *moveAsk, to *browse.Destination) {
	switch free := s.withdraw(q, ask, false); {
	case len(free) == 0:
	case s.records():
		s.lead.courier.Send(q.id, address.Move(q.rec, *to), free, true)
	default:
		s.lead.proposer.add(part{ops: queue.AppendMove(nil, q.id, to.Append(nil), free), own: true})
	}
}

// copyMessages sends copies, and leaves the messages to whoever has them.
func (s *Replica) copyMessages(q *ledQueue, ask *moveAsk, to *browse.Destination) {
	st := s.state.Queue(q.id)
	to.Copy = ask.id
	for i, seq := range ask.seqs {
		if st == nil || !st.Live(seq) {
			ask.set(i, peer.MessageGone)
			continue
		}
		s.lead.courier.Send(q.id, address.Move(q.rec, *to), []mq.Seq{seq}, false)
	}
}

// moving hears, below feature level 9, that a message leaves for another queue, or stays after all.
func (l *lead) moving(s *Replica, m *queue.Moving) {
	if m.To == nil {
		l.courier.Settled(m.Queue, m.Seq, m.Seq)
		l.stayed(s, m.Queue, m.Seq)
	} else if q := l.queues[m.Queue]; q != nil { // or goOnMoving finds it
		l.courier.Send(q.id, loggedAddress(q, m), []mq.Seq{m.Seq}, false)
	}
}

func loggedAddress(q *ledQueue, m *queue.Moving) *address.Address {
	p := fields.Read(m.To)
	return address.Move(q.rec, browse.ReadDestination(&p))
}

// goOnMoving sends what an earlier leader may have sent below feature level 9.
func (s *Replica) goOnMoving(q *ledQueue) {
	s.state.EachMove(func(m queue.Moving) {
		if m.Queue == q.id && !q.d.Held(m.Seq) {
			q.d.Withdraw(m.Seq)
			s.lead.courier.Resend(q.id, loggedAddress(q, &m), m.Seq)
		}
	})
}

// moving reports whether a move has withdrawn a message of a queue. Unlike a dead letter, that message
// returns if its destination does not take it, so it would not outlive the queue.
func (s *Replica) moving(id mq.QueueID) bool {
	for x := range s.lead.courier.Letters(id) {
		if x.Why == address.Moved {
			return true
		}
	}
	return false
}

// moveOutcome is the outcome of a handover as the operator's node is told it.
func moveOutcome(how handover.Outcome) byte {
	return [...]byte{
		handover.Arrived: peer.MessageMoved, handover.Nowhere: peer.MessageLost, handover.Refused: peer.MessageRefused, handover.Missing: peer.MessageGone,
	}[how]
}

// stays has a message stay where it is. It may be handed out before the next leader
// knows, so the log says that, too.
func (s *Replica) stays(x *handover.Letter, how handover.Outcome) {
	l, seqs := s.lead, []mq.Seq{x.Seq}
	if l.moves.why == nil {
		l.moves.why = map[place]byte{}
	}
	l.moves.why[place{x.Source, x.Seq}] = moveOutcome(how)
	ops := queue.AppendReserve(nil, x.Source, x.Seq)
	if x.Recorded {
		ops = queue.AppendHandover(ops, &queue.HandoverOp{Stage: queue.Abandon, Queue: x.Source, Seqs: seqs, Ticket: x.Ticket})
	} else {
		ops = queue.AppendStay(ops, x.Source, seqs)
	}
	l.proposer.add(part{ops: ops, own: true})
}

// stayed hears that stays is committed.
func (l *lead) stayed(s *Replica, id mq.QueueID, seq mq.Seq) {
	if q := l.queues[id]; q != nil {
		if st := s.state.Queue(id); st != nil && st.Due(seq) > s.nowMs() {
			q.wait(seq, st.Due(seq))
		} else {
			q.d.Keep(seq)
		}
		l.touch(q)
	}
	at := place{id, seq}
	l.moves.end(at, l.moves.why[at])
}

// settled hears that first..last of a queue are gone.
func (m *moves) settled(id mq.QueueID, first, last mq.Seq) {
	if len(m.waiting) == 0 {
		return
	}
	if last-first < mq.Seq(len(m.waiting)) {
		for seq := first; seq <= last; seq++ {
			m.end(place{id, seq}, peer.MessageMoved)
		}
		return
	}
	for at := range m.waiting {
		if at.queue == id && first <= at.seq && at.seq <= last {
			m.end(at, peer.MessageMoved)
		}
	}
}

// end tells who waits for a message what became of it.
func (m *moves) end(at place, outcome byte) {
	if ask := m.waiting[at]; ask != nil {
		delete(m.waiting, at)
		ask.tell(at.seq, outcome)
		m.answer(ask)
	}
	delete(m.why, at)
}

// copied notes what became of a copy.
func (m *moves) copied(x *handover.Letter, how handover.Outcome) {
	if ask := m.asks[x.To.Copy]; ask != nil {
		ask.tell(x.Seq, moveOutcome(how))
		m.answer(ask)
	}
}

func (ask *moveAsk) tell(seq mq.Seq, outcome byte) {
	if i, ok := slices.BinarySearch(ask.seqs, seq); ok {
		ask.set(i, outcome)
	}
}

func (ask *moveAsk) set(i int, outcome byte) {
	ask.outcomes[i] = outcome
	ask.left--
}

// answer answers a question when all of it is known.
func (m *moves) answer(ask *moveAsk) {
	if ask.left > 0 || m.asks[ask.id] != ask {
		return
	}
	delete(m.asks, ask.id)
	if len(m.ended) == movesAtOnce {
		m.ended = slices.Delete(m.ended, 0, 1)
	}
	m.ended = append(m.ended, ask)
	ask.asked.OK(ask.outcomes)
}

// answerAgain answers a question that was answered before.
func (m *moves) answerAgain(id uint64, a peer.Request) bool {
	at := slices.IndexFunc(m.ended, func(ask *moveAsk) bool { return ask.id == id })
	if at >= 0 {
		a.OK(m.ended[at].outcomes)
	}
	return at >= 0
}

// pending reports whether a request about a queue has no response yet.
func (m *moves) pending(id mq.QueueID) bool {
	for _, ask := range m.asks {
		if ask.queue == id {
			return true
		}
	}
	return false
}

// forget ends the questions about a queue that is gone.
func (m *moves) forget(q *ledQueue) {
	for id, ask := range m.asks {
		if ask.queue == q.id {
			delete(m.asks, id)
			ask.asked.Fail(meta.NoQueue(q.rec.VHost, q.rec.Name))
		}
	}
	for at := range m.waiting {
		if at.queue == q.id {
			delete(m.waiting, at)
			delete(m.why, at)
		}
	}
}
