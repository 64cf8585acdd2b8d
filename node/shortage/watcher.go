// Package shortage decides which queues must wait when a node's disk is about to raise its alarm.
//
// The alarm blocks all publishers. Shortly before it, the Watcher names the queues that fill the disk, so that the rest
// of the space serves the others. Package broker/outbox/blocking enforces that on all nodes. See ADR 102.
//
// Earlier still, the RoomMaker has kept messages erased.
package shortage

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"warren/broker/outbox/blocking"
	"warren/broker/shard"
	"warren/cluster/await"
	"warren/mq"
)

// threshold is a headroom: a part of the space that messages can take in all, up to a maximum.
type threshold struct{ perMille, bytesMax int64 }

func (t threshold) bytes(spaceBytes int64) int64 { return min(t.bytesMax, spaceBytes/1000*t.perMille) }

// All thresholds are below a tenth, so that one queue can always take nine tenths of the space.
var (
	shortageBegins = threshold{perMille: 70, bytesMax: 1024 << 20}
	shortageEnds   = threshold{perMille: 85, bytesMax: 1280 << 20}
	// nearlyShort lets the first of several similar disks block a queue, before that disk raises its alarm.
	nearlyShort = threshold{perMille: 95, bytesMax: 4096 << 20}
)

const (
	// A transient queue needs no disk, so a small one must not limit it. Transient queues are not blocked until they hold
	// transientPercent of the memory high watermark, which is about what they could hold in memory alone.
	transientPercent = 90
	// unknownHeadroom is more than any disk has.
	unknownHeadroom = math.MaxInt64 / 2
	// interruptionMax is the longest time without a shortage after which the next one counts as its continuation.
	interruptionMax = time.Minute
	// A judgement visits each queue that has messages, and pauses for about twenty times as long. Its measured duration
	// would include waits for locks and for a CPU, and so make the pause longest when messages arrive fastest.
	pausePerQueue = 10 * time.Microsecond
)

// Sources are the dependencies of a Watcher.
type Sources struct {
	// ReplicatedBytes returns the size of the messages in this node's replicas of durable queues and streams.
	ReplicatedBytes func() int64
	// PagedBytes returns the size of the files of transient queues.
	PagedBytes func() int64
	// SurplusLogBytes returns the part of the Raft log that will soon be freed.
	SurplusLogBytes func() int64
	// UsualLogBytes returns the size of the other part, which comes and goes with all traffic.
	UsualLogBytes func() int64
	// YieldingBytes and DueBytes are the methods of the RoomMaker.
	YieldingBytes, DueBytes func() int64
	// Sizes returns the sizes of all this node's queues.
	Sizes func() []shard.QueueSize
	// HasLimit reports whether a queue has a length limit, or a stream a retention.
	HasLimit func(mq.QueueID) bool
	// Watermark returns the memory high watermark in bytes.
	Watermark func() int64
	// RequestReclaim makes the node free its unused space soon. It does not block.
	RequestReclaim func()
	// Report is blocking.Table.SetDiskReport.
	Report func(blocking.DiskReport)
}

// Watcher follows the headroom of the disk, which is its free space above the limit of the alarm.
type Watcher struct {
	sources Sources
	slog    *slog.Logger
	wake    chan struct{} // cap 1

	headroom          atomic.Int64
	isNearlyShort     atomic.Bool
	isShort           atomic.Bool
	reclaimedHeadroom atomic.Int64 // after the last urgent reclaim of this shortage, or unknownHeadroom
	isUrgent          atomic.Bool  // see TakeUrgency
	unfreed           unfreedSpace // while the disk is nearly short

	// Owned by Run.
	judge       judge
	largest     []blocking.LargeQueue
	awaitsSpace bool // at the last judgement; see isAboutToFree
	lastShortAt time.Time
}

// New returns a Watcher that assumes a disk with room.
func New(sources Sources, log *slog.Logger) *Watcher {
	w := &Watcher{sources: sources, slog: log, wake: make(chan struct{}, 1), judge: judge{hasLimit: sources.HasLimit}}
	w.headroom.Store(unknownHeadroom)
	w.reclaimedHeadroom.Store(unknownHeadroom)
	return w
}

// SetHeadroom is called after each measurement of the disk. It does not block.
func (w *Watcher) SetHeadroom(bytes int64) {
	w.headroom.Store(bytes)
	if bytes < nearlyShort.bytesMax || w.isNearlyShort.Load() {
		await.Wake(w.wake)
	}
}

// IsShort reports whether the disk is short of space.
func (w *Watcher) IsShort() bool { return w.isShort.Load() }

// TakeUrgency reports whether all unused space must be freed now, whatever that costs. That is so when a shortage
// begins or worsens, or a backlog shrinks, so that no queue waits for space that the node could free. It stays so while half
// of the reserve is used up, or the log of the other queues could take the rest.
func (w *Watcher) TakeUrgency() bool {
	if !w.isUrgent.Swap(false) {
		return false
	}
	w.unfreed.beginReclaim(w.sources.ReplicatedBytes())
	return true
}

// NoteReclaimed is called with the headroom after the unused space has been freed.
func (w *Watcher) NoteReclaimed(headroom int64) {
	w.reclaimedHeadroom.Store(headroom)
	w.unfreed.endReclaim()
}

// mayHaveUnusedSpace reports whether the headroom has fallen considerably since the node last freed what it could. Until
// it has done so again, nothing shows that its disk is smaller than those of the other replicas.
func (w *Watcher) mayHaveUnusedSpace(headroom, reserve int64) bool {
	return headroom > 0 && headroom < w.reclaimedHeadroom.Load()-reserve/4
}

// MayPageTransient reports whether transient queues may take more of the disk. They may if it has room for as much as
// makes them subject to blocking. A smaller disk would be filled by queues that nothing stops, at the cost of the durable
// ones, so they get only a hundredth of it.
func (w *Watcher) MayPageTransient() bool {
	paged, headroom := w.sources.PagedBytes(), w.headroom.Load()

	// A queue is blocked before it has taken all of the headroom, and much earlier during a shortage.
	usable := headroom / 10 * 9
	if w.IsShort() {
		usable = headroom / 3
	}
	if paged+usable >= w.transientBytesMin() {
		return true
	}
	return !w.IsShort() && paged < headroom/100
}

func (w *Watcher) transientBytesMin() int64 { return w.sources.Watermark() / 100 * transientPercent }

// Run judges each measurement, until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	for {
		select {
		case <-w.wake:
		case <-ctx.Done():
			return
		}

		w.check(w.headroom.Load())
		if w.IsShort() {
			await.For(ctx, time.Duration(len(w.judge.queues))*pausePerQueue)
		}
	}
}

func (w *Watcher) check(headroom int64) {
	if !w.isNearlyShort.Load() {
		w.unfreed.reset()
	}

	// Without the unfreed space, the thresholds would fall with each consumed message, and end a shortage that has gained no room.
	surplus, replicated := w.sources.SurplusLogBytes(), w.sources.ReplicatedBytes()
	unfreed, unfreedOfOneQueue := w.unfreed.measure(replicated)
	space := headroom + surplus + replicated + unfreed + w.sources.PagedBytes()
	reserve := shortageBegins.bytes(space)
	isNearlyShort := headroom == 0 || headroom < nearlyShort.bytes(space)
	wasNearlyShort := w.isNearlyShort.Swap(isNearlyShort)

	switch {
	case headroom == 0:
		// The alarm blocks everyone. Operators also raise it on purpose, so it says nothing about any queue.
		w.awaitsSpace = false
	case headroom < reserve, w.IsShort() && headroom < shortageEnds.bytes(space):
		w.judge.unfreedBytes = unfreedOfOneQueue
		w.judge.sparesLargest = w.isExplainedByKept(shortageEnds.bytes(space) - headroom)
		w.continueShortage(headroom, reserve, unfreed)
	default:
		w.endShortage()
	}

	// The largest queue may be purged before the first judgement has seen it.
	if isNearlyShort && w.unfreed.unrecordedBytes() > reserve/8 {
		w.unfreed.recordQueues(w.sources.Sizes())
	}

	// The log can end a shortage for a moment. If each new one began afresh, a growing queue would get a further part
	// each time.
	if w.IsShort() {
		w.lastShortAt = time.Now()
	} else if !isNearlyShort || time.Since(w.lastShortAt) > interruptionMax {
		w.judge.queues = nil
	}

	if isNearlyShort || wasNearlyShort {
		hasLongLog := surplus > 0 && headroom+surplus >= reserve
		isFreeing := w.IsShort() && (hasLongLog || w.awaitsSpace || w.mayHaveUnusedSpace(headroom, reserve))
		w.sources.Report(blocking.DiskReport{NearlyShort: isNearlyShort, Largest: w.largest, IsFreeing: isFreeing})
	}
}

// isExplainedByKept reports whether the shortage ends once the kept messages have given way.
func (w *Watcher) isExplainedByKept(missingBytes int64) bool {
	return w.sources.YieldingBytes() >= missingBytes
}

// continueShortage handles a headroom below, or a little above, the reserve at which a shortage begins.
func (w *Watcher) continueShortage(headroom, reserve, unfreed int64) {
	begins := !w.isShort.Swap(true)
	if begins {
		w.reclaimedHeadroom.Store(unknownHeadroom)
		w.slog.Warn("the disk is short of space; publishes to the largest queues wait", "headroom_mib", headroom>>20)
	}
	if w.mayHaveUnusedSpace(headroom, reserve) || headroom < reserve/2 || headroom < 2*w.sources.UsualLogBytes() {
		w.isUrgent.Store(true)
	}
	if unfreed > reserve/4 {
		w.isUrgent.Store(true)
		w.sources.RequestReclaim()
	}

	// The allowed gain falls faster than the headroom. A fast publisher is then stopped while there is still room for the
	// messages that are on their way, and for their copies in the log.
	gainMax := int64(float64(headroom) * min(1, float64(headroom)/float64(max(reserve, 1))))

	// The log lowers the headroom for moments. The few messages that a busy queue holds then must not count as growth.
	largest := w.selectLargest(max(gainMax, reserve/8))

	// The publishes that have waited for a queue arrive at once, and must not precede the space of its removed messages.
	w.awaitsSpace = w.isAboutToFree(reserve / 4)
	if w.awaitsSpace {
		largest = mergeQueues(largest, w.largest)
	}
	w.largest = largest
}

// isAboutToFree reports whether removed messages take more than bytesMin, which the node has not yet tried to free.
//
// It measures anew, in the order in which messages leave: their queue, the trash, the replica. It therefore misses none
// that the caller has found missing from their queue.
func (w *Watcher) isAboutToFree(bytesMin int64) bool {
	due := w.sources.DueBytes()
	unfreed, _ := w.unfreed.measure(w.sources.ReplicatedBytes())
	return max(due, unfreed) > bytesMin
}

// mergeQueues returns the queues of both lists by ascending ID. If both have a queue, it takes the newer entry.
func mergeQueues(newer, older []blocking.LargeQueue) []blocking.LargeQueue {
	all := slices.Concat(newer, older)
	slices.SortStableFunc(all, func(a, b blocking.LargeQueue) int { return cmp.Compare(a.ID, b.ID) })
	return slices.CompactFunc(all, func(a, b blocking.LargeQueue) bool { return a.ID == b.ID })
}

func (w *Watcher) selectLargest(gainMax int64) (largest []blocking.LargeQueue) {
	sizes := w.sources.Sizes()
	w.unfreed.recordQueues(sizes)

	bytes, queues := map[mq.QueueID]int64{}, map[mq.QueueID]shard.QueueSize{}
	transientBytes := int64(0)
	for _, size := range sizes {
		bytes[size.Queue] = max(bytes[size.Queue], size.Bytes) // the copy of a moving queue is no growth
		queues[size.Queue] = size
		if isTransient(size) {
			transientBytes += size.Bytes
		}
	}

	sparesTransient := transientBytes < w.transientBytesMin()
	for _, id := range w.judge.selectQueues(bytes, gainMax) {
		if size := queues[id]; !sparesTransient || !isTransient(size) {
			largest = append(largest, blocking.LargeQueue{ID: id, OnlyHandovers: size.OnlyHandovers})
		}
	}
	return largest
}

func isTransient(size shard.QueueSize) bool {
	_, isLocal := size.Group.Local()
	return isLocal
}

func (w *Watcher) endShortage() {
	if w.isShort.Swap(false) {
		w.slog.Info("the disk has room again; no queue waits for it")
	}
	w.largest = nil
}
