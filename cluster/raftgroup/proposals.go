package raftgroup

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
)

// proposalsMax limits a group's pending proposals.
const proposalsMax = 1024

// proposal is one pending entry.
type proposal struct {
	future     raft.ApplyFuture
	done       func(result any, err error)
	proposedAt time.Time
}

// proposals completes proposals in submission order, on one goroutine.
type proposals struct {
	// onStuck is called when Raft has rejected proposals for longer than a leadership transfer can last.
	onStuck    func()
	stuckAfter time.Duration

	mu      sync.Mutex // guards the fields below
	pending []proposal // run waits for the future of pending[0]
	epoch   int        // incremented by flush; a run of an older epoch exits
	closed  bool
	added   chan struct{} // cap 1: pending grew
	removed chan struct{} // cap 1: pending shrank

	completeMu sync.Mutex     // held during each done call, so that flush waits for it
	work       sync.WaitGroup // of run

	pushedCount, failedCount        atomic.Uint64
	latency                         atomic.Int64 // of the last successful proposal, in nanoseconds
	lastRejectedAt, firstRejectedAt time.Time    // of consecutive rejections; owned by run
}

func newProposals(stuckAfter time.Duration, onStuck func()) *proposals {
	return &proposals{
		onStuck: onStuck, stuckAfter: stuckAfter,
		added: make(chan struct{}, 1), removed: make(chan struct{}, 1),
	}
}

// waitForCapacity waits until fewer than proposalsMax proposals are pending. Calls must not be concurrent.
func (ps *proposals) waitForCapacity(d time.Duration) bool {
	if ps.len() < proposalsMax {
		return true
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		select {
		case <-ps.removed:
			if ps.len() < proposalsMax {
				return true
			}
		case <-timer.C:
			return false
		}
	}
}

func (ps *proposals) len() int {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return len(ps.pending)
}

// push queues a proposal, and never blocks. A proposal that was rejected because the queue was full is queued
// too, with a failed future, so that callbacks stay in order. There cannot be many of those, because each
// caller has first waited for proposeWaitMax.
func (ps *proposals) push(p proposal) {
	ps.pushedCount.Add(1)
	ps.mu.Lock()
	closed := ps.closed
	if !closed {
		ps.pending = append(ps.pending, p)
	}
	ps.mu.Unlock()
	if closed { // no earlier callback is pending, and the run goroutine has exited
		ps.failedCount.Add(1)
		go p.done(nil, ErrClosed)
		return
	}
	await.Wake(ps.added)
}

// run completes proposals until the next flush.
func (ps *proposals) run() {
	ps.mu.Lock()
	epoch := ps.epoch
	ps.mu.Unlock()
	for {
		ps.mu.Lock()
		if ps.epoch != epoch || ps.closed { // this goroutine may have started after the last flush
			ps.mu.Unlock()
			await.Wake(ps.added) // the signal may have been for the next run
			return
		}
		if len(ps.pending) == 0 {
			ps.mu.Unlock()
			<-ps.added
			continue
		}
		p := ps.pending[0]
		ps.mu.Unlock()

		err := p.future.Error()
		if !ps.complete(epoch, p, err) {
			return
		}
	}
}

// complete calls a proposal's callback. It returns false if the proposal was flushed meanwhile.
func (ps *proposals) complete(epoch int, p proposal, err error) bool {
	ps.completeMu.Lock()
	defer ps.completeMu.Unlock()
	ps.mu.Lock()
	if ps.epoch != epoch {
		ps.mu.Unlock()
		return false
	}
	ps.pending[0] = proposal{}
	ps.pending = ps.pending[1:]
	if len(ps.pending) == 0 {
		ps.pending = nil
	}
	ps.mu.Unlock()
	await.Wake(ps.removed)
	if err != nil {
		ps.failedCount.Add(1)
		ps.detectStuckTransfer(err)
		p.done(nil, err)
		return true
	}
	ps.firstRejectedAt = time.Time{}
	ps.latency.Store(int64(time.Since(p.proposedAt)))
	p.done(p.future.Response(), nil)
	return true
}

// detectStuckTransfer detects a leader whose leadership transfer never ends (hashicorp/raft #696): it stays
// the leader and rejects every proposal.
func (ps *proposals) detectStuckTransfer(err error) {
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		ps.firstRejectedAt = time.Time{}
		return
	}
	now := time.Now()
	if ps.firstRejectedAt.IsZero() || now.Sub(ps.lastRejectedAt) > ps.stuckAfter {
		ps.firstRejectedAt = now
	}
	ps.lastRejectedAt = now
	if now.Sub(ps.firstRejectedAt) > ps.stuckAfter {
		ps.firstRejectedAt = time.Time{}
		ps.onStuck()
	}
}

// drain waits for up to d until no proposal is pending.
func (ps *proposals) drain(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for ps.len() > 0 {
		select {
		case <-ps.removed:
		case <-timer.C:
			return
		}
	}
}

// flush fails the remaining proposals with err, in order. Call it after Raft has stopped. It makes the
// current run goroutine exit, and starts a new one unless last is set.
func (ps *proposals) flush(err error, last bool) {
	ps.completeMu.Lock()
	defer ps.completeMu.Unlock()
	ps.mu.Lock()
	rest := ps.pending
	ps.pending, ps.closed = nil, last
	ps.epoch++
	ps.mu.Unlock()
	for _, p := range rest {
		ps.failedCount.Add(1)
		p.done(nil, err)
	}
	if last {
		await.Wake(ps.added)
		return
	}
	ps.work.Go(ps.run)
}
