package amqp

import (
	"context"
	"sync/atomic"

	"warren/amqp/wire"
	"warren/frontend"
	"warren/mq"
)

// tx is what a transactional channel will do at tx.commit. What it settles
// stays marked in the channel's ledger until then.
type tx struct {
	publishes *frontend.Transaction
	bytes     int
	settles   []mq.Settlement
	shown     *uncommitted // of its channel
}

// uncommitted is how many messages a transaction has published and settled, for operators.
type uncommitted struct{ publishes, settlements atomic.Int64 }

// reset begins the next transaction.
func (t *tx) reset() {
	t.publishes.Discard()
	*t = tx{shown: t.shown, publishes: t.publishes}
	t.shown.publishes.Store(0)
	t.shown.settlements.Store(0)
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
		s.ch.tx = &tx{shown: &s.ch.uncommitted, publishes: s.ch.NewTransaction()}
		s.ch.transactional.Store(true)
	}
	s.reply(&wire.TxSelectOk{})
	return nil
}

// keep puts a publish off until the commit.
func (t *tx) keep(ctx context.Context, p *mq.Publish, beforeWait func()) error {
	bytes := len(p.Content) + itemBytes
	if t.bytes+bytes > frontend.TxBytesMax {
		return mq.Errorf(mq.PreconditionFailed, "transaction is larger than %d bytes", frontend.TxBytesMax)
	}
	if err := t.publishes.Add(ctx, p, beforeWait); err != nil {
		return err
	}
	t.bytes += bytes
	t.shown.publishes.Add(1)
	*p = mq.Publish{}
	return nil
}

// settle puts a settlement off until the commit.
func (t *tx) settle(out *outbox, ch *channel, v mq.Verdict, tag uint64, multiple bool) error {
	if n := len(t.settles); n == 0 || t.settles[n-1].Verdict != v {
		t.settles = append(t.settles, mq.Settlement{Verdict: v})
	}
	last := &t.settles[len(t.settles)-1]
	var ok bool
	before := len(last.Held)
	if last.Held, ok = out.settling(ch, tag, multiple, last.Held); !ok {
		return unknownTag(tag)
	}
	t.shown.settlements.Add(int64(len(last.Held) - before))
	return nil
}

// txCommit applies the transaction, and responds once all of it is replicated. Settlements follow the
// confirms of the publishes. Otherwise a rejected publish or a crash could lose both a consumed
// message and the message that replaces it. After an error, closing the channel requeues the deliveries.
func (s *slot) txCommit() error {
	t := s.ch.tx
	if t == nil {
		return errNotTransactional
	}
	return s.unhurried(func(ctx context.Context) error {
		err := s.commitPublishes(ctx, t.publishes)
		if err == nil {
			err = s.commitSettlements(ctx, t.settles)
		}
		t.reset()
		if err != nil {
			return err
		}
		if err := s.returnOrphans(); err != nil {
			return err
		}
		s.reply(&wire.TxCommitOk{})
		return nil
	})
}

// commitPublishes blocks without a time limit during an alarm, as other publishes do.
func (s *slot) commitPublishes(ctx context.Context, publishes *frontend.Transaction) error {
	if publishes.Len() == 0 {
		return nil
	}
	w := newTally()
	err := publishes.Commit(ctx, func(p *mq.Publish) error {
		p.Confirm = w
		w.left.Add(1)
		outcome, err := s.ch.PublishStaged(ctx, p)
		if err != nil {
			return err
		}
		if outcome == mq.Unroutable && p.Mandatory {
			s.conn.out.giveBack(s.ch, p.Content, 0)
		}
		if outcome != mq.Pending {
			w.Confirm(0, outcome)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.awaitTally(ctx, w)
}

func (s *slot) commitSettlements(ctx context.Context, settles []mq.Settlement) error {
	if len(settles) == 0 {
		return nil
	}
	w, settled := newTally(), 0
	for _, settle := range settles {
		if len(settle.Held) == 0 {
			continue
		}
		s.ch.CountSettled(settle.Verdict, len(settle.Held))
		settle.Confirm = w
		w.left.Add(1)
		if err := s.conn.session.Settle(ctx, settle); err != nil {
			return err
		}
		settled += len(settle.Held)
	}
	s.conn.out.settled(s.ch, settled) // the broker has them
	return s.awaitTally(ctx, w)
}

// awaitTally sends the session's batch and waits for all outcomes.
func (s *slot) awaitTally(ctx context.Context, w *tally) error {
	s.conn.session.Flush()
	w.Confirm(0, mq.Confirmed) // the tally's own
	ctx, cancel := s.limited(ctx)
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
	s.conn.out.unsettle(s.ch) // they are not delivered again
	s.reply(&wire.TxRollbackOk{})
	return nil
}

// tally waits for a number of outcomes. It starts with one of its own, so that
// it cannot be done before all are under way.
type tally struct {
	left     atomic.Int64
	rejected atomic.Bool
	done     chan struct{} // closed when left is 0
}

func newTally() *tally {
	w := &tally{done: make(chan struct{})}
	w.left.Store(1)
	return w
}

// Confirm implements mq.Confirmer.
func (w *tally) Confirm(_ uint64, o mq.Outcome) {
	if o.Nacked() {
		w.rejected.Store(true)
	}
	if w.left.Add(-1) == 0 {
		close(w.done)
	}
}
