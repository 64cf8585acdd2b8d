package shard

import (
	"slices"

	"warren/fsm/queue"
	"warren/mq"
)

// An atomic transaction of a keyed queue holds the keys of the messages that it removes until its own messages have
// arrived. Otherwise those of the next transaction could overtake them while they wait for a destination.
//
// The log does not record these keys. A leader that has not examined the removed messages therefore examines no
// later ones until the transaction has completed.

// keyCommits holds the committed transactions of a keyed queue that have not completed.
type keyCommits struct {
	pinned     map[queue.TransactionID][]mq.Seq // the removed messages that still hold their keys
	unexamined map[queue.TransactionID]bool     // those with unknown keys
}

func inheritCommits(state *queue.State, source mq.QueueID) keyCommits {
	k := keyCommits{map[queue.TransactionID][]mq.Seq{}, map[queue.TransactionID]bool{}}
	for _, id := range state.CommittedTransactions(source) {
		k.unexamined[id] = true
	}
	return k
}

func (k *keyCommits) stopExamination() bool { return len(k.unexamined) > 0 }

// applyCommitted holds the keys of a transaction, if its source is keyed.
func (ko *keyOrders) applyCommitted(c *queue.Committed) {
	q := ko.queues[c.Source]
	if q == nil || !ko.state.HasTransaction(c.Source.TransactionQueue(), c.ID) {
		return
	}
	removed := slices.Concat(c.Acknowledged, c.Rejected)
	q.keys.commits.pinned[c.ID] = removed
	for _, seq := range removed {
		if !q.dispatcher.PinKey(seq) {
			q.keys.commits.unexamined[c.ID] = true
		}
	}
}

// applyCompleted releases the keys of a transaction.
func (ko *keyOrders) applyCompleted(c queue.Completed) {
	q := ko.queues[c.Source]
	if q == nil {
		return
	}
	for _, seq := range q.keys.commits.pinned[c.ID] {
		q.dispatcher.UnpinKey(seq)
	}
	delete(q.keys.commits.pinned, c.ID)
	delete(q.keys.commits.unexamined, c.ID)
	ko.l.markDirty(q)
}
