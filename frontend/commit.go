package frontend

import (
	"context"
	"sync/atomic"

	"warren/internal/progress"
	"warren/mq"
)

// CommitSpec holds the parameters of Transaction.CommitAndWait.
type CommitSpec struct {
	Settlements []mq.Settlement // their Confirm is not used
	// OnPublished is called for each message that the broker has routed. An error ends the commit.
	OnPublished func(*mq.Publish, mq.Outcome) error
	// OnSettled is called when the broker has taken the deliveries, even if an error follows.
	OnSettled func()
	// ClientLeaves may be nil; see mq.AtomicTransaction.
	ClientLeaves func() bool
}

// CommitAndWait applies the messages and the settlements, and returns once all of them are replicated. Like any
// publish, it blocks without a time limit during an alarm. The transaction is empty afterwards.
//
// Unless the commit is atomic, the settlements are applied only after the messages are confirmed. Otherwise a
// rejected message or a crash could lose both a consumed message and the message that replaces it.
func (t *Transaction) CommitAndWait(ctx context.Context, spec CommitSpec) error {
	defer t.Discard()
	if !mq.NeedsAtomicCommit(spec.Settlements) {
		if err := t.publishAndWait(ctx, spec.OnPublished); err != nil {
			return err
		}
		return t.channel.settleAndWait(ctx, spec.Settlements, spec.OnSettled)
	}
	return t.CommitAtomically(ctx, spec.Settlements, func(ctx context.Context, p *mq.Publish) error {
		outcome, err := t.Publish(ctx, p)
		if err != nil {
			return err
		}
		return spec.OnPublished(p, outcome)
	}, spec.OnSettled, spec.ClientLeaves)
}

func (t *Transaction) publishAndWait(ctx context.Context, onPublished func(*mq.Publish, mq.Outcome) error) error {
	if t.Len() == 0 {
		return nil
	}
	w := newOutcomeWaiter(t.channel)
	err := t.Commit(ctx, func(ctx context.Context, p *mq.Publish) error {
		p.Confirm = w
		w.pending.Add(1)
		outcome, err := t.Publish(ctx, p)
		if err != nil {
			w.pending.Add(-1) // Commit may retry
			return err
		}
		if outcome != mq.Pending {
			w.Confirm(0, outcome)
		}
		return onPublished(p, outcome)
	})
	if err != nil {
		return err
	}
	return w.wait(ctx)
}

// settleAndWait counts and applies settlements, and returns once they are replicated. It calls onSettled when the
// broker has taken the deliveries.
func (ch *Channel) settleAndWait(ctx context.Context, settlements []mq.Settlement, onSettled func()) error {
	if len(settlements) == 0 {
		return nil
	}
	w := newOutcomeWaiter(ch)
	for _, s := range settlements {
		if len(s.Held) == 0 {
			continue
		}
		ch.CountSettled(s.Verdict, len(s.Held))
		s.Confirm = w
		w.pending.Add(1)
		if err := ch.conn.session.Settle(ctx, s); err != nil {
			return err
		}
	}
	onSettled()
	return w.wait(ctx)
}

// PublishFunc publishes one message of a commit by calling Transaction.Publish. It must not replace the
// callback p.Waits. If it returns the context's error, it may be called again for the same message.
type PublishFunc func(ctx context.Context, p *mq.Publish) error

// Publish publishes a message that a commit has passed to its PublishFunc.
func (t *Transaction) Publish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	if t.stage == nil {
		return t.channel.PublishStaged(ctx, p)
	}
	return t.channel.publish(ctx, p, t.stage)
}

// Commit calls publish for each message in order, until it fails. The transaction is empty afterwards.
func (t *Transaction) Commit(ctx context.Context, publish PublishFunc) error {
	defer t.Discard()
	for i := range t.memoryMessages {
		if err := publish(ctx, &t.memoryMessages[i]); err != nil {
			t.recordFailedCommit(err, i)
			return err
		}
	}
	t.releaseMemoryMessages()
	for i := range t.spooledCount {
		if err := t.publishSpooled(ctx, t.marks[i], publish); err != nil {
			t.recordFailedCommit(err, i)
			return err
		}
	}
	return nil
}

// CommitAtomically commits the messages and the settlements entirely or not at all; see
// BrokerSession.CommitAtomically. Publish then returns only mq.Confirmed or mq.Unroutable, and does not use
// p.Confirm. onSettled is called when the broker has taken the deliveries, even if an error follows.
func (t *Transaction) CommitAtomically(ctx context.Context, settlements []mq.Settlement, publish PublishFunc, onSettled func(), clientLeaves func() bool) error {
	defer t.Discard()
	ch := t.channel
	staged := ch.stagedCount.Load() // first, because Stage raises it last
	return ch.conn.session.CommitAtomically(ctx, &mq.AtomicTransaction{
		Settlements: settlements, FollowsPublishes: ch.published.Load() > staged, Hold: ch.conn,
		// A client that was only silent may still read the response, and would then rely on the messages' arrival.
		ClientLeaves: func() bool { return clientLeaves != nil && clientLeaves() && !ch.conn.in.heartbeatsMissed.Load() },
		Stage: func(stage mq.StageFunc) error {
			t.stage = stage // Commit resets it
			return t.Commit(ctx, publish)
		},
		Settled: func() {
			for _, s := range settlements {
				ch.CountSettled(s.Verdict, len(s.Held))
			}
			onSettled()
		},
	})
}

// outcomeWaiter waits for a number of outcomes.
type outcomeWaiter struct {
	channel  *Channel
	pending  atomic.Int64
	rejected atomic.Bool
	changed  chan struct{} // cap 1; signaled when pending falls
}

func newOutcomeWaiter(ch *Channel) *outcomeWaiter {
	return &outcomeWaiter{channel: ch, changed: make(chan struct{}, 1)}
}

// Confirm implements mq.Confirmer.
func (w *outcomeWaiter) Confirm(_ uint64, o mq.Outcome) {
	if o.Nacked() {
		w.rejected.Store(true)
	}
	w.pending.Add(-1)
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// Return implements mq.Returner. The commit fails if the protocol cannot return the message.
func (w *outcomeWaiter) Return(_ uint64, c mq.Content) {
	if w.channel.Returner == nil {
		w.Confirm(0, mq.Gone)
		return
	}
	w.channel.Returner.Return(0, c)
	w.Confirm(0, mq.Confirmed)
}

// wait flushes the session and waits for all outcomes. It fails if none arrives for Config.SlowTimeout.
func (w *outcomeWaiter) wait(ctx context.Context) error {
	c := w.channel.conn
	c.session.Flush()
	ctx, cancel := c.WithRequestTimeout(ctx)
	defer cancel()
	for w.pending.Load() > 0 {
		select {
		case <-w.changed:
			progress.Report(ctx)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if w.rejected.Load() {
		return mq.Errorf(mq.PreconditionFailed, "partial tx completion")
	}
	return nil
}
