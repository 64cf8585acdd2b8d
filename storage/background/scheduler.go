package background

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"warren/internal/descriptors"
	"warren/internal/tuning"
	"warren/storage/vfs"
)

// Kind says what a file is for.
type Kind string

// The kinds of files.
const (
	Bodies    Kind = "bodies"    // segments of durable queues, written by page-outs, snapshots and compactions
	Transient Kind = "transient" // segments of transient queues
	Streams   Kind = "streams"
	Snapshots Kind = "snapshots" // the state, without the segments that a snapshot links
	// Transfers are the files that a lagging replica receives. They are flushed as they arrive, without pauses: their
	// sender limits the rate, and the group has too few copies until they are complete.
	Transfers Kind = "transfers"
)

// followsPublishers reports whether files of the kind are written without waiting for their flushes.
func (k Kind) followsPublishers() bool { return k != Snapshots && k != Transfers }

// Scheduler paces a node's background I/O. It is safe for concurrent use.
type Scheduler struct {
	fs        vfs.FS
	stepBytes int64

	logLatency          logLatency
	flushPace, freePace pace
	unflushed           unflushedFiles
	removed             removedFiles

	relaxed, stopped          atomic.Bool
	waitedNanos, writtenBytes atomic.Int64
	refusals                  atomic.Uint64
}

// New returns a Scheduler for the disk of a file system.
func New(fs vfs.FS) *Scheduler {
	s := &Scheduler{fs: fs, stepBytes: vfs.StepBytes}
	s.unflushed.init()
	s.removed.init(descriptors.Current().RemovedFiles())
	return s
}

// Tune lowers the size of steps along with that of chunks. It must be called before the Scheduler is used.
func (s *Scheduler) Tune(l tuning.Limits) {
	const stepBytesMin = 512
	s.stepBytes = max(tuning.Lower(l.ChunkBytes, s.stepBytes), stepBytesMin)
}

// Run flushes old data and frees the space of removed files, until ctx ends. It frees all of that space before it returns,
// and nothing is paced from then on.
func (s *Scheduler) Run(ctx context.Context) {
	defer s.removed.freeAll()
	context.AfterFunc(ctx, func() { s.stopped.Store(true) })

	var work sync.WaitGroup
	work.Go(func() { s.flushOldData(ctx) })
	s.freeRemovedFiles(ctx)
	work.Wait()
}

// SetUrgent says whether memory or disk space is near its limit. Nothing is paced while that is so, or before the first
// call. It does not block.
func (s *Scheduler) SetUrgent(urgent bool) { s.relaxed.Store(!urgent) }

func (s *Scheduler) isPacing() bool { return s.relaxed.Load() && !s.stopped.Load() }

// NoteLogWrite records the duration of a write to the log, including its sync. It does not block.
func (s *Scheduler) NoteLogWrite(took time.Duration) { s.logLatency.record(took) }

// NoteRefusal records that a full disk has refused a write. It does not block.
func (s *Scheduler) NoteRefusal() { s.refusals.Add(1) }

// noteResult returns the result of a write.
func (s *Scheduler) noteResult(err error) error {
	if err != nil && vfs.IsFull(err) {
		s.NoteRefusal()
	}
	return err
}

// Writes returns the bytes written to the files of Files, and how many writes a full disk has refused.
func (s *Scheduler) Writes() (bytes int64, refusals uint64) {
	return s.writtenBytes.Load(), s.refusals.Load()
}

// awaitStep sleeps until a step, or a part of one, may begin. rateMin is in steps per second.
func (s *Scheduler) awaitStep(p *pace, steps, rateMin float64) {
	if !s.isPacing() {
		return
	}

	wait := p.reserve(steps, rateMin, s.logLatency.slowCount.Load())
	if wait > 0 {
		s.waitedNanos.Add(int64(wait))
		time.Sleep(wait) // at most one slowest step for each waiting caller
	}
}

// UnfreedBytes returns the space that removed files still take.
func (s *Scheduler) UnfreedBytes() int64 { return s.removed.unfreedBytes.Load() }

// Stats holds the counters of a Scheduler.
type Stats struct {
	Kinds        map[Kind]KindStats
	FreedBytes   int64         // of the removed files that were freed in steps
	UnfreedBytes int64         // see Scheduler.UnfreedBytes
	Waited       time.Duration // the sum of all pauses between steps

	// LogWrites is a cumulative histogram of the durations that NoteLogWrite has recorded, by upper bound.
	LogWrites     map[time.Duration]uint64
	LogWriteCount uint64
	LogWriteTime  time.Duration
}

// KindStats counts the data of one kind of file.
type KindStats struct {
	WrittenBytes   int64 // to the page cache; data that is removed soon never reaches the disk
	UnflushedBytes int64 // the part that may only be there
}

// Stats returns the Scheduler's counters.
func (s *Scheduler) Stats() Stats {
	stats := Stats{
		Kinds:        s.unflushed.statsByKind(),
		FreedBytes:   s.removed.freedBytes.Load(),
		UnfreedBytes: s.UnfreedBytes(),
		Waited:       time.Duration(s.waitedNanos.Load()),
	}
	stats.LogWrites, stats.LogWriteCount, stats.LogWriteTime = s.logLatency.histogram()
	return stats
}

// signal sends on ch without blocking.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
