package shard

import (
	"fmt"
	"math"

	"warren/broker/route/address"
	"warren/broker/shard/handover"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// recalls sends the messages of undos and replays. The state lists them in a recall queue (fsm/queue/recall.go), so any
// leader continues. It begins their handovers a window at a time, and each takes the path of a dead letter.
type recalls struct {
	featureBase
	byQueue    map[mq.QueueID]*recallProgress
	abandoning []mq.QueueID // the queues of the present series of noteUndelivered calls
}

// recallProgress is what this leader has done for the recall of one queue.
type recallProgress struct {
	to           *address.Address
	next         mq.Seq // the first message whose handover may not have begun
	isPastUndone bool   // next is in the second of two passes; see selectHandovers
	proposing    bool   // one proposal at a time keeps the handovers in the order of their messages
	abandoning   []byte // the operations for the handovers that have ended without a destination, and are not proposed yet
}

// appendRecall appends the start of a recall from a queue with a vhost and a name. among is as in trash.Selection.
func appendRecall(ops []byte, id mq.QueueID, vhost, name string, r queue.Recall, into mq.QueueID, among *queue.SeqSet) []byte {
	to := address.Address{Why: address.Undone, VHost: vhost, Queue: name, Into: into, Recall: r.ID}
	if r.IsReplay {
		to.Why = address.Replayed
	}

	r.Address = to.Append(nil, nil)
	if among != nil && r.IsReplay {
		return queue.AppendPartialReplay(ops, id, &r, *among)
	}
	return queue.AppendRecall(ops, id, &r)
}

// appendResumption appends the start of an undo that sends the messages of a set where they were going.
func appendResumption(ops []byte, id mq.QueueID, r queue.Recall, set *queue.TrashedSet, vhostVersion uint64) []byte {
	to, _, err := address.Parse([]byte(set.Address))
	if err != nil { // only leaders write addresses
		panic(fmt.Sprintf("the address of a set in the trash cannot be read: %v", err))
	}

	to.Recall, to.VHostVersion = r.ID, vhostVersion
	r.Address = to.Append(nil, nil)
	return queue.AppendRecall(ops, id, &r)
}

func (rc *recalls) continueAll() {
	for q := range rc.state.KeepingQueues() {
		rc.advance(q.ID())
	}
}

// advance takes the next step of a queue's recall, if it has one. It is called after each change of that recall.
func (rc *recalls) advance(id mq.QueueID) {
	hidden := rc.state.Queue(id.RecallQueue())
	if hidden == nil {
		delete(rc.byQueue, id)
		return
	}

	p := rc.ensureProgress(id)
	switch {
	case p.proposing:
	case len(p.abandoning) > 0:
		rc.l.proposer.Propose(p.abandoning)
		p.abandoning = nil
		rc.advanceAfterCommit(id, p)
	case rc.beginHandovers(id, hidden, p):
	case hidden.HandoverCount() == 0: // only messages without a destination are left, and none that has arrived
		rc.l.proposer.Propose(queue.AppendCancelRecall(nil, id, p.to.Recall))
		rc.advanceAfterCommit(id, p)
	}
}

func (rc *recalls) ensureProgress(id mq.QueueID) *recallProgress {
	recall := rc.state.Queue(id).LatestRecall()
	if p := rc.byQueue[id]; p != nil && p.to.Recall == recall.ID {
		return p
	}

	to, _, err := address.Parse(recall.Address)
	if err != nil { // only leaders write addresses
		panic(fmt.Sprintf("group %d: the address of a recall cannot be read: %v", rc.group, err))
	}
	rc.byQueue[id] = &recallProgress{to: to, isPastUndone: recall.IsReplay}
	return rc.byQueue[id]
}

// beginHandovers refills the window once half of it is free, and reports whether it did.
func (rc *recalls) beginHandovers(id mq.QueueID, hidden *queue.Queue, p *recallProgress) bool {
	window := rc.withdrawnMax()
	room := window - hidden.HandoverCount()
	if 2*room < window {
		return false
	}

	seqs := rc.selectHandovers(hidden, p, room)
	if len(seqs) == 0 && !p.isPastUndone {
		p.next, p.isPastUndone = 0, true
		seqs = rc.selectHandovers(hidden, p, room)
	}

	if len(seqs) > 0 {
		rc.l.sender.Send(hidden.ID(), p.to, seqs)
		rc.advanceAfterCommit(id, p)
	}
	return len(seqs) > 0
}

// selectHandovers returns the next messages of the current pass. An undo first sends those that an earlier undo had
// brought back, because they preceded the others in their queue.
func (rc *recalls) selectHandovers(hidden *queue.Queue, p *recallProgress, limit int) (seqs []mq.Seq) {
	next := hidden.Next
	if !p.isPastUndone {
		next = func(from mq.Seq) (mq.Seq, bool) {
			seq, ok := rc.bodies.NextFlagged(segment.KeptMessages, uint64(hidden.ID().Source()), uint64(from), queue.Undone)
			return mq.Seq(seq), ok
		}
	}

	for seq, ok := next(p.next); ok && len(seqs) < limit; seq, ok = next(p.next) {
		p.next = seq + 1
		if _, hasBegun := hidden.Handover(seq); hidden.Live(seq) && !hasBegun { // the Sender has inherited those that have begun
			seqs = append(seqs, seq)
		}
	}
	return seqs
}

func (rc *recalls) advanceAfterCommit(id mq.QueueID, p *recallProgress) {
	p.proposing = true
	rc.l.proposer.AfterApplied(func() {
		p.proposing = false
		rc.advance(id)
	})
}

// noteUndelivered handles a handover that has no destination. Its message stays kept. The later messages are still tried if
// they are routed, because they may have other destinations.
func (rc *recalls) noteUndelivered(x *handover.Transfer) {
	p := rc.byQueue[x.Source.Source()]
	if p == nil || p.to.Recall != x.Recall {
		return
	}

	if len(p.abandoning) == 0 { // otherwise the queue is listed, or advances after its proposal
		rc.abandoning = append(rc.abandoning, x.Source.Source())
	}
	p.abandoning = queue.AppendHandover(p.abandoning, &queue.HandoverOp{Stage: queue.Abandon, Queue: x.Source, Seqs: []mq.Seq{x.Seq}, Ticket: x.Ticket})
	if p.to.Into != 0 {
		p.next, p.isPastUndone = math.MaxUint64, true
	}
}

// abandonUndelivered follows a series of noteUndelivered calls.
func (rc *recalls) abandonUndelivered() {
	queues := rc.abandoning
	rc.abandoning = nil
	for _, id := range queues {
		rc.advance(id)
	}
}
