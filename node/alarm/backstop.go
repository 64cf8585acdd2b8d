package alarm

import (
	"context"
	"math"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"warren/cluster/await"
	"warren/internal/tick"
)

// The alarm blocks publishers, which is enough while messages take the memory. The backstop pauses other work too.
// Unlike the alarm, it counts socket buffers, as a container does. They must not count for the alarm: a blocked
// publisher's buffer stays full, and would keep the alarm raised for good.
const (
	// The backstop engages halfway between the watermark and the total memory, but not below this fraction of the total.
	// Memory is exhausted halfway between that point and the total, or once the process alone has reached it: full
	// sockets are normal under load, and a heap needs room for its garbage.
	backstopFractionMin = 0.8
	// growthBytesPerSecond is the fastest growth that the measurements keep up with. They are more frequent the less
	// memory is left, down to measureIntervalMin.
	growthBytesPerSecond = 512 << 20
	measureIntervalMin   = 20 * time.Millisecond
	// socketPauseFactor is the pause after measuring the sockets, as a multiple of the time that it took, up to
	// socketPauseMax.
	socketPauseFactor = 100
	socketPauseMax    = 5 * time.Second
	// totalCheckInterval is how often the limits of the cgroups are read.
	totalCheckInterval = 5 * time.Second
)

// switchOffVariable names the account that a test switches off, to check that the backstop alone protects a node.
const switchOffVariable = "TEST_WARREN_ACCOUNT_OFF"

// observedLimits is the part of a Monitor that the backstop reads. Monitor.mu is held during calls to the disk, which
// may hang.
type observedLimits struct {
	watermark, total atomic.Uint64
	alarmRaised      atomic.Bool
	checkMu          sync.Mutex // held during checkBackstop
}

// runBackstop engages and releases the backstop until ctx ends. It has its own goroutine, because Run waits for the
// garbage collector and the disk.
func (m *Monitor) runBackstop(ctx context.Context) {
	var socketsDue time.Time
	name := os.Getenv(switchOffVariable)
	if name != "" && m.Budget.SwitchOff(name) {
		m.slog.Warn("a memory account is switched off for a test", "account", name)
	}
	if m.Budget != nil {
		m.Budget.Backstop().SetMeasure(func() { m.checkBackstop() })
	}
	for interval := measureIntervalMin; m.Budget != nil && await.For(ctx, tick.RoundDown(interval)); {
		if start := time.Now(); m.SocketBytes != nil && !start.Before(socketsDue) {
			m.socketBytes.Store(m.SocketBytes())
			socketsDue = start.Add(min(socketPauseFactor*time.Since(start), socketPauseMax))
		}
		secondsLeft := float64(m.checkBackstop()) / growthBytesPerSecond
		interval = max(time.Duration(min(secondsLeft, 1)*float64(time.Second)), measureIntervalMin)
	}
}

// checkBackstop measures the memory, and returns how many bytes are left until the backstop engages.
func (m *Monitor) checkBackstop() (left uint64) {
	m.observed.checkMu.Lock()
	defer m.observed.checkMu.Unlock()
	used, measured := m.MemoryUsed()
	watermark, total := m.observed.watermark.Load(), m.observed.total.Load()
	if !measured || total == 0 {
		return math.MaxUint64
	}
	m.processBytes.Store(used)
	limit := backstopLimit(watermark, total)
	if used > watermark && !m.observed.alarmRaised.Load() {
		m.Wake()
	}

	backstop, sockets := m.Budget.Backstop(), m.socketBytes.Load()
	charged := used + sockets
	switch {
	case !backstop.Engaged() && charged > limit:
		backstop.Engage()
		m.backstops.Add(1)
		m.slog.Warn("memory is nearly exhausted; new connections, large listings and large prefetches pause",
			"used_mib", used>>20, "sockets_mib", sockets>>20, "total_mib", total>>20)
	case backstop.Engaged() && float64(charged) <= clearFraction*float64(limit):
		backstop.Release()
		m.slog.Info("memory is available again; paused work continues")
	}
	backstop.SetTotal(total)
	backstop.SetUsed(charged)
	backstop.SetExhausted(used > limit || charged > limit/2+total/2)
	left = limit - min(charged, limit)
	m.Budget.SetHeadroom(int64(left))
	return left
}

func backstopLimit(watermark, total uint64) uint64 {
	return max(watermark/2+total/2, uint64(backstopFractionMin*float64(total)))
}

// SpareMemory returns how many bytes the sockets could hold before the backstop engages.
func (m *Monitor) SpareMemory() int64 {
	total := m.observed.total.Load()
	if total == 0 {
		return math.MaxInt64
	}
	limit := backstopLimit(m.observed.watermark.Load(), total)
	return int64(min(limit-min(m.processBytes.Load(), limit), math.MaxInt64))
}

// followTotalMemory applies changes of the container's memory limit until ctx ends.
func (m *Monitor) followTotalMemory(ctx context.Context) {
	for m.TotalMemory != nil && tick.Wait(ctx, totalCheckInterval) {
		total := m.TotalMemory()
		m.mu.Lock()
		if total > 0 && total != m.totalMemory {
			m.slog.Info("the memory limit has changed", "from_mib", m.totalMemory>>20, "to_mib", total>>20)
			m.totalMemory = total
			m.applyMemoryLimitLocked()
		}
		m.mu.Unlock()
	}
}
