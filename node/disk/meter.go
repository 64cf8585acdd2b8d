package disk

import (
	"cmp"
	"log/slog"
	"sync"
	"time"

	"warren/internal/tick"
	"warren/node/memory"
	"warren/node/settings"
	"warren/storage/vfs"
)

const (
	// By default, the smaller of limitMax and 1/limitDivisor of the disk must stay free.
	limitMax, limitDivisor = 2 << 30, 20
	// The smaller of inodesFreeMax and one in inodesFreeDivisor inodes must stay free.
	inodesFreeMax, inodesFreeDivisor = 128, 10
	// fillRateMax is the rate of the fastest writes, in bytes per second.
	fillRateMax                            = 2 << 30
	measureIntervalMin, measureIntervalMax = 10 * time.Millisecond, time.Second
	// unlimited is more than any disk has, and small enough to be added up.
	unlimited = 1 << 56

	// Files on a tmpfs may take what the memory watermark leaves of inMemoryPercent of the memory, and at least
	// inMemoryPercentMin of it.
	inMemoryPercent, inMemoryPercentMin = 85, 10
)

// Space is one measurement of a file system. Sizes are in bytes.
type Space struct {
	// IsUnknown is set if the measurement has failed. The disk then has room, as does one without a size.
	IsUnknown bool
	// Size and Free are what the node can really use, which may be less than the file system says.
	Size, Free int64
	// Unwritten is the part of Free that accepted messages still need.
	Unwritten int64
	// Limit is that of the alarm.
	Limit int64
	// Both are 0 if the file system does not count inodes.
	FreeInodes, InodeLimit int64
}

// Available returns the free space that no message needs.
func (s Space) Available() int64 { return max(0, s.Free-s.Unwritten) }

// Headroom returns what can be written before the alarm. It is negative during one.
func (s Space) Headroom() int64 { return s.Free - s.Unwritten - s.Limit }

// IsLow reports whether the alarm is due.
func (s Space) IsLow() bool { return s.Headroom() < 0 || s.FreeInodes < s.InodeLimit }

// MeasureInterval returns the time within which the fastest writes could not use up the headroom.
func (s Space) MeasureInterval() time.Duration {
	if s.IsLow() || s.Headroom() >= fillRateMax {
		return measureIntervalMax
	}
	return tick.RoundDown(max(measureIntervalMin, time.Duration(s.Headroom())*time.Second/fillRateMax))
}

// Meter measures the file system of the data directory, and keeps the ballast. It takes no lock of the broker, so the
// alarm works while a replica hangs. It is safe for concurrent use.
type Meter struct {
	// Stat returns what the file system says. Tests replace it, and the next two, before the node runs.
	Stat func() (free, size uint64, err error)
	// Unwritten, if set, returns Space.Unwritten.
	Unwritten func() int64
	// Writes, if set, returns how many bytes of messages the node has written, and how many writes a full disk has refused.
	Writes func() (bytes int64, refusals uint64)

	slog   *slog.Logger
	inodes func() (free, total uint64) // may be nil
	traits vfs.Traits

	mu     sync.Mutex
	limit  int64 // 0 selects the default
	stored int64 // see NoteStored
	lag    lag
	// filesMax and transientMax are the memory that all files, and those of transient queues, may take on a tmpfs.
	filesMax, transientMax int64

	ballast ballast
	// hidden is the space that the file system shows, but refuses to the node; see noteRefusalLocked. While there
	// is some, quota is what the node held when it was refused.
	hidden, quota int64
	refusals      uint64
	probedAt      time.Time
}

// NewMeter returns the Meter of a configuration's data directory. The caller sets its limits.
func NewMeter(c *settings.Config, log *slog.Logger) *Meter {
	m := &Meter{slog: log, ballast: newBallast(c.DataDir, c.BodyMemory(), int64(c.BallastBytes)), filesMax: unlimited, transientMax: unlimited}
	if measure := c.Tuning.DiskSpace; measure != nil {
		m.Stat = func() (free, size uint64, err error) {
			free, size = measure()
			return free, size, nil
		}
		return m
	}

	m.Stat = func() (free, size uint64, err error) { return vfs.Space(c.DataDir) }
	m.inodes, m.traits = inodeCounter(c.DataDir), vfs.TraitsOf(c.DataDir)
	return m
}

// inodeCounter returns a function that measures the inodes of dir's file system. Some network file systems always
// report that none is free, so it reports no inodes until it has seen a free one.
func inodeCounter(dir string) func() (free, total uint64) {
	isCounted := false
	return func() (free, total uint64) {
		free, total, err := vfs.Inodes(dir)
		isCounted = isCounted || free > 0
		if err != nil || !isCounted {
			return 0, 0
		}
		return free, total
	}
}

// SetLimit sets the free space below which the alarm is due. 0 selects the default.
func (m *Meter) SetLimit(bytes uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.limit = int64(min(bytes, unlimited/2))
}

// SetMemory is called with the memory that the node is configured to use, and its watermark.
//
// The kernel charges the files on a tmpfs to the node's container, and cannot evict them, so they must fit into that.
// Transient queues are paged out only to save memory, so their files must also fit into a lower configured value.
func (m *Meter) SetMemory(total, watermark uint64) {
	if !m.traits.IsInMemory || total == 0 {
		return
	}
	leftOf := func(bytes uint64) int64 {
		percent := int64(min(bytes, unlimited) / 100)
		return max(percent*inMemoryPercent-int64(min(watermark, unlimited)), percent*inMemoryPercentMin)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.filesMax, m.transientMax = leftOf(max(total, memory.Total())), leftOf(total)
}

func (m *Meter) pagedMax() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.transientMax
}

// NoteStored is called with the size of the node's messages and its log.
func (m *Meter) NoteStored(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stored = bytes
}

// NoteOpened is called when the node has opened its replicas, whose messages are no growth.
func (m *Meter) NoteOpened() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lag = lag{}
}

// Measure measures the file system.
func (m *Meter) Measure() Space {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.measureLocked()
}

func (m *Meter) measureLocked() (s Space) {
	free, size, err := m.Stat()
	s.Free, s.Size, s.IsUnknown = int64(min(free, unlimited)), int64(min(size, unlimited)), err != nil
	if s.IsUnknown || size == 0 {
		s.Free, s.Size = unlimited, unlimited
	}

	if m.traits.ShowsWritesLate && m.Writes != nil {
		written, _ := m.Writes()
		s.Free -= m.lag.unshown(time.Now(), lagSample{free: s.Free, stored: m.stored, written: written})
	}
	s.Size = min(s.Size, m.filesMax)
	s.Free = max(0, min(s.Free-m.hidden, m.filesMax-m.stored))
	if m.hidden > 0 { // the rest of the size may belong to others
		s.Size = max(m.quota, s.Free)
	}

	s.Limit = cmp.Or(m.limit, min(limitMax, s.Size/limitDivisor))
	if m.Unwritten != nil {
		s.Unwritten = max(0, m.Unwritten())
	}
	if m.inodes != nil {
		free, total := m.inodes()
		s.FreeInodes, s.InodeLimit = int64(min(free, unlimited)), int64(min(inodesFreeMax, total/inodesFreeDivisor))
	}
	return s
}
