// Package alarm raises the alarms for a node's memory and disk space. It does not know the publishers that they block.
package alarm

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"warren/cluster/await"
	"warren/internal/budget"
	"warren/internal/tick"
	"warren/management/api"
	"warren/mq"
	"warren/node/disk"
	"warren/node/memory"
	"warren/node/settings"
)

const (
	// checkInterval is how often memory and disk space are measured.
	checkInterval = time.Second
	// lowDiskInterval is how often a disk without headroom is measured. Publishers may resume at any time.
	lowDiskInterval = 50 * time.Millisecond
	// clearFraction is the hysteresis that keeps an alarm from flapping. Memory use must fall below this
	// fraction of its limit, and free disk space must rise correspondingly above its limit.
	clearFraction = 0.95
	// softLimitFraction is the garbage collector's soft limit as a fraction of the memory limit. A collector
	// that waits for the heap to double uses twice the live memory, so garbage alone would raise the alarm.
	softLimitFraction = 0.85
	// softLimitMin is the smallest soft limit. Operators set a lower memory limit only to block publishers,
	// so in that case the soft limit is derived from the total memory instead.
	softLimitMin = 64 << 20
)

// Monitor raises an alarm while this node is low on memory or disk space.
type Monitor struct {
	meter *disk.Meter
	slog  *slog.Logger
	wake  chan struct{} // cap 1

	gc           collector     // owned by Run
	socketBytes  atomic.Uint64 // the last result of SocketBytes
	processBytes atomic.Uint64 // the backstop's last result of MemoryUsed
	observed     observedLimits

	memoryAlarms, diskAlarms, backstops atomic.Uint64 // see Engagements

	mu             sync.Mutex
	totalMemory    uint64  // bytes of memory that this process may use; 0 if unknown
	memoryFraction float64 // of totalMemory
	memoryBytes    uint64  // overrides memoryFraction unless 0
	alarmState             // current
	lastReported   alarmState
	setSoftLimit   func(bytes uint64)

	// Budget is the node's memory for messages. It follows the memory high watermark.
	Budget *budget.Budget

	// MemoryUsed measures in bytes, and returns false if it fails. Tests replace it before Run.
	MemoryUsed func() (uint64, bool)
	// SocketBytes, if set before Run, returns the kernel's memory for the sockets of clients.
	SocketBytes func() uint64
	// TotalMemory, if set before Run, returns the memory that this process may use now, or 0 if that is unknown.
	TotalMemory func() uint64
}

// alarmState records which alarms are raised. measurementFailed is true while an alarm stays raised only
// because its resource cannot be measured.
type alarmState struct{ memory, disk, measurementFailed bool }

// New returns a Monitor with the limits of a configuration.
func New(c *settings.Config, meter *disk.Meter, log *slog.Logger) *Monitor {
	m := &Monitor{
		meter: meter, slog: log, totalMemory: c.TotalMemory(),
		MemoryUsed: memory.Used, setSoftLimit: c.HoldMemory, wake: make(chan struct{}, 1), Budget: budget.New(c.BudgetWatermark()),
		gc: collector{freeMemory: c.FreeMemory}, TotalMemory: c.TotalMemory,
	}
	m.Configure(c)
	return m
}

// Configure applies the limits of a configuration.
func (m *Monitor) Configure(c *settings.Config) {
	diskLimit := c.DiskFreeLimitBytes
	if diskLimit == 0 {
		m.mu.Lock()
		diskLimit = uint64(c.DiskFreeLimitMemory * float64(m.totalMemory))
		m.mu.Unlock()
	}
	m.meter.SetLimit(diskLimit)
	m.setMemoryLimit(c.MemoryHighWatermark, c.MemoryHighWatermarkBytes)
	m.Wake()
}

// memoryLimitLocked returns the memory use above which publishers are blocked, if it is known.
func (m *Monitor) memoryLimitLocked() (bytes uint64, known bool) {
	if m.memoryBytes > 0 {
		return m.memoryBytes, true
	}
	return uint64(m.memoryFraction * float64(m.totalMemory)), m.totalMemory > 0
}

// poll measures the resources and returns the alarm. changed is true if the alarm state
// differs from that of the previous call.
func (m *Monitor) poll() (alarm mq.Alarm, changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	text := m.checkLocked()
	if m.memory && !m.lastReported.memory {
		m.memoryAlarms.Add(1)
	}
	if m.disk && !m.lastReported.disk {
		m.diskAlarms.Add(1)
	}
	changed, m.lastReported = m.alarmState != m.lastReported, m.alarmState
	return mq.Alarm{Memory: m.memory, Disk: m.disk, Text: text}, changed
}

// checkLocked measures the resources and returns the alarm's reason, or "".
func (m *Monitor) checkLocked() string {
	var reasons []string
	m.measurementFailed = false
	used, measured := m.MemoryUsed()
	limit, limited := m.memoryLimitLocked()
	if measured && limited && m.Budget != nil {
		m.watchQueueGrowth(used, limit)
	}
	if m.updateAlarmLocked(&m.memory, measured, limited, float64(used), float64(limit)) {
		reasons = append(reasons, formatReason("memory", measured, "%d MiB used, the limit is %d MiB", used, limit))
	}
	m.observed.alarmRaised.Store(m.memory)
	reason := m.checkDiskLocked()
	if reason != "" {
		reasons = append(reasons, reason)
	}
	return strings.Join(reasons, "; ")
}

func formatReason(resource string, measured bool, format string, bytes, limit uint64) string {
	if !measured {
		return "low on " + resource + ", and the current amount cannot be read"
	}
	return "low on " + resource + ": " + fmt.Sprintf(format, bytes>>20, limit>>20)
}

// checkDiskLocked updates the disk alarm and returns its reason, or "".
func (m *Monitor) checkDiskLocked() string {
	s := m.meter.Measure()
	lacksBytes, lacksInodes := m.disk, m.disk
	// Less free space is worse, so limit and value swap places.
	m.updateAlarmLocked(&lacksBytes, !s.IsUnknown, true, float64(s.Limit), float64(s.Available()))
	m.updateAlarmLocked(&lacksInodes, !s.IsUnknown, s.InodeLimit > 0, float64(s.InodeLimit), float64(s.FreeInodes))
	m.disk = lacksBytes || lacksInodes
	switch {
	case lacksBytes:
		return formatReason("disk", !s.IsUnknown, "%d MiB free, the minimum is %d MiB", uint64(s.Available()), uint64(s.Limit))
	case lacksInodes:
		return mq.InodeAlarmText(s.FreeInodes, s.InodeLimit)
	}
	return ""
}

// updateAlarmLocked raises one alarm above its limit, and clears it below clearFraction of the limit or when
// there is no limit. The alarm keeps its state while the measurement fails.
func (m *Monitor) updateAlarmLocked(raised *bool, measured, limited bool, used, limit float64) bool {
	switch {
	case !limited:
		*raised = false
	case !measured:
		m.measurementFailed = m.measurementFailed || *raised
	case *raised:
		*raised = used > clearFraction*limit
	default:
		*raised = used > limit
	}
	return *raised
}

func (m *Monitor) setMemoryLimit(fraction float64, bytes uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.memoryFraction, m.memoryBytes = fraction, bytes
	m.applyMemoryLimitLocked()
}

// applyMemoryLimitLocked sizes the budget and the garbage collector's soft limit.
func (m *Monitor) applyMemoryLimitLocked() {
	limit, known := m.memoryLimitLocked()
	m.observed.watermark.Store(limit)
	m.observed.total.Store(m.totalMemory)
	m.meter.SetMemory(m.totalMemory, limit)
	if known {
		m.Budget.SetWatermark(limit)
	}
	if m.setSoftLimit == nil {
		return
	}
	limit = uint64(softLimitFraction * float64(limit))
	if limit < softLimitMin {
		limit = uint64(softLimitFraction * float64(m.totalMemory))
	}
	m.setSoftLimit(limit)
}

// Limits returns the limits in effect, with the default disk limit resolved.
func (m *Monitor) Limits() (memoryFraction float64, memoryBytes, diskFreeBytes uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.memoryFraction, m.memoryBytes, uint64(m.meter.Measure().Limit)
}

// Run checks memory and disk until ctx ends. It calls notify when the alarm is raised, changes its
// cause, or is cleared.
func (m *Monitor) Run(ctx context.Context, notify func(mq.Alarm)) {
	var watchers sync.WaitGroup
	defer watchers.Wait()
	watchers.Go(func() { m.runBackstop(ctx) })
	watchers.Go(func() { m.followTotalMemory(ctx) })
	watchers.Go(func() { m.watchDisk(ctx) })
	due := tick.After(checkInterval)
	for queuesGrowing := false; ; {
		if !queuesGrowing {
			m.meter.ReleaseBallast()
			m.meter.RefillBallast()
		}
		m.collectGarbage()
		if alarm, changed := m.poll(); changed {
			notify(alarm)
		}
		if queuesGrowing && !await.For(ctx, growthCheckInterval) {
			return
		}
		queuesGrowing = false
		select {
		case <-due:
			due = tick.After(checkInterval)
		case <-m.wake:
		case <-m.Budget.Account(budget.MemoryQueues).Grown():
			queuesGrowing = true
		case <-ctx.Done():
			return
		}
	}
}

// watchDisk wakes Run as soon as the disk alarm is due.
func (m *Monitor) watchDisk(ctx context.Context) {
	for ctx.Err() == nil {
		s := m.meter.Measure()
		if !s.IsLow() {
			await.For(ctx, s.MeasureInterval())
			continue
		}

		if _, isRaised := m.Raised(); !isRaised {
			m.Wake()
		}
		await.For(ctx, lowDiskInterval)
	}
}

// Wake makes Run check before its next tick.
func (m *Monitor) Wake() { await.Wake(m.wake) }

// SetMemoryHighWatermark sets the memory use above which publishers are blocked, until the node stops. The
// limit is bytes if that is not 0, and otherwise a fraction of the total memory.
func (m *Monitor) SetMemoryHighWatermark(fraction float64, bytes uint64) error {
	if bytes == 0 && (fraction < 0 || fraction > 1 || math.IsNaN(fraction)) {
		return fmt.Errorf("memory high watermark %v: must be 0 to 1", fraction)
	}
	m.setMemoryLimit(fraction, bytes)
	m.Wake()
	return nil
}

// SetDiskFreeLimit sets the minimum free disk space, until the node stops. 0 selects the default.
func (m *Monitor) SetDiskFreeLimit(bytes uint64) {
	m.meter.SetLimit(bytes)
	m.Wake()
}

// Watermark returns the memory use above which publishers are blocked, or 0 if that is unknown. It takes no lock.
func (m *Monitor) Watermark() int64 { return int64(min(m.observed.watermark.Load(), math.MaxInt64)) }

// Raised returns the state of both alarms at the last measurement.
func (m *Monitor) Raised() (memory, disk bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.memory, m.disk
}

// Engagements returns how often each alarm was raised, and how often the backstop engaged.
func (m *Monitor) Engagements() (memory, disk, backstop uint64) {
	return m.memoryAlarms.Load(), m.diskAlarms.Load(), m.backstops.Load()
}

// Describe adds the measurements, limits and alarms to info.
func (m *Monitor) Describe(info *api.NodeInfo) {
	m.mu.Lock()
	defer m.mu.Unlock()
	info.Memory, _ = m.MemoryUsed()
	info.MemoryLimit, _ = m.memoryLimitLocked()
	s := m.meter.Measure()
	info.DiskFree, info.DiskLimit = uint64(s.Free), uint64(s.Limit)
	info.MemoryAlarm, info.DiskAlarm = m.memory, m.disk
	info.SocketMemory, info.Backstop = m.socketBytes.Load(), m.Budget.Backstop().Engaged()
}
