// Package proposer batches operations into entries of a group's log, for the leader of one term.
// It limits the entries in flight, and repeats the leader's own operations after a failed proposal.
// It does not interpret operations.
package proposer

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/internal/buffer"
	"warren/internal/pipeline"
	"warren/internal/tuning"
	"warren/mq"
)

const (
	// entryBytes is the size at which an entry is full.
	entryBytes = 768 << 10
	// entriesInFlightDefault is the number of entries in flight, unless the path to the followers is slow.
	// Parts that arrive meanwhile share the next entry. Safety does not depend on the number: outcomes arrive
	// in order, and after one failure all later parts are repeated.
	entriesInFlightDefault = 2
	// settleWait is how long idle parts (see Part.Idle) wait to share an entry. Settlements outside a
	// transaction are idle, because their credit is returned before the commit. If they share an entry with
	// an enqueue, they cost no extra fsync.
	settleWait = 5 * time.Millisecond
	// DeferWait is the longest that acknowledgements wait for the entry of an expected publish; see writeForecast. This
	// is safe because a batch stays in its node's outbox until it is committed. If that node and the leader crash
	// meanwhile, the messages are delivered again, and are flagged as redelivered.
	DeferWait = 200 * time.Millisecond
	// DeferredAcksMax bounds those redeliveries.
	DeferredAcksMax = 32
	// refusalBytes is about how much a refusal adds to an entry.
	refusalBytes = 2
	// idlePartsMax is the number of idle parts at which an entry is proposed without further waiting. It is
	// half of an outbox's window, which would otherwise fill up and delay deliveries.
	idlePartsMax = 128
	// proposeRetry is the delay after a failed proposal. It is needed because all proposals fail immediately
	// during a leadership transfer. The delay doubles up to proposeRetryMax, because each retry makes all
	// nodes resend their batches.
	proposeRetry    = 10 * time.Millisecond
	proposeRetryMax = 16 * proposeRetry
	// entryPace is the interval between entries while more batches are expected and CPU time is scarce.
	entryPace = 2 * time.Millisecond
	// paceBytes is the size at or above which parts are not delayed, because the overhead of an entry is then
	// small.
	paceBytes = 16 << 10
	// quickCommit is the commit time at or above which parts are not delayed, because enough of them
	// accumulate during a commit.
	quickCommit = 2 * time.Millisecond
	// commitTimeMemory is about for how many entries CommitTime remembers a slow one.
	commitTimeMemory = 8
)

// Options are the dependencies of a Proposer.
type Options struct {
	Mu      *sync.Mutex // the leader's mutex; held by callers of all methods, and during callbacks
	Log     peer.GroupLog
	Local   bool // the log is in this node's memory
	Term    uint64
	NowMs   func() int64
	Buffers *buffer.Pool
	Limits  tuning.Limits
	Logger  *slog.Logger
	// Prefix, if set, appends the operations with which the next entry begins.
	Prefix func(dst []byte) []byte
	// Scarcity, if set, returns the share of entryPace that applies; see settings.Config.CPUScarcity.
	Scarcity func() float64
	Stamp    uint32 // the stamp of new messages, or 0; see queue.AppendStamp
	Resend   func() // called after a failed proposal: the nodes must resend their unanswered batches
}

// Proposer builds and proposes the entries of one term.
type Proposer struct {
	o             Options
	parts         []Part
	queued        summary                   // totals of parts
	batches       map[queue.Origin]struct{} // the nodes' batches in parts
	idleUntil     time.Time                 // when the idle parts are due; zero if there are none, or only passengers
	inFlight      int
	path          pipeline.Path // observed commit latency, which sets the number of entries in flight
	commitTime    time.Duration // see CommitTime
	pace          pace
	forecast      writeForecast
	timer         *time.Timer   // ends the wait of the queued parts; nil until it is needed
	failed        bool          // nothing is proposed until the next retry
	retryDelay    time.Duration // the last retry's delay; 0 after a success
	partsToRepeat []Part        // the leader's own parts of failed entries
	kick          chan struct{} // cap 1: there may be parts to propose
	done          chan struct{}
	stopped       bool
}

// Part is one numbered batch of a node, or operations of the leader.
type Part struct {
	Origin         queue.Origin
	Ops            []byte
	Frame          []byte // the buffer that contains Ops; returned to the pool once Ops is copied into an entry; may be nil
	Refusals       []queue.Refusal
	After          []byte // operations of the leader that follow a node's batch in its entry, and are not repeated
	Own            bool   // the operations are the leader's
	Idle           bool   // no client waits for the commit: the part has only settlements, or a high-water mark that is not needed yet
	Passenger      bool   // the part is Own and Idle, and causes no entry of its own until ExpediteOwn
	DeferrableAcks int    // if not 0, the part is Idle, only acknowledges that many messages, and may wait for an expected publish
	Messages       int    // the messages that a node's batch adds to queues
	Applied        func() // for an Own part: called when it and all earlier parts are applied
	Last           bool   // the part ends its entry: it is slow to apply, or it deletes a queue, and a deletion is unordered with the enqueues of the same entry
}

// New returns a Proposer, which proposes nothing until Run is called.
func New(o Options) *Proposer {
	return &Proposer{o: o, batches: map[queue.Origin]struct{}{}, pace: pace{inMemory: o.Local, scarcity: o.Scarcity}, kick: make(chan struct{}, 1), done: make(chan struct{})}
}

// Stop ends Run. No callback is called afterwards.
func (p *Proposer) Stop() {
	p.stopped = true
	close(p.done)
}

// Backlog returns the number of parts that wait for an entry, how many are not idle, and their size.
func (p *Proposer) Backlog() (parts, urgent, bytes int) {
	return len(p.parts), p.queued.urgent(), p.queued.bytes
}

// CommitTime returns about the longest time that a recent entry has taken to commit.
func (p *Proposer) CommitTime() time.Duration { return p.commitTime }

// Propose queues operations of the leader.
func (p *Proposer) Propose(ops []byte) { p.Add(Part{Ops: ops, Own: true}) }

// AfterApplied calls f once all parts that are queued or in flight are applied.
func (p *Proposer) AfterApplied(f func()) { p.Add(Part{Own: true, Applied: f}) }

// Add queues a part.
func (p *Proposer) Add(x Part) {
	p.parts = append(p.parts, x)
	p.queued.add(&x, 1)
	if !x.Own {
		p.batches[x.Origin] = struct{}{}
	}
	if x.Messages > 0 && !p.o.Local {
		p.forecast.recordPublishes(x.Messages, time.Now())
	}

	switch {
	case !x.Idle || len(p.parts) >= idlePartsMax:
		p.wake()
	case x.Passenger:
	case x.DeferrableAcks > 0 && p.queued.deferrableAcks <= DeferredAcksMax:
		p.limitIdleWait(p.forecast.waitOf(x.DeferrableAcks, time.Now()))
	default:
		p.limitIdleWait(settleWait)
	}
}

// Flush ends the wait of all idle parts.
func (p *Proposer) Flush() {
	if len(p.parts) > 0 {
		p.idleUntil = time.Now()
		p.wake()
	}
}

// ExpediteOwn makes the leader's idle parts urgent.
func (p *Proposer) ExpediteOwn() {
	for i := range p.parts {
		if x := &p.parts[i]; x.Own && x.Idle {
			x.Idle = false
			p.queued.own++
			p.wake()
		}
	}
}

// Has reports whether a node's batch is queued and has not been put into an entry yet.
func (p *Proposer) Has(o queue.Origin) bool {
	_, queued := p.batches[o]
	return queued
}

// limitIdleWait makes the queued parts due after d at the latest.
func (p *Proposer) limitIdleWait(d time.Duration) {
	due := time.Now().Add(d)
	if !p.idleUntil.IsZero() && !due.Before(p.idleUntil) {
		return
	}
	p.idleUntil = due
	if p.queued.urgent() == 0 { // otherwise the timer may be running for them
		p.wakeAfter(d)
	}
}

func (p *Proposer) wake() {
	select {
	case p.kick <- struct{}{}:
	default:
	}
}

func (p *Proposer) wakeAfter(d time.Duration) {
	if p.timer == nil {
		p.timer = time.AfterFunc(d, p.wake)
		return
	}
	p.timer.Reset(d)
}

// Run proposes entries until Stop. Its caller does not hold the lock.
func (p *Proposer) Run() {
	for {
		select {
		case <-p.kick:
		case <-p.done:
			return
		}
		for {
			entry, own := p.nextEntry()
			if entry == nil {
				break
			}
			began := time.Now()
			p.o.Log.Propose(entry, func(_ any, err error) { p.finishEntry(own, began, err) })
		}
	}
}

// nextEntry builds an entry from the queued parts, or returns nil if they must wait. own lists the leader's
// parts in the entry.
func (p *Proposer) nextEntry() (entry []byte, own []Part) {
	p.o.Mu.Lock()
	defer p.o.Mu.Unlock()
	if p.stopped || p.failed || p.inFlight >= tuning.Lower(p.o.Limits.EntriesInFlight, p.path.Depth(entriesInFlightDefault)) || len(p.parts) == 0 {
		return nil, nil
	}
	idlePartsWait := p.idleUntil.IsZero() || time.Now().Before(p.idleUntil)
	if p.queued.urgent() == 0 && len(p.parts) < idlePartsMax && idlePartsWait {
		return nil, nil
	}
	if left := p.pace.delay(p.queued, p.inFlight); left > 0 && p.queued.urgent() > 0 {
		p.wakeAfter(left)
		return nil, nil
	}
	n, size, maxBytes := 0, 0, tuning.Lower(p.o.Limits.EntryBytes, entryBytes)
	for n < len(p.parts) && (n == 0 || size+len(p.parts[n].Ops) <= maxBytes) {
		size += len(p.parts[n].Ops) + len(p.parts[n].After) + 40 + refusalBytes*len(p.parts[n].Refusals)
		n++
		if p.parts[n-1].Last {
			break
		}
	}
	var prefix []byte
	if p.o.Prefix != nil {
		prefix = p.o.Prefix(nil)
	}
	// The term makes decisions of this leader void in any other term: an entry
	// can wait inside Raft while leadership is lost and won again.
	entry = queue.AppendEntry(p.allocate(size+len(prefix)+32), p.o.Term, p.o.NowMs())
	entry = append(entry, prefix...)
	if p.o.Stamp != 0 && len(p.batches) > 0 {
		entry = queue.AppendStamp(entry, p.o.Stamp)
	}
	before := p.queued
	for i := range p.parts[:n] {
		x := &p.parts[i]
		p.queued.add(x, -1)
		if !x.Own {
			delete(p.batches, x.Origin)
		}
		if x.Own {
			entry = append(entry, x.Ops...)
			own = append(own, *x)
		} else {
			entry = queue.AppendBatch(entry, x.Origin, x.Ops, x.Refusals...)
		}
		entry = append(entry, x.After...)
		p.o.Buffers.Put(x.Frame) // if the proposal fails, the node resends the batch
	}
	p.pace.begin(before.batches-p.queued.batches, p.queued)
	p.dropParts(n)
	p.idleUntil = time.Time{}
	if p.timer != nil {
		p.timer.Stop()
	}
	if len(p.parts) > p.queued.urgent() {
		p.limitIdleWait(settleWait)
	}
	p.inFlight++
	return entry, own
}

// dropParts removes the first n parts. It moves the others only if they are few: each deletion of a
// queue takes an entry, and thousands can be queued.
func (p *Proposer) dropParts(n int) {
	if len(p.parts)-n > max(n, idlePartsMax) {
		clear(p.parts[:n])
		p.parts = p.parts[n:]
	} else {
		p.parts = slices.Delete(p.parts, 0, n)
	}
}

// allocate returns a buffer for an entry. Only a local log uses the pool, because Raft does not report when
// it has finished with an entry.
func (p *Proposer) allocate(bytes int) []byte {
	if p.pace.inMemory {
		return p.o.Buffers.Get(bytes)
	}
	return mq.Uncleared(bytes)
}

func (p *Proposer) finishEntry(own []Part, began time.Time, err error) {
	p.o.Mu.Lock()
	defer p.o.Mu.Unlock()
	if p.stopped {
		return
	}
	p.inFlight--
	p.pace.end(began, p.queued)
	if err != nil {
		if !p.failed {
			p.o.Logger.Warn("Raft proposal failed; the nodes will resend their batches", "term", p.o.Term, "err", err)
		}
		p.failed = true
	}
	if p.failed {
		// Repeat the parts even if only an earlier entry failed, because they may depend on that entry and
		// must be applied after it.
		p.partsToRepeat = append(p.partsToRepeat, own...)
	} else {
		p.retryDelay = 0
		commitTime := time.Since(began)
		p.path.Observe(commitTime)
		p.commitTime = max(commitTime, p.commitTime-p.commitTime/commitTimeMemory)
		for _, x := range own {
			if x.Applied != nil {
				x.Applied()
			}
		}
	}
	switch {
	case p.failed && p.inFlight == 0:
		p.retryDelay = min(max(2*p.retryDelay, proposeRetry), proposeRetryMax)
		time.AfterFunc(p.retryDelay, p.retry)
	case len(p.parts) > 0:
		p.wake()
	}
}

// retry continues after a failure whose outcome is unknown. The nodes resend their batches, whose numbers
// reveal duplicates. The leader's own parts are repeated, and may be applied twice.
func (p *Proposer) retry() {
	p.o.Mu.Lock()
	defer p.o.Mu.Unlock()
	if p.stopped {
		return
	}
	// Drop the queued batches, because the nodes resend them too. Otherwise each retry would double the
	// copies.
	own := slices.DeleteFunc(p.parts, func(x Part) bool { return !x.Own })
	p.parts = append(p.partsToRepeat, own...)
	p.queued, p.idleUntil = summary{}, time.Time{}
	clear(p.batches)
	for i := range p.parts {
		p.parts[i].Idle = false
		p.queued.add(&p.parts[i], 1)
	}
	p.partsToRepeat, p.failed = nil, false
	p.o.Resend()
	p.wake()
}

// pace delays small batches so that they share an entry. Each entry costs every replica a write, a sync
// and some messages, whatever its size. A batch waits only if another is expected, so a client that
// publishes one message at a time is not delayed, and only as far as CPU time is scarce.
type pace struct {
	inMemory        bool // the log is in this node's memory, so an entry has no cost worth sharing
	scarcity        func() float64
	lastEntryAt     time.Time
	lastEntryFull   bool          // the last entry was full, so the remaining parts are not delayed
	lastCommitTime  time.Duration // duration of the last commit
	batches         int           // urgent batches in the last entry
	expectedBatches int           // the batches of the last entry, plus those that arrived during its commit
}

// delay returns how long the queued parts should wait for more parts.
func (p *pace) delay(queued summary, inFlight int) time.Duration {
	if p.inMemory || p.lastEntryFull || p.lastCommitTime >= quickCommit {
		return 0
	}
	noBatchInFlight := inFlight == 0 || p.batches == 0 // a batch does not wait for settlements
	if queued.bytes >= paceBytes || noBatchInFlight && (queued.own > 0 || queued.batches >= p.expectedBatches) {
		return 0
	}
	interval := entryPace
	if p.scarcity != nil {
		interval = time.Duration(p.scarcity() * float64(entryPace))
	}
	return interval - time.Since(p.lastEntryAt)
}

// begin records that an entry with the given number of urgent batches was built. rest describes the parts
// that did not fit.
func (p *pace) begin(batches int, rest summary) {
	p.lastEntryAt, p.batches, p.lastEntryFull = time.Now(), batches, rest.urgent() > 0
}

// end records the commit of an entry.
func (p *pace) end(began time.Time, queued summary) {
	p.lastCommitTime, p.expectedBatches = time.Since(began), p.batches+queued.batches
}

// summary holds the totals of a list of parts.
type summary struct {
	batches        int // urgent batches of nodes
	own            int // urgent parts of the leader, on which a delivery may depend
	bytes          int
	deferrableAcks int
}

func (g summary) urgent() int { return g.batches + g.own }

func (g *summary) add(x *Part, sign int) {
	g.bytes += sign * len(x.Ops)
	g.deferrableAcks += sign * x.DeferrableAcks
	switch {
	case x.Idle:
	case x.Own:
		g.own += sign
	default:
		g.batches += sign
	}
}
