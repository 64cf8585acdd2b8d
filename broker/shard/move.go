package shard

import (
	"maps"
	"slices"

	"warren/broker/browse"
	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/broker/shard/handover"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// Operators move messages to other queues, copy them, and delete them. A moved message is withdrawn and
// handed over (broker/shard/handover); the log records that before it is sent. It leaves its queue when the
// destinations have it. If they refuse it, it keeps its position.

// messageKey identifies a message within a group.
type messageKey struct {
	queue mq.QueueID
	seq   mq.Seq
}

const (
	// MoveMax is the maximum number of messages in one request.
	MoveMax = 256
	// concurrentMovesMax is how many requests a leader serves concurrently.
	concurrentMovesMax = 32
)

// moves serves operators' requests to move, copy or delete messages.
type moves struct {
	featureBase
	active   map[uint64]*moveJob     // by the id that the requester chose
	finished []*moveJob              // the latest concurrentMovesMax jobs, kept in case a response is lost
	waiting  map[messageKey]*moveJob // the job that waits for each withdrawn message
	outcomes map[messageKey]byte     // outcomes of cancelled moves, until the cancellation is committed
}

// moveJob is the progress of one request.
type moveJob struct {
	id       uint64
	queue    mq.QueueID
	seqs     []mq.Seq
	outcomes []byte // one per seq
	left     int    // seqs without an outcome
}

// serveMove responds when the outcome for each message is known. The request may arrive twice.
func (mv *moves) serveMove(a peer.Request, rec *meta.Queue, p *fields.Reader) {
	job := moveJob{id: p.Uint(), queue: rec.ID}
	deletes, to := p.Bool(), browse.ReadDestination(p)
	last := mq.Seq(0)
	for p.More() && p.Err() == nil && len(job.seqs) < MoveMax {
		distance := mq.Seq(p.Uint())
		if distance == 0 || last+distance < last {
			p.Fail()
		}
		last += distance
		job.seqs = append(job.seqs, last)
	}
	switch known := mv.active[job.id]; {
	case p.Err() != nil || p.More():
		a.Fail(peer.ErrFrame)
		return
	case known != nil:
		mv.l.requests.take(known.queue, moveRequest, job.id) // its connection was lost
		mv.l.requests.add(known.queue, moveRequest, request{Request: a, key: job.id})
		return
	case mv.repeatResponse(job.id, a):
		return
	case !deletes && to.Copy == 0 && mv.host.View().Level() < meta.LevelMoves: // older nodes could not read the log
		a.Fail(mq.Errorf(mq.PreconditionFailed, "messages cannot be moved until all nodes are upgraded: copy and delete them instead"))
		return
	case !mv.l.opened || len(mv.active) >= concurrentMovesMax || mv.l.ensureQueue(rec).deletion.begun || mv.l.ensureQueue(rec).d.Withdrawn()-mv.l.sender.Blocked(rec.ID) > max(0, mv.withdrawnMax()-MoveMax):
		a.TryAgain()
		return
	}
	job.outcomes, job.left = make([]byte, len(job.seqs)), len(job.seqs)
	mv.active[job.id] = &job
	mv.l.requests.add(rec.ID, moveRequest, request{Request: a, key: job.id})
	q := mv.l.ensureQueue(rec)
	switch {
	case deletes:
		mv.deleteMessages(q, &job)
	case to.Copy != 0:
		mv.copyMessages(q, &job, &to)
	default:
		mv.moveMessages(q, &job, &to)
	}
	mv.respondIfDone(&job)
	mv.l.touch(q)
	mv.l.dispatch()
}

// withdraw withdraws and returns the messages of a job that are not checked out. The job also waits for
// those that an earlier leader began to move.
func (mv *moves) withdraw(q *ledQueue, job *moveJob, deletes bool) (free []mq.Seq) {
	st := mv.state.Queue(q.id)
	for i, seq := range job.seqs {
		at := messageKey{q.id, seq}
		x := mv.l.sender.Lookup(q.id, seq)
		alreadyMoving := !deletes && x != nil && x.Why == address.Moved && mv.waiting[at] == nil
		switch {
		case st == nil || !st.Live(seq):
			job.set(i, peer.MessageGone)
			continue
		case q.d.Held(seq) && !alreadyMoving:
			job.set(i, peer.MessageHeld)
			continue
		case alreadyMoving && x.Blocked(): // the sender reports that only once
			job.set(i, peer.MessageWaits)
			continue
		case !alreadyMoving:
			q.d.Withdraw(seq)
			free = append(free, seq)
		}
		mv.waiting[at] = job
	}
	return free
}

func (mv *moves) deleteMessages(q *ledQueue, job *moveJob) {
	for _, seq := range mv.withdraw(q, job, true) {
		q.remove(seq, mq.Purged)
	}
	mv.l.exits.commit(q)
}

func (mv *moves) moveMessages(q *ledQueue, job *moveJob, to *browse.Destination) {
	switch free := mv.withdraw(q, job, false); {
	case len(free) == 0:
	case mv.l.canRecord():
		mv.l.sender.Send(q.id, address.Move(q.rec, *to), free, true)
	default:
		mv.l.proposer.Propose(queue.AppendMove(nil, q.id, to.Append(nil), free))
	}
}

// copyMessages sends copies, and does not change the originals.
func (mv *moves) copyMessages(q *ledQueue, job *moveJob, to *browse.Destination) {
	st := mv.state.Queue(q.id)
	to.Copy = job.id
	for i, seq := range job.seqs {
		if st == nil || !st.Live(seq) {
			job.set(i, peer.MessageGone)
			continue
		}
		mv.l.sender.Send(q.id, address.Move(q.rec, *to), []mq.Seq{seq}, false)
	}
}

// applyMoving handles, below feature level 9, the committed start or cancellation of a move.
func (mv *moves) applyMoving(m *queue.Moving) {
	if m.To == nil {
		mv.l.sender.Settled(m.Queue, m.Seq, m.Seq)
		mv.applyCancelled(m.Queue, m.Seq)
	} else if q := mv.l.queues[m.Queue]; q != nil { // otherwise inherit finds the move later
		mv.l.sender.Send(q.id, loggedAddress(q, m), []mq.Seq{m.Seq}, false)
	}
}

func loggedAddress(q *ledQueue, m *queue.Moving) *address.Address {
	p := fields.Read(m.To)
	return address.Move(q.rec, browse.ReadDestination(&p))
}

// inherit resends the moves that an earlier leader began below feature level 9.
func (mv *moves) inherit(q *ledQueue) {
	mv.state.EachMove(func(m queue.Moving) {
		if m.Queue == q.id && !q.d.Held(m.Seq) {
			q.d.Withdraw(m.Seq)
			mv.l.sender.Resend(q.id, loggedAddress(q, &m), m.Seq)
		}
	})
}

// isMoving reports whether a move has withdrawn a message of a queue. Unlike a dead letter, that message
// returns if its destination does not take it, so it would not outlive the queue.
func (mv *moves) isMoving(id mq.QueueID) bool {
	for x := range mv.l.sender.Transfers(id) {
		if x.Why == address.Moved {
			return true
		}
	}
	return false
}

// moveOutcome converts the outcome of a handover to its code in a response.
func moveOutcome(how handover.Outcome) byte {
	return [...]byte{
		handover.Arrived: peer.MessageMoved, handover.Unroutable: peer.MessageLost, handover.Refused: peer.MessageRefused, handover.Missing: peer.MessageGone,
	}[how]
}

// proposeCancel cancels a message's move. It also raises the delivered high-water mark to the message's seq,
// because the message may be delivered afterwards and the next leader must then flag it as redelivered.
func (mv *moves) proposeCancel(x *handover.Transfer, how handover.Outcome) {
	seqs := []mq.Seq{x.Seq}
	mv.outcomes[messageKey{x.Source, x.Seq}] = moveOutcome(how)
	ops := queue.AppendReserve(nil, x.Source, x.Seq)
	if x.Recorded {
		ops = queue.AppendHandover(ops, &queue.HandoverOp{Stage: queue.Abandon, Queue: x.Source, Seqs: seqs, Ticket: x.Ticket})
	} else {
		ops = queue.AppendStay(ops, x.Source, seqs)
	}
	mv.l.proposer.Propose(ops)
}

// applyCancelled handles the commit of proposeCancel.
func (mv *moves) applyCancelled(id mq.QueueID, seq mq.Seq) {
	if q := mv.l.queues[id]; q != nil {
		if st := mv.state.Queue(id); st != nil && st.Due(seq) > mv.nowMs() {
			q.delayRetry(seq, st.Due(seq))
		} else {
			q.d.Keep(seq)
		}
		mv.l.touch(q)
	}
	at := messageKey{id, seq}
	mv.finishMessage(at, mv.outcomes[at])
}

// applySettled handles the removal of first..last from a queue.
func (mv *moves) applySettled(id mq.QueueID, first, last mq.Seq) {
	if len(mv.waiting) == 0 {
		return
	}
	if last-first < mq.Seq(len(mv.waiting)) {
		for seq := first; seq <= last; seq++ {
			mv.finishMessage(messageKey{id, seq}, peer.MessageMoved)
		}
		return
	}
	for at := range mv.waiting {
		if at.queue == id && first <= at.seq && at.seq <= last {
			mv.finishMessage(at, peer.MessageMoved)
		}
	}
}

// finishMessage records a message's outcome in the job that waits for it.
func (mv *moves) finishMessage(at messageKey, outcome byte) {
	if job := mv.waiting[at]; job != nil {
		delete(mv.waiting, at)
		job.setOutcome(at.seq, outcome)
		mv.respondIfDone(job)
	}
	delete(mv.outcomes, at)
}

// finishCopy records the outcome of a copy.
func (mv *moves) finishCopy(x *handover.Transfer, how handover.Outcome) {
	if job := mv.active[x.To.Copy]; job != nil {
		job.setOutcome(x.Seq, moveOutcome(how))
		mv.respondIfDone(job)
	}
}

func (job *moveJob) setOutcome(seq mq.Seq, outcome byte) {
	if i, ok := slices.BinarySearch(job.seqs, seq); ok {
		job.set(i, outcome)
	}
}

func (job *moveJob) set(i int, outcome byte) {
	job.outcomes[i] = outcome
	job.left--
}

// respondIfDone responds when all outcomes of a job are known.
func (mv *moves) respondIfDone(job *moveJob) {
	if job.left > 0 || mv.active[job.id] != job {
		return
	}
	delete(mv.active, job.id)
	if len(mv.finished) == concurrentMovesMax {
		mv.finished = slices.Delete(mv.finished, 0, 1)
	}
	mv.finished = append(mv.finished, job)
	if a, ok := mv.l.requests.take(job.queue, moveRequest, job.id); ok {
		a.OK(job.outcomes)
	}
}

// repeatResponse responds to a duplicate of a finished job.
func (mv *moves) repeatResponse(id uint64, a peer.Request) bool {
	at := slices.IndexFunc(mv.finished, func(job *moveJob) bool { return job.id == id })
	if at >= 0 {
		a.OK(mv.finished[at].outcomes)
	}
	return at >= 0
}

// forget drops the jobs of a queue. The request table fails their requests.
func (mv *moves) forget(q *ledQueue) {
	maps.DeleteFunc(mv.active, func(_ uint64, job *moveJob) bool { return job.queue == q.id })
	for at := range mv.waiting {
		if at.queue == q.id {
			delete(mv.waiting, at)
			delete(mv.outcomes, at)
		}
	}
}
