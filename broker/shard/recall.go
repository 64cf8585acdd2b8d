package shard

import (
	"fmt"

	"warren/broker/route/address"
	"warren/broker/shard/handover"
	"warren/fsm/queue"
	"warren/mq"
)

// recalls sends the messages of undos and replays. The state lists them in a recall queue (fsm/queue/recall.go), so any
// leader continues. It begins their handovers a window at a time, and each takes the path of a dead letter.
type recalls struct {
	featureBase
	byQueue map[mq.QueueID]*recallProgress
}

// recallProgress is what this leader has done for the recall of one queue.
type recallProgress struct {
	to          *address.Address
	next        mq.Seq // the first message whose handover may not have begun
	proposing   bool   // one proposal at a time keeps the handovers in the order of their messages
	undelivered int    // the handovers that have ended without a destination
}

// appendRecall appends the start of a recall from a queue with a vhost and a name.
func appendRecall(ops []byte, id mq.QueueID, vhost, name string, r queue.Recall, into mq.QueueID) []byte {
	to := address.Address{Why: address.Undone, VHost: vhost, Queue: name, Into: into, Recall: r.ID}
	if r.IsReplay {
		to.Why = address.Replayed
	}

	r.Address = to.Append(nil, nil)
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
	case rc.beginHandovers(id, hidden, p):
	case p.undelivered > 0 && p.undelivered >= hidden.HandoverCount(): // so no message that has arrived returns to the trash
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
	rc.byQueue[id] = &recallProgress{to: to}
	return rc.byQueue[id]
}

// beginHandovers refills the window once half of it is free, and reports whether it did.
func (rc *recalls) beginHandovers(id mq.QueueID, hidden *queue.Queue, p *recallProgress) bool {
	window := rc.withdrawnMax()
	room := window - hidden.HandoverCount()
	if 2*room < window {
		return false
	}

	var seqs []mq.Seq
	for seq, ok := hidden.Next(p.next); ok && len(seqs) < room; seq, ok = hidden.Next(p.next) {
		p.next = seq + 1
		if _, hasBegun := hidden.Handover(seq); !hasBegun { // otherwise the Sender has inherited it
			seqs = append(seqs, seq)
		}
	}

	if len(seqs) > 0 {
		rc.l.sender.Send(hidden.ID(), p.to, seqs)
		rc.advanceAfterCommit(id, p)
	}
	return len(seqs) > 0
}

func (rc *recalls) advanceAfterCommit(id mq.QueueID, p *recallProgress) {
	p.proposing = true
	rc.l.proposer.AfterApplied(func() {
		p.proposing = false
		rc.advance(id)
	})
}

// noteUndelivered handles a handover that has no destination. Its message stays kept.
func (rc *recalls) noteUndelivered(x *handover.Transfer) {
	if p := rc.byQueue[x.Source.Source()]; p != nil && p.to.Recall == x.Recall {
		p.undelivered++
	}
}

// cancelFailed follows a series of noteUndelivered calls.
func (rc *recalls) cancelFailed() {
	for id, p := range rc.byQueue {
		if p.undelivered > 0 {
			rc.advance(id)
		}
	}
}
