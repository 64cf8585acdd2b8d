package metadata

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/progress"
	"warren/mq"
)

const (
	// changesMax is the number of clients' changes that a node has in progress. It is enough to fill the leader's
	// batches. More would only wait there until their calls time out, and the retries would slow everything further.
	changesMax = 64
	// lineCheckInterval is how often a waiting change checks whether earlier ones have succeeded.
	lineCheckInterval = time.Second
)

// admission lets a crowd of clients change the metadata at a steady rate, in the order of their arrival. It is safe
// for concurrent use.
type admission struct {
	slots     chan struct{} // a semaphore
	succeeded atomic.Uint64
	waits     atomic.Uint64
}

func newAdmission() *admission { return &admission{slots: make(chan struct{}, changesMax)} }

// run waits for its turn and calls change. The request's timeouts restart for as long as earlier changes succeed, so
// a long line costs its clients time but not their connections.
func (a *admission) run(ctx context.Context, change func() error) error {
	select {
	case a.slots <- struct{}{}:
	default:
		if err := a.awaitSlot(ctx); err != nil {
			return err
		}
	}
	defer func() { <-a.slots }()
	err := change()
	if err == nil {
		a.succeeded.Add(1)
	}
	return err
}

// ChangeWaits returns how many changes have waited for earlier ones to finish.
func (m *Replica) ChangeWaits() uint64 { return m.admission.waits.Load() }

func (a *admission) awaitSlot(ctx context.Context) error {
	a.waits.Add(1)
	ctx, cancel := progress.WithTimeout(ctx, peer.ChangeWait)
	defer cancel()
	a.reportProgress(ctx, a.succeeded.Load())
	select {
	case a.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// reportProgress reports further successes to ctx until it ends. It uses a timer, because a goroutine that left the
// select in awaitSlot would lose its place.
func (a *admission) reportProgress(ctx context.Context, seen uint64) {
	time.AfterFunc(lineCheckInterval, func() {
		if ctx.Err() != nil {
			return
		}
		succeeded := a.succeeded.Load()
		if succeeded > seen {
			progress.Report(ctx)
		}
		a.reportProgress(ctx, succeeded)
	})
}

// checkMemory refuses new objects for which this node has no memory. It runs before they are proposed, so that no
// replica's state depends on its memory.
func (m *Replica) checkMemory(ctx context.Context, ops []meta.Op) error {
	if !slices.ContainsFunc(ops, addsObject) {
		return nil
	}
	v, limit := m.View(), m.backstop.ObjectsMax()
	if v.QueueCount()+v.ExchangeCount()+v.BindingCount() >= limit {
		return mq.Errorf(mq.PreconditionFailed, "the node has memory for only %d queues, exchanges and bindings; delete unused ones, or give it more memory", limit).WithCause(mq.QueueLimit)
	}
	if !m.backstop.Admit(ctx) {
		return mq.NoMemoryFor("queue, exchange or binding")
	}
	return nil
}

// addsObject reports whether an operation takes memory for as long as a client likes.
func addsObject(op meta.Op) bool {
	switch op.(type) {
	case meta.QueueDeclare, meta.ExchangeDeclare, meta.Bind:
		return true
	}
	return false
}
