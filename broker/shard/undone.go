package shard

import (
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// A queue only appends, so the messages of an undo get new seqs. Their flag queue.Undone puts them before the newer
// messages that wait: by a rank of their own, or in a keyed queue by the order of its examination. Nothing else is
// replicated, so each leader finds them again by that flag.

// queueUndone is what a leader knows of a queue's undone messages.
type queueUndone struct {
	hasHadAny bool // in this term
	hasNew    bool // the index of a keyed queue does not know of some yet
}

func (u *queueUndone) note() { *u = queueUndone{hasHadAny: true, hasNew: true} }

// awaitsExamination reports whether the order of a keyed queue is unknown.
func (q *leaderQueue) awaitsExamination() bool { return q.undone.hasNew && q.keys != nil }

func (c *core) nextUndone(id mq.QueueID, from mq.Seq) (mq.Seq, bool) {
	seq, ok := c.bodies.NextFlagged(segment.QueuedMessages, uint64(id), uint64(from), queue.Undone)
	return mq.Seq(seq), ok
}

func (c *core) hasUndone(id mq.QueueID) bool {
	_, found := c.nextUndone(id, 1)
	return found
}

// undoneMessages implements dispatch.Undone.
type undoneMessages struct {
	core  *core
	queue mq.QueueID
}

func (u undoneMessages) Next(from mq.Seq) (mq.Seq, bool) { return u.core.nextUndone(u.queue, from) }

func (u undoneMessages) Has(seq mq.Seq) bool {
	flags, _, _ := u.core.bodies.FlagsAndPriority(uint64(u.queue), uint64(seq))
	return flags&queue.Undone != 0
}

// examineUndoneFirst must wait until the holders of all keys are known, because a message that a client holds keeps its key.
// Until then the queue delivers nothing; see awaitsExamination.
func (ko *keyOrders) examineUndoneFirst(q *leaderQueue) {
	q.undone.hasNew = false
	if q.dispatcher.ExamineFirst(undoneMessages{ko.core, q.id}) {
		q.keys.commits = inheritCommits(ko.state, q.id)
	}
}
