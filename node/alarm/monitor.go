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
	// checkEvery is how often the node looks at its memory and its disk.
	checkEvery = time.Second
	// clearShare is how far below its limit memory has to fall, and disk above,
	// for an alarm to end: else it would come and go.
	clearShare = 0.95
	// diskFreeDefault and diskFreeShare are what has to stay free on the disk
	// by default: the smaller of the two.
	diskFreeDefault = 2 << 30
	diskFreeShare   = 0.05
	// garbageShare of the limit of memory is where the collector begins to hurry.
	// One that waits until the heap has doubled takes twice what lives, and would
	// raise the alarm by garbage.
	garbageShare = 0.85
	// garbageMin is the least such share for which it hurries: a limit below that
	// is set to have publishers wait, and what counts is all that there is.
	garbageMin = 64 << 20
)

// Monitor raises an alarm while this node is low on memory or disk space.
type Monitor struct {
	dir   string // on the disk that counts
	slog  *slog.Logger
	total uint64        // memory that this process may use, in bytes; 0 if that is unknown
	wake  chan struct{} // cap 1

	garbage collector // owned by Run

	mu            sync.Mutex
	memoryShare   float64 // of total
	memoryBytes   uint64  // instead of memoryShare, unless 0
	diskFreeBytes uint64  // 0 stands for the default
	shortages             // raised
	reported      shortages
	ballast       ballast
	ballastFailed time.Time // when the ballast could not be made, which was logged
	hold          func(bytes uint64)

	// Budget is the node's memory for messages. It follows the memory high watermark.
	Budget *budget.Budget

	// MemoryUsed and DiskSpace measure in bytes, and return false if they fail. Tests replace them before Run.
	MemoryUsed func() (uint64, bool)
	DiskSpace  func(dir string) (free, size uint64, ok bool)
	// Unwritten, if set before Run, returns the disk space that accepted messages will still take.
	Unwritten func() int64
}

// shortages are the raised alarms. unread is true while one stays raised because its measurement fails.
type shortages struct{ memory, disk, unread bool }

// New returns a Monitor with the limits of a configuration.
func New(c *settings.Config, log *slog.Logger) *Monitor {
	a := &Monitor{
		dir: c.DataDir, slog: log, ballast: newBallast(c.DataDir, c.BodyMemory(), c.BallastBytes), total: c.TotalMemory(),
		MemoryUsed: memory.Used, DiskSpace: diskFree, hold: c.HoldMemory, wake: make(chan struct{}, 1), Budget: budget.New(c.BudgetWatermark()),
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
	return uint64(a.memoryShare * float64(a.total)), a.total > 0
}

// poll measures, and returns the reason of the alarm or "". changed is true if the set of
// scarce resources differs from that of the last call.
func (a *Monitor) poll() (reason string, changed bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	reason = a.checkLocked()
	changed, a.reported = a.shortages != a.reported, a.shortages
	return reason, changed
}

// checkLocked measures, and returns the reason of the alarm or "".
func (a *Monitor) checkLocked() string {
	var reasons []string
	a.unread = false
	used, read := a.MemoryUsed()
	limit, limited := a.memoryLimitLocked()
	if read && limited && a.Budget != nil {
		a.watchQueues(used, limit)
	}
	if a.updateLocked(&a.memory, read, limited, float64(used), float64(limit)) {
		reasons = append(reasons, shortOf("memory", read, "%d MiB used, the limit is %d MiB", used, limit))
	}
	free, size, read := a.DiskSpace(a.dir)
	if a.Unwritten != nil {
		free -= min(free, uint64(max(a.Unwritten(), 0)))
	}
	limit = a.diskLimitLocked(size)
	// Less free space is worse, so limit and value swap places.
	if a.updateLocked(&a.disk, read, limit > 0 || !read, float64(limit), float64(free)) {
		reasons = append(reasons, shortOf("disk", read, "%d MiB free, the minimum is %d MiB", free, limit))
	}
	return strings.Join(reasons, "; ")
}

// shortOf formats one reason.
func shortOf(resource string, read bool, format string, bytes, limit uint64) string {
	if !read {
		return "low on " + resource + ", and the current amount cannot be read"
	}
	return "low on " + resource + ": " + fmt.Sprintf(format, bytes>>20, limit>>20)
}

// diskLimitLocked returns the free bytes that a disk of a size must keep.
func (a *Monitor) diskLimitLocked(size uint64) uint64 {
	if a.diskFreeBytes > 0 {
		return a.diskFreeBytes
	}
	return min(diskFreeDefault, uint64(diskFreeShare*float64(size)))
}

// updateLocked raises one alarm above its limit, and clears it below clearShare of the limit or when
// there is no limit. The alarm keeps its state while the measurement fails.
func (a *Monitor) updateLocked(on *bool, read, limited bool, used, limit float64) bool {
	switch {
	case !limited:
		*on = false
	case !read:
		a.unread = a.unread || *on
	case *on:
		*on = used > clearShare*limit
	default:
		*on = used > limit
	}
	return *on
}

// setMemory changes the limit of memory, until the node ends.
func (a *Monitor) setMemory(share float64, bytes uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.memoryShare, a.memoryBytes = share, bytes
	limit, known := a.memoryLimitLocked()
	if known {
		a.Budget.SetWatermark(limit)
	}
	if a.hold == nil {
		return
	}
	if limit = uint64(garbageShare * float64(limit)); limit < garbageMin {
		limit = uint64(garbageShare * float64(a.total))
	}
	a.hold(limit)
}

// setDiskFree changes how much of the disk has to stay free, until the node ends.
func (a *Monitor) setDiskFree(bytes uint64) {
	a.mu.Lock()
	a.diskFreeBytes = bytes
	a.mu.Unlock()
}

// Limits returns the limits in effect, with the default of the disk resolved.
func (a *Monitor) Limits() (memoryShare float64, memoryBytes, diskFreeBytes uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, size, _ := a.DiskSpace(a.dir)
	return a.memoryShare, a.memoryBytes, a.diskLimitLocked(size)
}

// Run checks memory and disk until ctx ends. It calls notify when the alarm is raised, changes its
// cause, or is cleared; the reason is then empty.
func (a *Monitor) Run(ctx context.Context, notify func(reason string)) {
	every := time.NewTicker(checkEvery)
	defer every.Stop()
	for growing := false; ; {
		if !growing {
			a.ReleaseBallast()
			a.refillBallast()
		}
		a.collectGarbage()
		if reason, changed := a.poll(); changed {
			notify(reason)
		}
		if growing && !await.For(ctx, growthEvery) {
			return
		}
		growing = false
		select {
		case <-every.C:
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
func (a *Monitor) SetMemoryHighWatermark(share float64, bytes uint64) error {
	if bytes == 0 && (share < 0 || share > 1 || math.IsNaN(share)) {
		return fmt.Errorf("memory high watermark %v: must be 0 to 1", share)
	}
	a.setMemory(share, bytes)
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
