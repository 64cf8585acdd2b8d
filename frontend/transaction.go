package frontend

import (
	"context"
	"time"

	"warren/internal/budget"
	"warren/mq"
)

const (
	// TxBytesMax is how much memory the uncommitted messages of a channel may take.
	TxBytesMax = 64 << 20
	// txGuaranteedBytes is how much they may take even while the node's account is full.
	txGuaranteedBytes = 16 << 10
	// txWait is how long a transaction waits for memory unless some commit is in progress.
	txWait = 250 * time.Millisecond
)

// ReserveTx reserves memory for a part of an open transaction. Only a commit is sure to free memory, so it
// waits only while commits are in progress, and for SlowTimeout at most. One goroutine at a time calls it.
func (ch *Channel) ReserveTx(ctx context.Context, bytes int) error {
	account, n := ch.conn.Config.Budget.Account(budget.Transactions), int64(bytes)
	if ch.txBytes.Load()+n <= txGuaranteedBytes {
		account.Add(n)
	} else if !account.TryReserve(n) && !ch.awaitTxMemory(ctx, account, n) {
		return mq.Errorf(mq.PreconditionFailed, "open transactions have used up this node's %d bytes of memory for them; "+
			"commit smaller transactions, or use publisher confirms", account.Limit())
	}
	ch.txBytes.Add(n)
	return nil
}

func (ch *Channel) awaitTxMemory(ctx context.Context, account *budget.Account, bytes int64) (reserved bool) {
	s := ch.conn.server
	ctx, cancel := context.WithTimeout(ctx, ch.conn.Config.SlowTimeout)
	defer cancel()
	for {
		ended := s.commitsEnded.Load()
		brief, cancel := context.WithTimeout(ctx, txWait)
		err := account.Reserve(brief, bytes)
		if cancel(); err == nil || ctx.Err() != nil || s.commitsBegun.Load() == ended {
			return err == nil
		}
	}
}

// ReleaseTx reverses ReserveTx. The end of the channel releases the rest.
func (ch *Channel) ReleaseTx(bytes int) {
	ch.txBytes.Add(-int64(bytes))
	ch.conn.Config.Budget.Account(budget.Transactions).Release(int64(bytes))
}

// BeginCommit records that a transaction is about to release its memory. EndCommit must follow.
func (ch *Channel) BeginCommit() { ch.conn.server.commitsBegun.Add(1) }

// EndCommit reverses BeginCommit.
func (ch *Channel) EndCommit() { ch.conn.server.commitsEnded.Add(1) }
