package raftgroup

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
)

// proposalsMax bounds the proposals of one group that Raft has not answered.
const proposalsMax = 1024

// proposal is one entry on its way.
type proposal struct {
	future raft.ApplyFuture
	done   func(result any, err error)
	at     time.Time // when it was made
}

// proposals answers proposals in the order they were made, on one goroutine.
type proposals struct {
	// onStuck is called when Raft has refused proposals for longer than a
	// leadership transfer can last.
	onStuck    func()
	stuckAfter time.Duration

	mu      sync.Mutex // guards what follows
	waiting []proposal // waiting[0] is the one whose future run waits for
	epoch   int        // counts flushes: a run of an older one has nothing to say
	closed  bool
	added   chan struct{} // cap 1: waiting grew
	removed chan struct{} // cap 1: waiting shrank

	completing sync.Mutex     // held around one done, so that flush waits for it
	work       sync.WaitGroup // of run

	pushed, failed              atomic.Uint64
	latency                     atomic.Int64 // nanoseconds from the newest answered proposal to its answer
	lastRejected, firstRejected time.Time    // newest, and first of a row; owned by run
}

func newProposals(stuckAfter time.Duration, onStuck func()) *proposals {
	return &proposals{
		onStuck: onStuck, stuckAfter: stuckAfter,
		added: make(chan struct{}, 1), removed: make(chan struct{}, 1),
	}
}

// waitForCapacity waits until fewer than proposalsMax proposals are unanswered.
// One caller at a time.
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
	return len(ps.waiting)
}

// push never blocks. Proposals that found no room come too, as failures, so
// that dones stay in order; their number is bounded by their callers having
// waited a second each.
func (ps *proposals) push(p proposal) {
	ps.pushed.Add(1)
	ps.mu.Lock()
	closed := ps.closed
	if !closed {
		ps.waiting = append(ps.waiting, p)
	}
	ps.mu.Unlock()
	if closed { // nothing is ahead of it, and nobody runs any more
		ps.failed.Add(1)
		go p.done(nil, ErrClosed)
		return
	}
	await.Wake(ps.added)
}

// run answers proposals until the next flush.
func (ps *proposals) run() {
	ps.mu.Lock()
	epoch := ps.epoch
	ps.mu.Unlock()
	for {
		ps.mu.Lock()
		if ps.epoch != epoch || ps.closed { // it may begin after the last flush
			ps.mu.Unlock()
			await.Wake(ps.added) // it may have been meant for our successor
			return
		}
		if len(ps.waiting) == 0 {
			ps.mu.Unlock()
			<-ps.added
			continue
		}
		p := ps.waiting[0]
		ps.mu.Unlock()

		err := p.future.Error()
		if !ps.complete(epoch, p, err) {
			return
		}
	}
}

// complete reports false if the proposal was flushed meanwhile.
func (ps *proposals) complete(epoch int, p proposal, err error) bool {
	ps.completing.Lock()
	defer ps.completing.Unlock()
	ps.mu.Lock()
	if ps.epoch != epoch {
		ps.mu.Unlock()
		return false
	}
	ps.waiting[0] = proposal{}
	ps.waiting = ps.waiting[1:]
	if len(ps.waiting) == 0 {
		ps.waiting = nil
	}
	ps.mu.Unlock()
	await.Wake(ps.removed)
	if err != nil {
		ps.failed.Add(1)
		ps.detectStuckTransfer(err)
		p.done(nil, err)
		return true
	}
	ps.firstRejected = time.Time{}
	ps.latency.Store(int64(time.Since(p.at)))
	p.done(p.future.Response(), nil)
	return true
}

// detectStuckTransfer notices a leader that believes itself to be handing over for
// ever (hashicorp/raft #696): it holds leadership and refuses every proposal.
func (ps *proposals) detectStuckTransfer(err error) {
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		ps.firstRejected = time.Time{}
		return
	}
	now := time.Now()
	if ps.firstRejected.IsZero() || now.Sub(ps.lastRejected) > ps.stuckAfter {
		ps.firstRejected = now
	}
	ps.lastRejected = now
	if now.Sub(ps.firstRejected) > ps.stuckAfter {
		ps.firstRejected = time.Time{}
		ps.onStuck()
	}
}

// drain waits until everything is answered, for at most d.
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

// flush answers what is left with err, in order. Call it once Raft has
// stopped. The run that waits for the first of these ends, so flush starts another
// one, unless last is set.
func (ps *proposals) flush(err error, last bool) {
	ps.completing.Lock()
	defer ps.completing.Unlock()
	ps.mu.Lock()
	rest := ps.waiting
	ps.waiting, ps.closed = nil, last
	ps.epoch++
	ps.mu.Unlock()
	for _, p := range rest {
		ps.failed.Add(1)
		p.done(nil, err)
	}
	if last {
		await.Wake(ps.added)
		return
	}
	ps.work.Go(ps.run)
}
