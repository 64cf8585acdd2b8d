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
	late         []mq.Settlement    // of deliveries that had timed out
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
func (t *tx) addPublish(ctx context.Context, p *mq.Publish, limit int, beforeWait func()) error {
	if limit > 0 && t.publishes.Len() >= limit {
		return mq.Errorf(mq.PreconditionFailed, "transaction has reached the maximum of %d uncommitted publishes", limit)
	}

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
	late := out.takeRevoked(ch, tag, multiple)
	if len(late) > 0 {
		t.late = append(t.late, mq.Settlement{Verdict: v, Late: late})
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
		late := t.late
		t.reset()
		if err != nil {
			return err
		}
		for _, settlement := range late { // only now, because the results of their jobs are stored
			frontend.SettleLate(ctx, s.conn.session, settlement.Verdict, settlement.Late)
		}
		if err := s.requeueOrphans(); err != nil {
			return err
		}
		s.reply(&wire.TxCommitOk{})
		return nil
	})
}

// commit applies a transaction, and returns its mandatory messages that are unroutable.
func (s *slot) commit(ctx context.Context, t *tx) error {
	if t.lostDelivery {
		t.publishes.RecordDiscarded(&frontend.Failure{Err: frontend.ErrDeliveryLost, Action: "tx.commit"})
		return frontend.ErrDeliveryLost
	}
	return t.publishes.CommitAndWait(ctx, frontend.CommitSpec{
		Settlements: t.settlements,
		OnPublished: func(p *mq.Publish, outcome mq.Outcome) error {
			if outcome == mq.Unroutable && p.Mandatory {
				s.conn.out.queueReturn(s.ch, p.Content, 0)
			}
			return nil
		},
		ClientLeaves: func() bool { return s.deferredCloses.Load() > 0 || s.conn.clientLeft.Load() },
		OnSettled:    func() { s.conn.out.removeSettled(s.ch, int(t.counts.settlements.Load())) },
	})
}

func (s *slot) txRollback() error {
	if s.ch.tx == nil {
		return errNotTransactional
	}
	for _, settlement := range s.ch.tx.late { // their messages stay in the queue
		frontend.SettleLate(s.conn.Context(), s.conn.session, mq.Requeue, settlement.Late)
	}
	s.ch.tx.reset()
	s.conn.out.unmarkSettled(s.ch) // the deliveries become unacknowledged again, without being redelivered
	s.reply(&wire.TxRollbackOk{})
	return nil
}
