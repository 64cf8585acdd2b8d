package disk

import (
	"errors"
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
	// The ballast takes at most 1/ballastDivisor of the disk, and is deleted when less than that is free.
	ballastDivisor = 50
	// It grows only if the rest exceeds that, and the limit of the alarm, by 1/ballastMarginDivisor.
	ballastMarginDivisor = 16
	// ballastMin is the smallest useful ballast. The log allocates more than that at a time.
	ballastMin = 1 << 20
	// ballastRetryDelay is the delay after a failure to create or resize the file.
	ballastRetryDelay = time.Minute
	// A node tests this often whether a quota still holds, if it is short of space and if it is not. A test that fails
	// can take the rest of the quota for a moment.
	probeIntervalShort, probeInterval = 10 * time.Second, 10 * time.Minute
)

type ballast struct {
	path     string
	maxSize  int64 // the largest useful size
	size     int64 // 0 if the file does not exist
	failedAt time.Time
}

// newBallast returns the ballast of a data directory, reusing an existing file. bodyMemory is the memory for
// message bodies. limit is the maximum size of the file, or 0 for no limit.
func newBallast(dir string, bodyMemory, limit int64) ballast {
	b := ballast{
		path:    filepath.Join(dir, ballastFile),
		maxSize: ballastLog + ballastOverhead + min(bodyMemory+bodyMemory/2, raftgroup.SnapshotBytes), // paging can exceed bodyMemory by half
	}
	if limit > 0 {
		b.maxSize = min(b.maxSize, limit)
	}
	if info, err := os.Stat(b.path); err == nil {
		b.size = info.Size()
	}
	return b
}

// targetSize returns the desired size of the file on a disk of diskSize bytes, or 0 for no file.
func (b *ballast) targetSize(diskSize int64) int64 {
	n := min(b.maxSize, diskSize/ballastDivisor)
	if n < ballastMin {
		return 0
	}
	return n
}

// resize leaves the file as it was after an error.
func (b *ballast) resize(bytes int64) error {
	if bytes <= b.size {
		return b.truncate(bytes)
	}

	if err := b.allocate(bytes); err != nil {
		return errors.Join(err, b.truncate(b.size))
	}
	b.size = bytes
	return nil
}

func (b *ballast) allocate(bytes int64) error {
	f, err := os.OpenFile(b.path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(vfs.Reserve(f, bytes), f.Close())
}

func (b *ballast) truncate(bytes int64) (err error) {
	if bytes == 0 {
		err = os.RemoveAll(b.path)
	} else {
		err = os.Truncate(b.path, bytes)
	}

	if err == nil {
		b.size = bytes
	}
	return err
}

// probe tests whether the disk has room for so many bytes more. If the process ends meanwhile, the next shrinks the file.
func (b *ballast) probe(bytes int64) error {
	return errors.Join(b.allocate(b.size+bytes), b.truncate(b.size))
}

// ReleaseBallast deletes the ballast if the disk is nearly full, or has refused a write.
func (m *Meter) ReleaseBallast() {
	m.mu.Lock()
	defer m.mu.Unlock()

	s := m.measureLocked()
	isFull := m.noteRefusalLocked(s) || s.Free < s.Size/ballastDivisor
	if !isFull || m.ballast.size == 0 {
		return
	}

	bytes := m.ballast.size
	if err := m.ballast.resize(0); err != nil {
		m.slog.Error("disk is full, and the reserved disk space could not be released", "err", err)
		return
	}
	m.slog.Warn("disk is nearly full; released the reserved disk space", "free_mib", s.Free>>20, "reserved_mib", bytes>>20)
}

// noteRefusalLocked reports whether the disk has refused a write since the last call, and is still full. If the file system
// shows room nevertheless, it has a quota. That room is then hidden from all further measurements.
func (m *Meter) noteRefusalLocked(s Space) (isFull bool) {
	if m.Writes == nil {
		return false
	}
	_, refusals := m.Writes()
	if refusals == m.refusals {
		return false
	}
	m.refusals = refusals

	if s.Free <= s.Limit {
		return true
	}
	if m.ballast.probe(min(s.Limit, ballastLog)) == nil {
		return false
	}

	m.hidden, m.quota = m.hidden+s.Free, max(m.stored+m.ballast.size, ballastLog)
	m.probedAt = time.Now()
	m.slog.Warn("the disk refuses writes although it shows free space; assuming a quota", "shown_mib", m.hidden>>20)
	return true
}

// checkQuotaLocked finds out when a quota has been raised.
func (m *Meter) checkQuotaLocked(s Space) {
	interval := probeInterval
	if s.Headroom() < s.Size/pagedDivisor {
		interval = probeIntervalShort
	}
	if m.hidden == 0 || time.Since(m.probedAt) < interval {
		return
	}

	m.probedAt = time.Now()
	if !vfs.IsFull(m.ballast.probe(s.Free + s.Size/limitDivisor)) {
		m.hidden = 0
	}
}

// RefillBallast brings the ballast to its size, if the disk has room.
func (m *Meter) RefillBallast() {
	m.mu.Lock()
	defer m.mu.Unlock()

	s := m.measureLocked()
	m.checkQuotaLocked(s)

	// The file must neither raise the alarm, nor be released at once.
	b := &m.ballast
	want, leftMin := b.targetSize(s.Size), max(s.Limit, s.Size/ballastDivisor)
	fits := want < b.size || !s.IsLow() && s.Available()-(want-b.size) >= leftMin+leftMin/ballastMarginDivisor
	if want == b.size || !fits || s.IsUnknown || time.Since(b.failedAt) < ballastRetryDelay {
		return
	}

	if err := b.resize(want); err != nil {
		b.failedAt = time.Now()
		m.slog.Warn("failed to reserve disk space", "err", err, "retry", ballastRetryDelay)
		return
	}
	m.slog.Info("reserved disk space for emergencies", "free_mib", s.Free>>20, "reserved_mib", b.size>>20)
}
