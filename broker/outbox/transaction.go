package outbox

import (
	"context"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/mq"
)

// The staged messages of an atomic transaction and its commit must reach the same group. The relocation of the
// transaction's source queue therefore waits for the open transactions (see Hold), and new ones wait for the
// relocation.

// BeginTransaction opens a transaction of a source queue. It returns ErrRelocated if the queue has left the
// group. Otherwise the caller must call EndTransaction.
func (b *Sender) BeginTransaction(ctx context.Context, source mq.QueueID) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.awaitHolds(ctx, []mq.QueueID{source}); err != nil {
		return err
	}
	if b.openTransactions == nil {
		b.openTransactions = map[mq.QueueID]int{}
	}
	b.openTransactions[source]++
	return nil
}

// EndTransaction sends the operation that decides a transaction, behind its staged messages. It never blocks,
// because the operation's size is bounded by the number of deliveries.
func (b *Sender) EndTransaction(op *queue.CommitOp, w Waiter) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.openTransactions[op.Source]--; b.openTransactions[op.Source] == 0 {
		delete(b.openTransactions, op.Source)
		b.stateChanged.Broadcast()
	}
	if b.ended {
		return peer.ErrGroupGone
	}
	encoded, sizeBefore := queue.AppendCommit(nil, op), b.size()
	b.placeBarrier()
	b.growBuffer(&b.batch, len(encoded))
	b.messages = append(b.messages, encoded...)
	b.countMessage(&b.batch, w)
	b.afterAppend(sizeBefore)
	b.sendBatches(false)
	return nil
}
