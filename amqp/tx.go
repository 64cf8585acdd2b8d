package amqp

import (
	"context"
	"sync/atomic"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
)

// tx holds the publishes and settlements of a transactional channel until tx.commit. Until then, the settled
// deliveries stay in the channel's deliveryState, marked as settled.
type tx struct {
	publishes    *frontend.Transaction
	bytes        int
	settlements  []mq.Settlement
	lostDelivery bool               // the commit must fail with frontend.ErrDeliveryLost
	counts       *uncommittedCounts // points into the channel
}

// uncommittedCounts counts a transaction's publishes and settlements for the management API.
type uncommittedCounts struct{ publishes, settlements atomic.Int64 }

// reset begins the next transaction.
func (t *tx) reset() {
	t.publishes.Discard()
	*t = tx{counts: t.counts, publishes: t.publishes}
	t.counts.publishes.Store(0)
	t.counts.settlements.Store(0)
}

var errNotTransactional = mq.Errorf(mq.PreconditionFailed, "channel is not transactional")

func (s *slot) txSelect() error {
	if s.ch.confirms != nil {
		return mq.Errorf(mq.PreconditionFailed, "cannot switch from confirm to tx mode")
	}
	if s.ch.tx == nil {
		if err := s.flushSettlements(); err != nil {
			return err
		}
		s.ch.tx = &tx{counts: &s.ch.uncommitted, publishes: s.ch.NewTransaction()}
		s.ch.transactional.Store(true)
	}
	s.reply(&wire.TxSelectOk{})
	return nil
}

// addPublish defers a publish until the commit.
func (t *tx) addPublish(ctx context.Context, p *mq.Publish, beforeWait func()) error {
	bytes := len(p.Content) + frontend.ItemBytes
	if t.bytes+bytes > frontend.TxBytesMax {
		return mq.Errorf(mq.PreconditionFailed, "transaction is larger than %d bytes", frontend.TxBytesMax)
	}
	if err := t.publishes.Add(ctx, p, beforeWait); err != nil {
		return err
	}
	t.bytes += bytes
	t.counts.publishes.Add(1)
	*p = mq.Publish{}
	return nil
}

// addSettlement defers a settlement until the commit.
func (t *tx) addSettlement(out *writeQueue, ch *channel, v mq.Verdict, tag uint64, multiple bool) error {
	if n := len(t.settlements); n == 0 || t.settlements[n-1].Verdict != v {
		t.settlements = append(t.settlements, mq.Settlement{Verdict: v})
	}
	last := &t.settlements[len(t.settlements)-1]
	var lost, ok bool
	before := len(last.Held)
	if last.Held, lost, ok = out.markInTransaction(ch, tag, multiple, last.Held); !ok {
		return unknownTagError(tag)
	}
	t.lostDelivery = t.lostDelivery || lost && v.Removes()
	t.counts.settlements.Add(int64(len(last.Held) - before))
	return nil
}

// txCommit applies the transaction, and responds once all of it is replicated. After an error, closing the
// channel requeues the deliveries.
func (s *slot) txCommit() error {
	t := s.ch.tx
	if t == nil {
		return errNotTransactional
	}
	return s.runAsyncNoTimeout(func(ctx context.Context) error {
		err := s.commit(ctx, t)
		t.reset()
		if err != nil {
			return err
		}
		if err := s.requeueOrphans(); err != nil {
			return err
		}
		s.reply(&wire.TxCommitOk{})
		return nil
	})
}

// commit applies a transaction. Unless it is atomic, the settlements are applied only after the publishes are
// confirmed. Otherwise a rejected publish or a crash could lose both a consumed message and the message that
// replaces it.
func (s *slot) commit(ctx context.Context, t *tx) error {
	switch {
	case t.lostDelivery:
		return frontend.ErrDeliveryLost
	case mq.NeedsAtomicCommit(t.settlements):
		return t.publishes.CommitAtomically(ctx, t.settlements, func(ctx context.Context, p *mq.Publish) error {
			_, err := s.publishStaged(ctx, p)
			return err
		}, func() { s.conn.out.removeSettled(s.ch, int(t.counts.settlements.Load())) })
	}
	if err := s.commitPublishes(ctx, t.publishes); err != nil {
		return err
	}
	return s.commitSettlements(ctx, t.settlements)
}

// publishStaged publishes a message of a transaction, and returns it to the client if it is mandatory and unroutable.
func (s *slot) publishStaged(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	outcome, err := s.ch.PublishStaged(ctx, p)
	if err == nil && outcome == mq.Unroutable && p.Mandatory {
		s.conn.out.queueReturn(s.ch, p.Content, 0)
	}
	return outcome, err
}

// commitPublishes publishes the transaction's messages and waits for their outcomes. Like any publish, it
// blocks without a time limit during an alarm.
func (s *slot) commitPublishes(ctx context.Context, publishes *frontend.Transaction) error {
	if publishes.Len() == 0 {
		return nil
	}
	w := newOutcomeWaiter()
	confirmer := &publishOutcomeWaiter{w, s.ch.Returner}
	err := publishes.Commit(ctx, func(ctx context.Context, p *mq.Publish) error {
		p.Confirm = confirmer
		w.pending.Add(1)
		outcome, err := s.publishStaged(ctx, p)
		if err != nil {
			w.pending.Add(-1) // Commit may retry
			return err
		}
		if outcome != mq.Pending {
			w.Confirm(0, outcome)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.awaitOutcomes(ctx, w)
}

func (s *slot) commitSettlements(ctx context.Context, settlements []mq.Settlement) error {
	if len(settlements) == 0 {
		return nil
	}
	w, settledCount := newOutcomeWaiter(), 0
	for _, settlement := range settlements {
		if len(settlement.Held) == 0 {
			continue
		}
		s.ch.CountSettled(settlement.Verdict, len(settlement.Held))
		settlement.Confirm = w
		w.pending.Add(1)
		if err := s.conn.session.Settle(ctx, settlement); err != nil {
			return err
		}
		settledCount += len(settlement.Held)
	}
	s.conn.out.removeSettled(s.ch, settledCount) // the broker has accepted them
	return s.awaitOutcomes(ctx, w)
}

// awaitOutcomes flushes the session and waits for all outcomes.
func (s *slot) awaitOutcomes(ctx context.Context, w *outcomeWaiter) error {
	s.conn.session.Flush()
	w.Confirm(0, mq.Confirmed) // releases the initial count
	ctx, cancel := s.withSlowTimeout(ctx)
	defer cancel()
	select {
	case <-w.done:
	case <-ctx.Done():
		return ctx.Err()
	}
	if w.rejected.Load() {
		return mq.Errorf(mq.PreconditionFailed, "partial tx completion")
	}
	return nil
}

func (s *slot) txRollback() error {
	if s.ch.tx == nil {
		return errNotTransactional
	}
	s.ch.tx.reset()
	s.conn.out.unmarkSettled(s.ch) // the deliveries become unacknowledged again, without being redelivered
	s.reply(&wire.TxRollbackOk{})
	return nil
}

// outcomeWaiter waits for a number of outcomes. Its count starts at 1, so that it cannot reach 0 before all
// operations are submitted.
type outcomeWaiter struct {
	pending  atomic.Int64
	rejected atomic.Bool
	done     chan struct{} // closed when pending reaches 0
}

func newOutcomeWaiter() *outcomeWaiter {
	w := &outcomeWaiter{done: make(chan struct{})}
	w.pending.Store(1)
	return w
}

// Confirm implements mq.Confirmer.
func (w *outcomeWaiter) Confirm(_ uint64, o mq.Outcome) {
	if o.Nacked() {
		w.rejected.Store(true)
	}
	if w.pending.Add(-1) == 0 {
		close(w.done)
	}
}

// publishOutcomeWaiter is an outcomeWaiter for publishes, which may be returned.
type publishOutcomeWaiter struct {
	*outcomeWaiter
	returner mq.Returner
}

// Return implements mq.Returner.
func (w *publishOutcomeWaiter) Return(_ uint64, c mq.Content) {
	w.returner.Return(0, c)
	w.Confirm(0, mq.Confirmed)
}
