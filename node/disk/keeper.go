package disk

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/shard"
	"warren/cluster/await"
	"warren/internal/loglimit"
)

const (
	// An attempt to free space counts as complete after attemptMax, because one group's step may hang.
	attemptMax = 10 * time.Second
	// A disk with room needs no attempt. Account.Freeing is then written off after freeingMax, by which time the groups
	// have freed their part on their own.
	freeingMax = time.Minute
	// A judgement visits each queue that has messages, and the next waits for about twenty times as long. Its measured
	// duration would include waits for locks and for a CPU, and so make the pause longest when messages arrive fastest.
	pausePerQueue = 10 * time.Microsecond
	// stepPause lets this node's replicas follow an erasure, and released files disappear.
	stepPause = 10 * time.Millisecond
	// erasureTimeout keeps an unavailable group from delaying the next erasures in the others for long.
	erasureTimeout = 2 * time.Second
	// erasureRetry follows an attempt that has found nothing to erase, or has failed.
	erasureRetry = 250 * time.Millisecond
	logInterval  = time.Minute
)

// Node is what a Keeper measures and acts on.
type Node interface {
	// Count fills in the messages, the log, the reservations and the watermark.
	Count(*Account)
	QueueSizes() []shard.QueueSize
	// Free takes one step, and reports whether another should follow.
	Free(context.Context, Effort) (more bool)
	// GiveWay has kept messages erased. The result is false if it has found none to erase.
	GiveWay(context.Context, Erasure) (found bool, _ error)
	// Announce is called with each plan, to block queues. It must not block.
	Announce(*Account, *Plan)
}

// Keeper keeps the account of a disk, and carries out its plans. One goroutine measures and decides, and another frees
// and erases, so that blocking a queue never waits for those.
type Keeper struct {
	meter *Meter
	node  Node
	slog  *slog.Logger

	measureDue, workDue chan struct{} // cap 1
	plan                atomic.Pointer[Plan]
	account             atomic.Pointer[Account] // that of the plan

	mu sync.Mutex // never held during a call to the Node
	// peak is the highest sum of the free space and the messages since the last complete attempt to free space.
	peak        int64
	peakSince   time.Time
	lastEffort  Effort
	freedAt     time.Time
	isKeptStuck bool
	attempts    int // the complete ones

	// Owned by work.
	eraseAt    time.Time
	erasureLog loglimit.Limiter
}

// NewKeeper returns a Keeper. The node must call its Run.
func NewKeeper(meter *Meter, node Node, log *slog.Logger) *Keeper {
	k := &Keeper{meter: meter, node: node, slog: log, measureDue: make(chan struct{}, 1), workDue: make(chan struct{}, 1)}
	k.plan.Store(&Plan{})
	k.account.Store(&Account{})
	return k
}

// Account measures the disk and the messages, but not each queue.
func (k *Keeper) Account() *Account {
	k.mu.Lock()
	attempts := k.attempts
	k.mu.Unlock()

	a := &Account{}
	k.node.Count(a)
	k.meter.NoteStored(a.messages() + a.Log)
	a.Space = k.meter.Measure()

	k.mu.Lock()
	defer k.mu.Unlock()
	accounted := a.Free - a.Unwritten + a.messages()
	switch {
	case a.IsUnknown:
		k.peak = 0
	case attempts != k.attempts: // removed messages may have been counted together with their freed space
	case time.Since(k.peakSince) > freeingMax:
		k.peak, k.peakSince = accounted, time.Now()
	default:
		k.peak = max(k.peak, accounted)
	}
	a.Freeing, a.IsKeptStuck = max(0, k.peak-accounted), k.isKeptStuck
	a.LastEffort, a.SinceFreed = k.lastEffort, time.Since(k.freedAt)
	return a
}

// MayPage reports whether transient queues, which have paged out so many bytes, may write more. It does not call the Node.
func (k *Keeper) MayPage(paged int64) bool {
	a := *k.account.Load()
	a.Space, a.Paged = k.meter.Measure(), paged
	return a.mayPage() && paged < k.meter.pagedMax()
}

// Wake makes Run measure before its next tick. It does not block.
func (k *Keeper) Wake() { await.Wake(k.measureDue) }

// Run keeps the account until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	var worker sync.WaitGroup
	defer worker.Wait()
	worker.Go(func() { k.work(ctx) })

	var judgeAt time.Time
	for ctx.Err() == nil {
		a, last := k.Account(), k.plan.Load()
		if a.isShort(last) && !a.IsLow() && !time.Now().Before(judgeAt) {
			a = k.accountWithQueues()
			judgeAt = time.Now().Add(time.Duration(len(a.Queues)) * pausePerQueue)
		}
		k.adopt(a, Decide(a, last))

		select {
		case <-time.After(a.MeasureInterval()):
		case <-k.measureDue:
		case <-ctx.Done():
		}
	}
}

// accountWithQueues measures in the order in which messages leave: their queue, the trash, the disk. It therefore misses none.
func (k *Keeper) accountWithQueues() *Account {
	sizes := append([]shard.QueueSize{}, k.node.QueueSizes()...)
	a := k.Account()
	a.Queues = sizes
	return a
}

func (k *Keeper) adopt(a *Account, p *Plan) {
	if p.GiveWay == nil {
		k.setKeptStuck(false)
	}

	k.account.Store(a)
	last := k.plan.Swap(p)
	k.node.Announce(a, p)
	if p.Free != NoEffort || p.GiveWay != nil {
		await.Wake(k.workDue)
	}

	switch blocks, blocked := len(p.Block.Largest) > 0, len(last.Block.Largest) > 0; {
	case blocks && !blocked:
		k.slog.Warn("the disk is short of space; publishes to the largest queues wait", "headroom_mib", a.Headroom()>>20)
	case blocked && !blocks:
		k.slog.Info("the disk has room again; no queue waits for it")
	}
}

// work carries out the actions that take time. It decides anew before each step, because the last one has changed the account.
func (k *Keeper) work(ctx context.Context) {
	for {
		select {
		case <-k.workDue:
		case <-ctx.Done():
			return
		}

		// An attempt keeps its effort to the end, or the first messages after an alarm would raise it again.
		effort, end := NoEffort, time.Now().Add(attemptMax)
		for more := true; more && ctx.Err() == nil; {
			p := Decide(k.Account(), k.plan.Load())
			hasErased := p.GiveWay != nil && k.giveWay(ctx, *p.GiveWay)
			if hasErased {
				end = time.Now().Add(attemptMax)
			}

			effort = max(effort, p.Free)
			more = p.Free != NoEffort && k.free(ctx, effort, end) || hasErased
			if p.Free != NoEffort || hasErased {
				k.Wake()
			}
			await.For(ctx, stepPause)
		}
	}
}

// free takes a step. After the last one, it writes off the space that could not be freed.
func (k *Keeper) free(ctx context.Context, effort Effort, end time.Time) (more bool) {
	k.mu.Lock()
	k.peakSince = time.Now() // an attempt replaces the timer
	k.mu.Unlock()

	before := k.Account()
	if k.node.Free(ctx, effort) && time.Now().Before(end) {
		return true
	}
	after := k.Account()

	k.mu.Lock()
	defer k.mu.Unlock()
	k.peak = after.Free - after.Unwritten + max(before.messages(), after.messages()) // those removed meanwhile need another attempt
	k.lastEffort, k.freedAt = effort, time.Now()
	if after.IsUnknown {
		k.peak = 0
	}
	k.attempts++
	return false
}

func (k *Keeper) giveWay(ctx context.Context, e Erasure) (hasErased bool) {
	if time.Now().Before(k.eraseAt) {
		return false
	}

	erasureCtx, cancel := context.WithTimeout(ctx, erasureTimeout)
	defer cancel()
	found, err := k.node.GiveWay(erasureCtx, e)
	hasErased = found && err == nil
	k.setKeptStuck(!hasErased)

	if hasErased {
		await.For(ctx, stepPause)
	} else {
		k.eraseAt = time.Now().Add(erasureRetry)
	}
	if (found || err != nil) && ctx.Err() == nil {
		k.logErasure(err)
	}
	return hasErased
}

func (k *Keeper) setKeptStuck(isStuck bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.isKeptStuck = isStuck
}

func (k *Keeper) logErasure(err error) {
	if !k.erasureLog.Due("", logInterval) {
		return
	}

	if err != nil {
		k.slog.Warn("the disk is getting short of space, but kept messages could not be erased; retrying", "err", err)
	} else {
		k.slog.Info("the disk is getting short of space, so the oldest kept messages are erased; see warren ctl timeline")
	}
}
