package links

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"warren/bridge"
	"warren/fsm/meta"
	"warren/internal/safetext"
)

const (
	// stopGrace is how long a link may take to stop cleanly. Its connections are then closed.
	stopGrace = 4500 * time.Millisecond

	// Most failures are caused by a brief failover at one end of the link, so the first quickRetries retries
	// do not wait for the link's reconnect delay. Their delay starts at quickDelay and doubles. The count is
	// reset once the link has run for stableAfter.
	quickRetries = 4
	quickDelay   = 100 * time.Millisecond
	stableAfter  = 5 * time.Second

	// logInterval is how often a link that keeps failing is logged.
	logInterval = time.Minute

	removeAttemptTimeout = 30 * time.Second
	removeDelayMax       = time.Minute
	removeGiveUpAfter    = time.Hour
)

// runner runs or cleans up one link, as its assignment requires.
type runner struct {
	*Manager
	assignment
	id     meta.LinkID
	link   *bridge.Link // nil for a deleted link that this node has never seen
	status *status
	log    *slog.Logger
}

// run runs the link and reconnects it, until it finishes or ctx ends.
func (r *runner) run(ctx context.Context) {
	for failures := 0; ; failures++ {
		r.status.beginAttempt()
		err := r.callWithHost(ctx, r.link.Run)
		if ctx.Err() != nil {
			r.onStopped(context.Cause(ctx))
			return
		}
		if errors.Is(err, bridge.ErrFinished) {
			r.status.endAttempt(err.Error(), false)
			r.log.Info("link has finished")
			r.deleteFinishedLink(ctx)
			return
		}
		if r.status.runningFor() >= stableAfter {
			failures = 0
		}
		r.onFailed(err)
		delay := r.reconnectDelay
		if failures < quickRetries {
			delay = min(delay, quickDelay<<failures)
		}
		if delay <= 0 || !sleep(ctx, delay) {
			return
		}
	}
}

func (r *runner) onStopped(cause error) {
	if errors.Is(cause, errNoLeader) {
		r.onFailed(cause)
		return
	}
	r.status.endAttempt("", false)
	r.log.Info("link stopped")
}

func (r *runner) onFailed(err error) {
	reason := "the link ended unexpectedly"
	if err != nil {
		reason = safetext.Redact(err.Error())
	}
	r.status.endAttempt(reason, true)
	if r.status.logThrottle.Due("failed", logInterval) {
		r.log.Warn("link failed", "err", reason, "reconnect_delay", r.reconnectDelay)
	}
}

// callWithHost calls Run or Remove with a Host that is valid until callWithHost returns. After ctx is done it
// waits for at most stopGrace, so that a hung link cannot delay its deletion or its node.
func (r *runner) callWithHost(ctx context.Context, f func(context.Context, bridge.Host) error) error {
	if err := r.awaitPendingSave(ctx); err != nil {
		return err
	}
	hostCtx, cancelHost := context.WithCancel(context.WithoutCancel(ctx))
	defer cancelHost()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	result := make(chan error, 1)
	h := &host{runner: r, lifetime: hostCtx}
	h.record.Store(r.cfg.Metadata.View().Link(r.id))
	go func() { result <- f(ctx, h) }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
	}
	grace := time.NewTimer(stopGrace)
	defer grace.Stop()
	select {
	case err := <-result:
		return err
	case <-grace.C:
		r.log.Warn("link did not stop in time; closing its connections")
		return ctx.Err()
	}
}

// awaitPendingSave waits for the outcome of a Save that got no response, which could otherwise change the
// state after the next attempt has read it. It commits an empty proposal, which is applied after that Save.
func (r *runner) awaitPendingSave(ctx context.Context) error {
	if !r.status.savePending.Load() {
		return nil
	}
	err := r.commit(ctx)
	r.status.savePending.Store(err != nil)
	return err
}

// deleteFinishedLink deletes the parameter of a link that has completed its work.
func (r *runner) deleteFinishedLink(ctx context.Context) {
	for {
		err := r.deleteParameter(ctx)
		if !errors.Is(err, errReassigned) {
			r.throttle.WarnFailed(r.log, "deleting a finished link", err)
		}
		if err == nil || !sleep(ctx, requestTimeout) {
			return
		}
	}
}

func (r *runner) deleteParameter(ctx context.Context) error {
	v, err := r.confirmAssignment(ctx)
	if err != nil {
		return err
	}
	p := v.Parameter(r.id.VHost, r.id.Kind, r.id.Name)
	if p == nil {
		return nil
	}
	return r.commit(ctx, meta.LinkFinish{ID: r.id, Epoch: r.epoch, Expected: p.Value})
}

// confirmAssignment returns current metadata, or errReassigned if the runner's assignment has changed.
func (r *runner) confirmAssignment(ctx context.Context) (*meta.View, error) {
	c, err := r.cfg.Metadata.Current(ctx)
	if err != nil {
		return nil, err
	}
	set := r.linkSets.forView(c.View())
	record := set.view.Link(r.id)
	if _, owned := ownerNode(set.view, record); !owned || set.assignmentOf(record) != r.assignment {
		return nil, errReassigned
	}
	return set.view, nil
}

// cleanUpDeletedLink deletes a deleted link's resources at its peer, and then its record. If the link is
// recreated while the record exists, it still belongs to this node, and so starts only after the cleanup has
// returned.
func (r *runner) cleanUpDeletedLink(ctx context.Context) {
	if r.link != nil && r.link.Remove != nil {
		r.removeResources(ctx)
	}
	for ctx.Err() == nil && r.commit(ctx, meta.LinkDrop{ID: r.id, Epoch: r.epoch}) != nil {
		sleep(ctx, requestTimeout)
	}
}

func (r *runner) removeResources(ctx context.Context) {
	start := time.Now()
	for delay := time.Second; ; delay = min(2*delay, removeDelayMax) {
		attemptCtx, cancel := context.WithTimeout(ctx, removeAttemptTimeout)
		_, err := r.confirmAssignment(attemptCtx)
		if err == nil {
			err = r.callWithHost(attemptCtx, r.link.Remove)
		}
		cancel()
		switch {
		case err == nil || ctx.Err() != nil:
			return
		case time.Since(start) >= removeGiveUpAfter:
			r.log.Warn("gave up removing the queues of a deleted link; delete them at its peer", "err", safetext.Redact(err.Error()))
			return
		case !errors.Is(err, errReassigned) && r.status.logThrottle.Due("remove", removeGiveUpAfter):
			r.log.Warn("failed to remove the queues of a deleted link; retrying", "err", safetext.Redact(err.Error()), "for", removeGiveUpAfter)
		}
		if !sleep(ctx, delay) {
			return
		}
	}
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
