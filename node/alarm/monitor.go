// Package alarm monitors a node's memory and disk space, and keeps a ballast file that it deletes when the
// disk is full. It does not know the publishers that an alarm blocks.
package alarm

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync"
	"time"

	"warren/cluster/await"
	"warren/internal/budget"
	"warren/management/api"
	"warren/node/memory"
	"warren/node/settings"
	"warren/storage/vfs"
)

const (
	// checkInterval is how often the node looks at its memory and its disk.
	checkInterval = time.Second
	// clearFraction is how far below its limit memory has to fall, and disk above,
	// for an alarm to end: else it would come and go.
	clearFraction = 0.95
	// diskFreeDefault and diskFreeFraction are what has to stay free on the disk
	// by default: the smaller of the two.
	diskFreeDefault  = 2 << 30
	diskFreeFraction = 0.05
	// softLimitFraction of the limit of memory is where the collector begins to hurry.
	// One that waits until the heap has doubled takes twice what lives, and would
	// raise the alarm by garbage.
	softLimitFraction = 0.85
	// softLimitMin is the least such share for which it hurries: a limit below that
	// is set to have publishers wait, and what counts is all that there is.
	softLimitMin = 64 << 20
)

// Monitor raises an alarm while this node is low on memory or disk space.
type Monitor struct {
	dir   string // on the disk that counts
	slog  *slog.Logger
	total uint64        // memory that this process may use, in bytes; 0 if that is unknown
	wake  chan struct{} // cap 1

	garbage collector // owned by Run

	mu             sync.Mutex
	memoryFraction float64 // of total
	memoryBytes    uint64  // instead of memoryFraction, unless 0
	diskFreeBytes  uint64  // 0 stands for the default
	alarmState             // raised
	reported       alarmState
	ballast        ballast
	ballastFailed  time.Time // when the ballast could not be made, which was logged
	setSoftLimit   func(bytes uint64)

	// Budget is the node's memory for messages. It follows the memory high watermark.
	Budget *budget.Budget

	// MemoryUsed and DiskSpace measure in bytes, and return false if they fail. Tests replace them before Run.
	MemoryUsed func() (uint64, bool)
	DiskSpace  func(dir string) (free, size uint64, ok bool)
	// Unwritten, if set before Run, returns the disk space that accepted messages will still take.
	Unwritten func() int64
}

// alarmState are the raised alarms. unread is true while one stays raised because its measurement fails.
type alarmState struct{ memory, disk, unmeasured bool }

// New returns a Monitor with the limits of a configuration.
func New(c *settings.Config, log *slog.Logger) *Monitor {
	a := &Monitor{
		dir: c.DataDir, slog: log, ballast: newBallast(c.DataDir, c.BodyMemory(), c.BallastBytes), total: c.TotalMemory(),
		MemoryUsed: memory.Used, DiskSpace: diskFree, setSoftLimit: c.HoldMemory, wake: make(chan struct{}, 1), Budget: budget.New(c.BudgetWatermark()),
		garbage: collector{free: c.FreeMemory},
	}
	a.Configure(c)
	return a
}

// Configure applies the limits of a configuration.
func (a *Monitor) Configure(c *settings.Config) {
	disk := c.DiskFreeLimitBytes
	if disk == 0 {
		disk = uint64(c.DiskFreeLimitMemory * float64(a.total))
	}
	a.setDiskFree(disk)
	a.setMemory(c.MemoryHighWatermark, c.MemoryHighWatermarkBytes)
	a.Wake()
}

// diskFree is what an ordinary user may still write on the disk of a folder,
// and the disk's size, in bytes.
func diskFree(dir string) (free, size uint64, ok bool) {
	free, size, err := vfs.Space(dir)
	return free, size, err == nil
}

// memoryLimitLocked returns the memory use above which publishers are blocked, if it is known.
func (a *Monitor) memoryLimitLocked() (bytes uint64, known bool) {
	if a.memoryBytes > 0 {
		return a.memoryBytes, true
	}
	return uint64(a.memoryFraction * float64(a.total)), a.total > 0
}

// poll measures, and returns the reason of the alarm or "". changed is true if the set of
// scarce resources differs from that of the last call.
func (a *Monitor) poll() (reason string, changed bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	reason = a.checkLocked()
	changed, a.reported = a.alarmState != a.reported, a.alarmState
	return reason, changed
}

// checkLocked measures, and returns the reason of the alarm or "".
func (a *Monitor) checkLocked() string {
	var reasons []string
	a.unmeasured = false
	used, measured := a.MemoryUsed()
	limit, limited := a.memoryLimitLocked()
	if measured && limited && a.Budget != nil {
		a.watchQueues(used, limit)
	}
	if a.updateLocked(&a.memory, measured, limited, float64(used), float64(limit)) {
		reasons = append(reasons, formatReason("memory", measured, "%d MiB used, the limit is %d MiB", used, limit))
	}
	free, size, measured := a.DiskSpace(a.dir)
	if a.Unwritten != nil {
		free -= min(free, uint64(max(a.Unwritten(), 0)))
	}
	limit = a.diskLimitLocked(size)
	// Less free space is worse, so limit and value swap places.
	if a.updateLocked(&a.disk, measured, limit > 0 || !measured, float64(limit), float64(free)) {
		reasons = append(reasons, formatReason("disk", measured, "%d MiB free, the minimum is %d MiB", free, limit))
	}
	return strings.Join(reasons, "; ")
}

// formatReason formats one reason.
func formatReason(resource string, measured bool, format string, bytes, limit uint64) string {
	if !measured {
		return "low on " + resource + ", and the current amount cannot be read"
	}
	return "low on " + resource + ": " + fmt.Sprintf(format, bytes>>20, limit>>20)
}

// diskLimitLocked returns the free bytes that a disk of a size must keep.
func (a *Monitor) diskLimitLocked(size uint64) uint64 {
	if a.diskFreeBytes > 0 {
		return a.diskFreeBytes
	}
	return min(diskFreeDefault, uint64(diskFreeFraction*float64(size)))
}

// updateLocked raises one alarm above its limit, and clears it below clearFraction of the limit or when
// there is no limit. The alarm keeps its state while the measurement fails.
func (a *Monitor) updateLocked(on *bool, measured, limited bool, used, limit float64) bool {
	switch {
	case !limited:
		*on = false
	case !measured:
		a.unmeasured = a.unmeasured || *on
	case *on:
		*on = used > clearFraction*limit
	default:
		*on = used > limit
	}
	return *on
}

// setMemory changes the limit of memory, until the node ends.
func (a *Monitor) setMemory(fraction float64, bytes uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.memoryFraction, a.memoryBytes = fraction, bytes
	limit, known := a.memoryLimitLocked()
	if known {
		a.Budget.SetWatermark(limit)
	}
	if a.setSoftLimit == nil {
		return
	}
	if limit = uint64(softLimitFraction * float64(limit)); limit < softLimitMin {
		limit = uint64(softLimitFraction * float64(a.total))
	}
	a.setSoftLimit(limit)
}

// setDiskFree changes how much of the disk has to stay free, until the node ends.
func (a *Monitor) setDiskFree(bytes uint64) {
	a.mu.Lock()
	a.diskFreeBytes = bytes
	a.mu.Unlock()
}

// Limits returns the limits in effect, with the default of the disk resolved.
func (a *Monitor) Limits() (memoryFraction float64, memoryBytes, diskFreeBytes uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, size, _ := a.DiskSpace(a.dir)
	return a.memoryFraction, a.memoryBytes, a.diskLimitLocked(size)
}

// Run checks memory and disk until ctx ends. It calls notify when the alarm is raised, changes its
// cause, or is cleared; the reason is then empty.
func (a *Monitor) Run(ctx context.Context, notify func(reason string)) {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for growing := false; ; {
		if !growing {
			a.ReleaseBallast()
			a.refillBallast()
		}
		a.collectGarbage()
		if reason, changed := a.poll(); changed {
			notify(reason)
		}
		if growing && !await.For(ctx, growthCheckInterval) {
			return
		}
		growing = false
		select {
		case <-ticker.C:
		case <-a.wake:
		case <-a.Budget.Account(budget.MemoryQueues).Pressure():
			growing = true
		case <-ctx.Done():
			return
		}
	}
}

// Wake makes Run check before its next tick.
func (a *Monitor) Wake() { await.Wake(a.wake) }

// SetMemoryHighWatermark changes, until the node ends, how much memory it may
// use before publishers wait: a share of what there is, or with bytes other
// than 0 so many bytes.
func (a *Monitor) SetMemoryHighWatermark(fraction float64, bytes uint64) error {
	if bytes == 0 && (fraction < 0 || fraction > 1 || math.IsNaN(fraction)) {
		return fmt.Errorf("memory high watermark %v: must be 0 to 1", fraction)
	}
	a.setMemory(fraction, bytes)
	a.Wake()
	return nil
}

// SetDiskFreeLimit changes, until the node ends, how many bytes have to stay
// free on the disk; 0 stands for the default.
func (a *Monitor) SetDiskFreeLimit(bytes uint64) {
	a.setDiskFree(bytes)
	a.Wake()
}

// Raised returns the state of both alarms at the last measurement.
func (a *Monitor) Raised() (memory, disk bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.memory, a.disk
}

// Describe adds the measurements, limits and alarms to f.
func (a *Monitor) Describe(f *api.NodeInfo) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f.Memory, _ = a.MemoryUsed()
	f.MemoryLimit, _ = a.memoryLimitLocked()
	free, size, _ := a.DiskSpace(a.dir)
	f.DiskFree, f.DiskLimit = free, a.diskLimitLocked(size)
	f.MemoryAlarm, f.DiskAlarm = a.memory, a.disk
}
