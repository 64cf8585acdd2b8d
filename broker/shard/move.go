package shard

import (
	"maps"
	"slices"

	"warren/broker/browse"
	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/broker/shard/handover"
	"warren/fsm/queue"
	"warren/mq"
)

// Operators move messages to other queues, copy them, and delete them. A moved message is withdrawn and
// handed over (broker/shard/handover); the log records that before it is sent. It leaves its queue when the
// destinations have it. If they refuse it, it keeps its position.

type messageKey struct {
	queue mq.QueueID
	seq   mq.Seq
}

const (
	// concurrentMovesMax is how many requests a leader serves concurrently.
	concurrentMovesMax = 32
)

// moves serves operators' requests to move, copy or delete messages.
type moves struct {
	featureBase
	activeJobs     map[uint64]*moveJob     // by the id that the requester chose
	finishedJobs   []*moveJob              // the latest concurrentMovesMax jobs, kept in case a response is lost
	jobByMessage   map[messageKey]*moveJob // the job that waits for each withdrawn message
	cancelOutcomes map[messageKey]byte     // outcomes of cancelled moves, until the cancellation is committed
}

type moveJob struct {
	id       uint64
	queue    mq.QueueID
	seqs     []mq.Seq
	outcomes []byte // one per seq
	nPending int    // seqs without an outcome
}

// serve responds when the outcome for each message is known. The request may arrive twice.
func (mv *moves) serve(a peer.Request, q *leaderQueue, m *peer.Move) {
	job := moveJob{id: m.ID, queue: q.id, seqs: m.Seqs}
	switch existingJob := mv.activeJobs[job.id]; {
	case existingJob != nil:
		mv.l.requests.take(existingJob.queue, moveRequest, job.id) // replace the earlier request, whose connection was lost
		mv.l.requests.add(existingJob.queue, moveRequest, request{Request: a, key: job.id})
		return
	case mv.repeatResponse(job.id, a):
		return
	case !mv.l.opened || len(mv.activeJobs) >= concurrentMovesMax || q.deleting || q.dispatcher.Withdrawn()-mv.l.exits.countHandedOver(q) > max(0, mv.withdrawnMax()-peer.MoveMax):
		a.TryAgain()
		return
	}
	job.outcomes, job.nPending = make([]byte, len(job.seqs)), len(job.seqs)
	mv.activeJobs[job.id] = &job
	mv.l.requests.add(q.id, moveRequest, request{Request: a, key: job.id})
	switch {
	case m.Deletes:
		mv.deleteMessages(q, &job, m.Trashing)
	case m.To.Copy != 0:
		mv.copyMessages(q, &job, &m.To)
	default:
		mv.moveMessages(q, &job, &m.To)
	}
	mv.respondIfDone(&job)
	mv.l.markDirty(q)
}

// withdraw withdraws and returns the messages of a job that are not checked out. The job also waits for
// those that an earlier leader began to move.
func (mv *moves) withdraw(q *leaderQueue, job *moveJob, deletes bool) (withdrawnSeqs []mq.Seq) {
	st := mv.state.Queue(q.id)
	for i, seq := range job.seqs {
		key := messageKey{q.id, seq}
		x := mv.l.sender.Lookup(q.id, seq)
		alreadyMoving := !deletes && x != nil && x.Why == address.Moved && mv.jobByMessage[key] == nil
		switch {
		case st == nil || !st.Live(seq):
			job.setOutcomeAt(i, peer.MessageGone)
			continue
		case q.dispatcher.IsHeld(seq) && !alreadyMoving, q.dispatcher.IsScheduled(seq):
			job.setOutcomeAt(i, peer.MessageHeld)
			continue
		case alreadyMoving && x.Waits():
			job.setOutcomeAt(i, peer.MessageWaits)
			continue
		case !alreadyMoving:
			q.dispatcher.Withdraw(seq)
			withdrawnSeqs = append(withdrawnSeqs, seq)
		}
		mv.jobByMessage[key] = job
	}
	return withdrawnSeqs
}

func (mv *moves) deleteMessages(q *leaderQueue, job *moveJob, trashing *queue.Trashing) {
	for _, seq := range mv.withdraw(q, job, true) {
		q.removeToTrash(seq, mq.Purged, trashing)
	}
	mv.l.policies.commitExits(q)
}

func (mv *moves) moveMessages(q *leaderQueue, job *moveJob, to *browse.Destination) {
	if withdrawnSeqs := mv.withdraw(q, job, false); len(withdrawnSeqs) > 0 {
		mv.l.sender.Send(q.id, address.Move(q.rec, *to), withdrawnSeqs)
	}
}

// copyMessages sends copies, and does not change the originals.
func (mv *moves) copyMessages(q *leaderQueue, job *moveJob, to *browse.Destination) {
	to.Copy = job.id
	mv.l.sender.Send(q.id, address.Move(q.rec, *to), job.seqs)
}

// isMoving reports whether a move has withdrawn a message of a queue. Unlike a dead letter, that message
// returns if its destination does not take it, so it would not outlive the queue.
func (mv *moves) isMoving(id mq.QueueID) bool {
	return mv.l.sender.IsMoving(id)
}

func moveOutcome(outcome handover.Outcome) byte {
	return [...]byte{
		handover.Arrived: peer.MessageMoved, handover.Unroutable: peer.MessageLost, handover.Refused: peer.MessageRefused, handover.Missing: peer.MessageGone,
	}[outcome]
}

// proposeCancel cancels a message's move. It also raises the delivered high-water mark to the message's seq,
// because the message may be delivered afterwards and the next leader must then flag it as redelivered.
func (mv *moves) proposeCancel(x *handover.Transfer, outcome handover.Outcome) {
	seqs := []mq.Seq{x.Seq}
	mv.cancelOutcomes[messageKey{x.Source, x.Seq}] = moveOutcome(outcome)
	ops := queue.AppendReserve(nil, x.Source, x.Seq)
	if x.Recorded {
		ops = queue.AppendHandover(ops, &queue.HandoverOp{Stage: queue.Abandon, Queue: x.Source, Seqs: seqs, Ticket: x.Ticket})
	} else {
		ops = queue.AppendCancelMove(ops, x.Source, seqs) // see fsm/queue/legacymove.go
	}
	mv.l.proposer.Propose(ops)
}

func (mv *moves) applyCancelled(id mq.QueueID, seq mq.Seq) {
	if q := mv.l.queues[id]; q != nil {
		if st := mv.state.Queue(id); st != nil && st.DueTime(seq) > mv.nowMs() {
			q.delayRetry(seq, st.DueTime(seq))
		} else {
			q.dispatcher.CancelWithdrawal(seq)
		}
		mv.l.markDirty(q)
	}
	key := messageKey{id, seq}
	mv.finishMessage(key, mv.cancelOutcomes[key])
}

func (mv *moves) applySettled(id mq.QueueID, first, last mq.Seq) {
	if len(mv.jobByMessage) == 0 {
		return
	}
	if last-first < mq.Seq(len(mv.jobByMessage)) {
		for seq := first; seq <= last; seq++ {
			mv.finishMessage(messageKey{id, seq}, peer.MessageMoved)
		}
		return
	}
	for key := range mv.jobByMessage {
		if key.queue == id && first <= key.seq && key.seq <= last {
			mv.finishMessage(key, peer.MessageMoved)
		}
	}
}

func (mv *moves) finishMessage(key messageKey, outcome byte) {
	if job := mv.jobByMessage[key]; job != nil {
		delete(mv.jobByMessage, key)
		job.setOutcome(key.seq, outcome)
		mv.respondIfDone(job)
	}
	delete(mv.cancelOutcomes, key)
}

func (mv *moves) finishCopy(x *handover.Transfer, outcome handover.Outcome) {
	if job := mv.activeJobs[x.To.Copy]; job != nil {
		job.setOutcome(x.Seq, moveOutcome(outcome))
		mv.respondIfDone(job)
	}
}

func (job *moveJob) setOutcome(seq mq.Seq, outcome byte) {
	if i, ok := slices.BinarySearch(job.seqs, seq); ok {
		job.setOutcomeAt(i, outcome)
	}
}

func (job *moveJob) setOutcomeAt(i int, outcome byte) {
	job.outcomes[i] = outcome
	job.nPending--
}

func (mv *moves) respondIfDone(job *moveJob) {
	if job.nPending > 0 || mv.activeJobs[job.id] != job {
		return
	}
	delete(mv.activeJobs, job.id)
	if len(mv.finishedJobs) == concurrentMovesMax {
		mv.finishedJobs = slices.Delete(mv.finishedJobs, 0, 1)
	}
	mv.finishedJobs = append(mv.finishedJobs, job)
	if a, ok := mv.l.requests.take(job.queue, moveRequest, job.id); ok {
		a.OK(peer.CallMove, job.outcomes)
	}
}

// repeatResponse resends the response if the job with this ID has finished, and reports whether it did.
func (mv *moves) repeatResponse(id uint64, a peer.Request) bool {
	at := slices.IndexFunc(mv.finishedJobs, func(job *moveJob) bool { return job.id == id })
	if at >= 0 {
		a.OK(peer.CallMove, mv.finishedJobs[at].outcomes)
	}
	return at >= 0
}

// forget drops the jobs of a queue. The request table fails their requests.
func (mv *moves) forget(q *leaderQueue) {
	maps.DeleteFunc(mv.activeJobs, func(_ uint64, job *moveJob) bool { return job.queue == q.id })
	for key := range mv.jobByMessage {
		if key.queue == q.id {
			delete(mv.jobByMessage, key)
			delete(mv.cancelOutcomes, key)
		}
	}
}
