package alarm

import (
	"time"

	"warren/internal/budget"
)

const (
	// growthCheckInterval is the minimum interval between measurements while memory queues grow.
	growthCheckInterval = 5 * time.Millisecond
	// growthMin is the smallest growth of the memory queues that triggers a measurement.
	growthMin = 1 << 20
	// gcPauseFactor is the minimum pause after a garbage collection, as a multiple of its duration.
	gcPauseFactor = 3
	// gcAfterReleasedBytes is how far the usage of the memory budget must fall during an alarm before another
	// garbage collection is forced.
	gcAfterReleasedBytes = 1 << 20
	// Closed connections and deleted queues have no account that could announce their garbage. During an alarm, it is
	// collected every gcRepeatInterval, or less often so that it takes at most 1/gcRepeatFactor of the time.
	gcRepeatInterval, gcRepeatFactor = 5 * time.Second, 20
	// gcRepeatIntervalMax limits that, because a collection on busy CPUs takes seconds, and publishers wait for the next.
	gcRepeatIntervalMax = 10 * time.Second
)

// watchQueueGrowth makes the account of transient queues trigger a new measurement before they have used half of the
// remaining memory. They exceed their limit while they cannot be paged out, and only a timely alarm stops them then.
func (m *Monitor) watchQueueGrowth(used, limit uint64) {
	queues := m.Budget.Account(budget.MemoryQueues)
	remaining := int64(min(limit-min(used, limit), 1<<60))
	if used > limit {
		remaining = 1 << 60 // the alarm is already raised; the periodic check will clear it
	}
	queues.Watch(queues.Used() + max(remaining/2, growthMin))
}

// collector forces garbage collections while memory use exceeds the limit. Go's collector alone is not
// sufficient: it runs only on allocation, which is rare while publishers are blocked, and it exceeds its soft
// limit when it is short of CPU time.
type collector struct {
	freeMemory func()    // may be nil
	nextRunAt  time.Time // earliest time of the next collection
	repeatAt   time.Time // latest time of the next collection; zero if none has run since memory was below the limit
	peakUsed   int64     // peak budget usage since the last collection
}

// collectGarbage keeps garbage from raising or sustaining the memory alarm.
func (m *Monitor) collectGarbage() {
	c := &m.gc
	if c.freeMemory == nil {
		return
	}
	m.mu.Lock()
	used, ok := m.MemoryUsed()
	limit, limited := m.memoryLimitLocked()
	alarmRaised := m.memory
	m.mu.Unlock()
	if !ok || !limited || !alarmRaised && used <= limit {
		c.repeatAt = time.Time{}
		return
	}
	queues := m.Budget.Account(budget.MemoryQueues)
	if !alarmRaised && queues.Used() > queues.Share()+queues.Share()/2 {
		return // the queues are not being paged out and may be growing fast, so raise the alarm first
	}
	budgetUsed := int64(0)
	for _, u := range m.Budget.Usage() {
		budgetUsed += u.Used
	}
	c.peakUsed = max(c.peakUsed, budgetUsed)
	start := time.Now()
	isDue := !alarmRaised || !start.Before(c.repeatAt) || c.peakUsed-budgetUsed >= gcAfterReleasedBytes
	if !isDue || start.Before(c.nextRunAt) {
		return
	}
	c.freeMemory()
	end := time.Now()
	c.nextRunAt = end.Add(gcPauseFactor * end.Sub(start))
	c.repeatAt = end.Add(min(max(gcRepeatInterval, gcRepeatFactor*end.Sub(start)), gcRepeatIntervalMax))
	c.peakUsed = budgetUsed
}
