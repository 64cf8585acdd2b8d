package backup

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// While a group is held, it issues no tickets and ends no handovers. All groups are held from before the first
// capture until after the last, which has two consequences:
//   - If a source's capture lacks a message that it handed over, the destinations had it before any capture.
//   - If a destination's capture has a message that is also in the source's, the latter has its ticket.
//
// The second requires that no group is released early, even one that is captured: it could send a message to a
// group that is not. A hold is therefore verified when it is released.

const (
	// A hold expires, so that handovers resume if the Reader's node fails. See nextHoldTimeout.
	holdTimeoutMin = 5 * time.Second
	holdTimeoutMax = time.Minute
	// holdAttemptsMax is how often the holds may fail before the backup does.
	holdAttemptsMax = 8
	// transientTimeout is how long the holds wait for the receipts of transient queues, whose node may be down.
	transientTimeout = time.Second
)

var errHoldLost = mq.Errorf(mq.InternalError, "the groups could not be captured together, because their leaders keep changing or respond too slowly: run the backup again")

// captureWithHolds captures all groups while their handovers are held. It repeats that if a hold ends early.
func captureWithHolds(ctx context.Context, peers *peer.Peers, v *meta.View, partial bool) (*Reader, error) {
	timeout := holdTimeoutMin
	for range holdAttemptsMax {
		// This precedes the holds, so that a group without a leader delays no handover of the others.
		r, groups, err := newReader(ctx, peers, v, partial)
		if err != nil {
			return nil, err
		}
		start := time.Now()
		err = r.tryCapture(ctx, groups, timeout)
		timeout = nextHoldTimeout(timeout, time.Since(start))
		if err == nil {
			r.startKeepAlive(ctx)
			return r, nil
		}
		r.Close(ctx)
		if !errors.Is(err, errHoldLost) {
			return nil, err
		}
	}
	return nil, errHoldLost
}

// nextHoldTimeout doubles the timeout after an attempt that may have failed for lack of time, so that groups that
// commit slowly are captured too. It does not grow after other failures: a hold whose response is lost is never
// released, and suspends its group's handovers for the whole timeout.
func nextHoldTimeout(timeout, attemptTook time.Duration) time.Duration {
	if attemptTook < timeout {
		return timeout
	}
	return min(2*timeout, holdTimeoutMax)
}

// tryCapture holds, captures and releases the groups once. It returns errHoldLost if it should be repeated.
func (r *Reader) tryCapture(ctx context.Context, groups []mq.GroupID, timeout time.Duration) error {
	holdCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	sources := slices.DeleteFunc(slices.Clone(groups), mq.GroupID.Streams) // a stream hands nothing over
	holds := make([]uint64, len(sources))
	err := inParallel(len(sources), func(i int) (err error) {
		holds[i], err = holdCall.Send(holdCtx, r.peers.ToLeader(peer.In(sources[i])), uint64(timeout.Milliseconds()))
		return err
	})
	var transient []mq.GroupID
	if err == nil {
		transient, err = r.captureGroups(holdCtx, groups)
	}
	if err == nil {
		// This follows the other captures: a transient queue that lacks a message now has not passed it on to
		// any of them. One that does not respond is taken to lack it.
		transientCtx, cancel := context.WithTimeout(holdCtx, transientTimeout)
		defer cancel()
		_, _ = r.captureGroups(transientCtx, transient)
	}
	timedOut := holdCtx.Err() != nil
	intact := r.releaseHolds(ctx, sources, holds, timeout)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil && !timedOut:
		return err
	case err != nil || !intact:
		return errHoldLost
	}
	return nil
}

// releaseHolds releases the holds that were granted, and reports whether each has lasted until now.
func (r *Reader) releaseHolds(ctx context.Context, groups []mq.GroupID, holds []uint64, timeout time.Duration) bool {
	if ctx.Err() != nil {
		timeout = holdTimeoutMin // the caller no longer waits for the result
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	return inParallel(len(groups), func(i int) error {
		if holds[i] != 0 {
			if wasHeld, _ := endHoldCall.Send(ctx, r.peers.ToLeader(peer.In(groups[i])), holds[i]); wasHeld {
				return nil
			}
		}
		return errHoldLost
	}) == nil
}

// inParallel calls f for 0 to n-1 concurrently, and joins the errors.
func inParallel(n int, f func(i int) error) error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = f(i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// serveHold adds a hold for each request. That of a repeated one expires, and a repeated endHoldCall makes the Reader
// start again.
func (s *Server) serveHold(req peer.Request, timeoutMs uint64) {
	group := s.group(req.Group)
	if group == nil {
		req.NotLeader()
		return
	}

	timeout := time.Duration(min(timeoutMs, uint64(holdTimeoutMax.Milliseconds()))) * time.Millisecond
	group.HoldHandovers(timeout, func(number uint64, err error) {
		if err != nil {
			req.NotLeader()
		} else {
			req.OK(holdCall, number)
		}
	})
}
