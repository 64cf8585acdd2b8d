package alarm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"warren/cluster/raftgroup"
	"warren/storage/raftlog"
	"warren/storage/vfs"
)

// The ballast file reserves the disk space that a node needs to recover from a full disk. Publishers are
// already blocked when the disk is full, and each log file reserves its own space for truncation. The ballast
// covers three remaining needs:
//
//   - Consumers keep draining the queues, so that segments can be deleted, and their settlements must be
//     logged. ballastLog is the size of one log file, which holds millions of settlements.
//   - Truncating the log requires a snapshot, which writes the message bodies that are only in memory. Their
//     size is limited both by the bytes logged since the last snapshot and by the memory for bodies. Groups
//     take snapshots one at a time, and a retry does not rewrite the bodies of a failed snapshot.
//   - Some data is rewritten when it changes: pages of the metadata log, Raft terms and votes, and the state
//     in a snapshot. ballastOverhead covers this data.
const (
	ballastFile     = "ballast"
	ballastLog      = raftlog.WALFileBytes
	ballastOverhead = 32 << 20
	// ballastMaxFraction is the largest fraction of the disk that the ballast may use.
	ballastMaxFraction = 0.02
	// ballastMin is the smallest useful ballast. The log allocates more than that at a time.
	ballastMin = 1 << 20
	// ballastReleaseFraction is the free fraction of the disk below which the ballast is deleted.
	ballastReleaseFraction = 0.02
	// ballastRetryDelay is the delay after a failure to create or resize the file.
	ballastRetryDelay = time.Minute
)

type ballast struct {
	path    string
	maxSize uint64 // the largest useful size
	size    uint64 // 0 if the file does not exist
}

// newBallast returns the ballast of a data directory, reusing an existing file. bodyMemory is the memory for
// message bodies. limit is the maximum size of the file, or 0 for no limit.
func newBallast(dir string, bodyMemory int64, limit uint64) ballast {
	b := ballast{
		path:    filepath.Join(dir, ballastFile),
		maxSize: ballastLog + ballastOverhead + uint64(min(bodyMemory+bodyMemory/2, raftgroup.SnapshotBytes)), // paging can exceed bodyMemory by half
	}
	if limit > 0 {
		b.maxSize = min(b.maxSize, limit)
	}
	if info, err := os.Stat(b.path); err == nil {
		b.size = uint64(info.Size())
	}
	return b
}

// targetSize returns the desired size of the file on a disk of diskSize bytes, or 0 for no file.
func (b *ballast) targetSize(diskSize uint64) uint64 {
	n := min(b.maxSize, uint64(ballastMaxFraction*float64(diskSize)))
	if n < ballastMin {
		return 0
	}
	return n
}

// shouldRelease reports whether the file must be deleted to free disk space.
func (b *ballast) shouldRelease(free, diskSize uint64) bool {
	return b.size > 0 && float64(free) < ballastReleaseFraction*float64(diskSize)
}

// shouldGrow reports whether the file should be created or enlarged. The remaining free space must exceed
// limit by a margin, so that the file neither raises an alarm nor is released immediately.
func (b *ballast) shouldGrow(free, diskSize, limit uint64) bool {
	want := b.targetSize(diskSize)
	return b.size < want && float64(free) >= max(float64(limit), ballastReleaseFraction*float64(diskSize))/clearFraction+float64(want-b.size)
}

func (b *ballast) remove() error {
	if err := os.Remove(b.path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("release the reserved disk space: %w", err)
	}
	b.size = 0
	return nil
}

// shrink truncates a file that an earlier incarnation made larger than its target size.
func (b *ballast) shrink(diskSize uint64) error {
	want := b.targetSize(diskSize)
	if b.size <= want {
		return nil
	}
	if want == 0 {
		return b.remove()
	}
	if err := os.Truncate(b.path, int64(want)); err != nil {
		return fmt.Errorf("release part of the reserved disk space: %w", err)
	}
	b.size = want
	return nil
}

func (b *ballast) allocate(bytes uint64) error {
	f, err := os.OpenFile(b.path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("reserve disk space: %w", err)
	}
	if err := errors.Join(vfs.Reserve(f, int64(bytes)), f.Close()); err != nil {
		b.size = 0
		return errors.Join(fmt.Errorf("reserve disk space: %w", err), os.Remove(b.path))
	}
	b.size = bytes
	return nil
}

// ReleaseBallast deletes the ballast if the disk is nearly full.
func (m *Monitor) ReleaseBallast() {
	m.mu.Lock()
	defer m.mu.Unlock()
	free, size, ok := m.DiskSpace(m.dir)
	if !ok || !m.ballast.shouldRelease(free, size) {
		return
	}
	bytes := m.ballast.size
	if err := m.ballast.remove(); err != nil {
		m.slog.Error("disk is full", "err", err)
		return
	}
	m.slog.Warn("disk is nearly full; released the reserved disk space", "free_mib", free>>20, "reserved_mib", bytes>>20)
}

// refillBallast brings the ballast to its target size, if the disk has enough free bytes.
func (m *Monitor) refillBallast() {
	m.mu.Lock()
	defer m.mu.Unlock()
	d := m.measureDiskLocked()
	free, size := d.free, d.size
	if !d.measured || time.Since(m.ballastFailedAt) < ballastRetryDelay {
		return
	}
	if err := m.ballast.shrink(size); err != nil {
		m.ballastFailedAt = time.Now()
		m.slog.Warn("failed to shrink the reserved disk space", "err", err, "retry", ballastRetryDelay)
		return
	}
	if d.isLow() || !m.ballast.shouldGrow(free, size, d.limit) {
		return
	}
	if err := m.ballast.allocate(m.ballast.targetSize(size)); err != nil {
		m.ballastFailedAt = time.Now()
		m.slog.Warn("failed to reserve disk space", "err", err, "retry", ballastRetryDelay)
		return
	}
	m.slog.Info("reserved disk space for emergencies", "free_mib", free>>20, "reserved_mib", m.ballast.size>>20)
}
