package alarm

import (
	"context"
	"fmt"
	"math"
	"time"

	"warren/cluster/await"
	"warren/internal/tick"
	"warren/storage/vfs"
)

const (
	// The disk is measured again before writes of fillRateMax bytes per second could reach the limit, but at
	// most once per diskCheckIntervalMin.
	fillRateMax          = 2 << 30
	diskCheckIntervalMin = 10 * time.Millisecond
	// The node frees unused space when less than a margin is free above the limit. The margin is the smaller
	// of marginMax and marginFraction of the disk.
	marginMax      = 2 << 30
	marginFraction = 0.2
	// reclaimsPerMargin is how often that happens while the margin is used up, in addition to once per
	// checkInterval.
	reclaimsPerMargin = 8
	// The smaller of inodesFreeMax and one in inodesFreeDivisor inodes must stay free.
	inodesFreeMax     = 128
	inodesFreeDivisor = 10
	// headroomMax keeps sums of sizes from overflowing.
	headroomMax = 1 << 60
)

// diskState is one measurement of the disk.
type diskState struct {
	measured               bool
	free, size, limit      uint64 // in bytes; free excludes Monitor.Unwritten
	freeInodes, inodeLimit uint64 // both 0 if the file system does not count inodes
}

func (d diskState) margin() uint64 { return min(marginMax, uint64(marginFraction*float64(d.size))) }

// headroom returns the bytes that can be written before the alarm.
func (d diskState) headroom() uint64 { return d.free - min(d.free, d.limit) }

func (d diskState) isLow() bool {
	return d.measured && (d.free < d.limit || d.freeInodes < d.inodeLimit)
}

func (d diskState) isShort() bool {
	return d.measured && (d.headroom() < d.margin() || d.freeInodes < 2*d.inodeLimit)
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

func (m *Monitor) measureDiskLocked() (d diskState) {
	d.free, d.size, d.measured = m.DiskSpace(m.dir)
	if m.Unwritten != nil {
		d.free -= min(d.free, uint64(max(m.Unwritten(), 0)))
	}
	d.limit = m.diskLimitLocked(d.size)
	if m.inodes != nil {
		free, total := m.inodes()
		d.freeInodes, d.inodeLimit = free, min(inodesFreeMax, total/inodesFreeDivisor)
	}
	return d
}

func (m *Monitor) measureDisk() (d diskState, raised bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.measureDiskLocked(), m.disk
}

// Disk returns the free bytes, the limit of the alarm and the size of the disk. A disk that cannot be measured has room.
func (m *Monitor) Disk() (free, limit, size uint64) {
	d, _ := m.measureDisk()
	if !d.measured {
		return math.MaxInt64, 0, math.MaxInt64
	}
	return d.free, d.limit, d.size
}

// DiskHeadroom returns the bytes that can be written before the alarm. A disk that cannot be measured has room.
func (m *Monitor) DiskHeadroom() int64 {
	d, _ := m.measureDisk()
	if !d.measured {
		return headroomMax
	}
	return int64(min(d.headroom(), headroomMax))
}

// checkDiskLocked updates the disk alarm and returns its reason, or "".
func (m *Monitor) checkDiskLocked() string {
	d := m.measureDiskLocked()
	lacksBytes, lacksInodes := m.disk, m.disk
	// Less free space is worse, so limit and value swap places.
	m.updateAlarmLocked(&lacksBytes, d.measured, d.limit > 0 || !d.measured, float64(d.limit), float64(d.free))
	m.updateAlarmLocked(&lacksInodes, d.measured, d.inodeLimit > 0, float64(d.inodeLimit), float64(d.freeInodes))
	m.disk = lacksBytes || lacksInodes
	switch {
	case lacksBytes:
		return formatReason("disk", d.measured, "%d MiB free, the minimum is %d MiB", d.free, d.limit)
	case lacksInodes:
		return fmt.Sprintf("low on disk: %d inodes free, the minimum is %d", d.freeInodes, d.inodeLimit)
	}
	return ""
}

// watchDisk wakes Run as soon as the alarm is due, and requests a reclaim as the margin is used up.
func (m *Monitor) watchDisk(ctx context.Context) {
	var highest uint64 // the most free space since the last request
	for {
		d, raised := m.measureDisk()
		isDue := d.isLow() && !raised
		if isDue {
			m.Wake()
		}
		if d.measured && m.OnHeadroom != nil {
			m.OnHeadroom(int64(min(d.headroom(), headroomMax)))
		}

		highest = max(highest, d.free)
		if isDue || d.isShort() && highest-d.free > d.margin()/reclaimsPerMargin {
			highest = d.free
			m.RequestReclaim()
		}
		interval := checkInterval
		if d.measured && !raised && d.headroom() < fillRateMax {
			interval = max(diskCheckIntervalMin, time.Duration(d.headroom())*time.Second/fillRateMax)
		}
		select {
		case <-time.After(tick.RoundDown(interval)):
		case <-m.alarmChanged:
		case <-ctx.Done():
			return
		}
	}
}

// RequestReclaim makes the Monitor free unused space before its next tick, if the disk is short of it. It does not block.
func (m *Monitor) RequestReclaim() { await.Wake(m.reclaimDue) }

// runReclaim frees unused space while the disk is short of it.
func (m *Monitor) runReclaim(ctx context.Context) {
	for {
		select {
		case <-m.reclaimDue:
		case <-tick.After(checkInterval):
		case <-ctx.Done():
			return
		}
		m.reclaimMargin(ctx)
	}
}

// reclaimMargin frees space until the margin is free or nothing is left. What an alarm has begun continues after
// it has cleared, or the first messages would raise it again.
func (m *Monitor) reclaimMargin(ctx context.Context) {
	alarm := false
	for more := true; more && ctx.Err() == nil; {
		d, raised := m.measureDisk()
		isNeeded := m.NeedsReclaim != nil && m.NeedsReclaim()
		if !raised && !d.isShort() && !isNeeded {
			return
		}
		alarm = alarm || raised || d.isLow()
		more = m.Reclaim(ctx, alarm)
		if alarm {
			m.Wake()
		}
	}
}
