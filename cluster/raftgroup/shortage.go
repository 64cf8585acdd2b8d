package raftgroup

import (
	"context"
	"errors"
	"time"

	"warren/internal/loglimit"
	"warren/storage/segment"
)

// While the disk is short of space, a group frees it in steps. A step copies the live messages of some sparse
// segments, takes a snapshot that links the copies, and deletes the older snapshots, which link the originals.
// The order makes it crash-safe: a snapshot is listed only when it and its files are durable, and only then are
// its predecessors and the entries that it covers deleted.
const (
	// Segments are compacted below these utilizations. The first writes at most one byte for each that it frees.
	shortagePercent = 50
	alarmPercent    = 96
	// snapshotSlackBytes covers the directory and the description of a snapshot.
	snapshotSlackBytes = 64 << 10
	// stepWaitMax is how long Reclaim waits. A step can block until another group has freed space.
	stepWaitMax = 3 * time.Second
)

// Shortage describes a disk that is short of space.
type Shortage struct {
	// Alarm means that publishers are blocked, so that small gains are worth many writes.
	Alarm bool
	// GainMin is the least gain, in bytes, for which a snapshot is taken.
	GainMin int64
	// FreeBytes measures the free space.
	FreeBytes func() int64
	// CopyBytesMax, if set, is a further limit for what a step compacts. It keeps a step from raising the disk alarm.
	CopyBytesMax func() int64
}

// Reclaimed is the result of a step.
type Reclaimed struct {
	Progressed   bool  // it has compacted segments
	GarbageBytes int64 // what it has left, because freeing it needs more space or time
	NeededBytes  int64 // the least free space with which a step could free that
}

type reclaimRequest struct {
	shortage Shortage
	done     chan Reclaimed // cap 1
}

// shortageState is owned by runSnapshots.
type shortageState struct {
	lastApplied uint64 // at the last snapshot
	lastHeld    int64  // after the last snapshot
	failures    loglimit.Limiter
	peers       map[string]peerPosition // by node
}

// Reclaim takes one step towards freeing the group's unused disk space. It does nothing while an earlier step is
// unfinished.
func (g *Group) Reclaim(ctx context.Context, s Shortage) Reclaimed {
	if g.reclaiming.Swap(true) {
		return Reclaimed{}
	}
	r := reclaimRequest{s, make(chan Reclaimed, 1)}
	g.reclaimRequests <- r
	select {
	case result := <-r.done:
		return result
	case <-time.After(stepWaitMax):
	case <-g.stop:
	case <-ctx.Done():
	}
	return Reclaimed{}
}

// IsReclaiming reports whether a step is unfinished.
func (g *Group) IsReclaiming() bool { return g.reclaiming.Load() }

// serveReclaim runs in runSnapshots.
func (g *Group) serveReclaim(ctx context.Context, r reclaimRequest) {
	result, err := g.reclaimStep(ctx, r.shortage)
	g.reclaiming.Store(false)
	r.done <- result
	isExpected := err == nil || ctx.Err() != nil || errors.Is(err, ErrClosed)
	if !isExpected && g.shortage.failures.Due("", snapshotRetryMax) {
		g.log.Warn("failed to free disk space; retrying", "err", err)
	}
}

func (g *Group) reclaimStep(ctx context.Context, s Shortage) (Reclaimed, error) {
	m, isLinker := g.machine.(Linker)
	if !isLinker || g.Damaged() != nil { // a damaged replica may need its older snapshots
		return Reclaimed{}, nil
	}
	g.resumeCompaction()
	use, snapshotErr := g.replaceSnapshots(ctx, m, s)
	compacted, compactErr := g.compactSegments(ctx, s, use)
	if compacted.Files > 0 {
		use, snapshotErr = g.replaceSnapshots(ctx, m, s)
	}
	result := Reclaimed{
		Progressed:   compacted.Files > 0,
		GarbageBytes: compacted.GarbageBytes + use.heldBytes + max(0, use.logBytes-use.writeBytes),
		NeededBytes:  use.writeBytes + snapshotSlackBytes,
	}
	return result, errors.Join(snapshotErr, compactErr, g.dropTrailingLogs(ctx, s.GainMin))
}

// diskUse is what a snapshot would cost and free.
type diskUse struct {
	writeBytes  int64 // the state, and the bodies that are only in memory
	logBytes    int64 // the entries since the last snapshot
	heldBytes   int64 // the files of snapshots that have no live message
	pinnedBytes int64 // the files without a live message that a reader, such as a backup, still uses
}

func (g *Group) segments() *segment.Folder {
	m, ok := g.machine.(Segmenter)
	if ok {
		return m.Segments()
	}
	return nil
}

func (g *Group) measureDiskUse(m Linker) (use diskUse, err error) {
	use = diskUse{writeBytes: g.snapshots.lastBytes.Load(), logBytes: g.fsm.logGrowth.bytesSinceSnapshot()}
	folder := g.segments()
	if folder == nil {
		linkedBytes, err := g.stores.snapshots.LinkedBytes()
		use.heldBytes = max(0, linkedBytes-m.LinkedBytes())
		return use, err
	}
	segments := folder.DiskUsage()
	use.writeBytes += segments.UnsavedBytes
	use.pinnedBytes = segments.PinnedBytes
	use.heldBytes, err = g.stores.snapshots.LinkedBytesExcept(segments.LiveFiles)
	return use, err
}

// replaceSnapshots takes a snapshot and deletes the older ones, if that frees space and fits. It returns the use
// that remains.
func (g *Group) replaceSnapshots(ctx context.Context, m Linker, s Shortage) (diskUse, error) {
	use, err := g.measureDiskUse(m)
	if err == nil && use.heldBytes > s.GainMin { // this needs no space, and may be enough
		use, err = g.trimAndMeasure(m)
	}
	if err != nil {
		return use, err
	}
	applied := g.AppliedIndex()
	// A snapshot that is being sent to a peer keeps its files, and further snapshots do not change that.
	unchanged := applied == g.shortage.lastApplied && use.heldBytes == g.shortage.lastHeld
	// The disk alarm counts unsaved bodies as written, so writing them costs time, but no space.
	isWorthwhile := use.heldBytes+use.logBytes > max(s.GainMin, g.snapshots.lastBytes.Load())
	if unchanged || !isWorthwhile || use.writeBytes+snapshotSlackBytes > s.FreeBytes() {
		return use, nil
	}
	folder := g.segments()
	if folder != nil {
		folder.SealTails()
	}
	if err := g.Snapshot(ctx); err != nil {
		return use, err
	}
	heldBefore := use.heldBytes
	use, err = g.trimAndMeasure(m)
	g.shortage.lastApplied, g.shortage.lastHeld = applied, min(heldBefore, use.heldBytes)
	return use, err
}

func (g *Group) trimAndMeasure(m Linker) (diskUse, error) {
	if g.Damaged() == nil {
		g.trimSnapshots()
	}
	return g.measureDiskUse(m)
}

// compactSegments leaves a quarter of the free space, and the space for the next snapshot. Files that earlier
// steps could not release count as written by this one, so repeated steps do not fill the disk either.
func (g *Group) compactSegments(ctx context.Context, s Shortage, use diskUse) (segment.Compacted, error) {
	folder := g.segments()
	if folder == nil {
		return segment.Compacted{}, nil
	}
	limits := segment.Compaction{BelowPercent: shortagePercent, Bytes: s.FreeBytes()/4*3 - use.pinnedBytes}
	if s.Alarm {
		limits.BelowPercent = alarmPercent
	}
	isBeforeAlarm := !s.Alarm || s.CopyBytesMax != nil
	if isBeforeAlarm && max(use.pinnedBytes, use.heldBytes) > max(s.GainMin, g.snapshots.lastBytes.Load()) {
		limits.Bytes = 0 // a backup or a transfer keeps the originals, so further copies would only raise the alarm
	}
	limits.SavedBytes = limits.Bytes - use.heldBytes - use.writeBytes - snapshotSlackBytes

	if s.CopyBytesMax != nil {
		limits.Bytes = min(limits.Bytes, s.CopyBytesMax())
	}
	return folder.Compact(ctx, limits)
}
