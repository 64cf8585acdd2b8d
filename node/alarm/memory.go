package alarm

import (
	"time"

	"warren/internal/budget"
)

const (
	// growthCheckInterval is how often memory is measured at most, while memory queues grow.
	growthCheckInterval = 5 * time.Millisecond
	// growthMin is the least growth of the memory queues that is watched for.
	growthMin = 1 << 20
	// collectPause is how many times its own duration must pass between two collections.
	collectPause = 3
	// collectAfter is how much the budget's holders must free for another collection under an alarm.
	collectAfter = 1 << 20
)

// watchQueues has the account of the memory queues signal pressure before they have grown by half of the memory
// that is left. Nothing waits for that account, so only a timely alarm stops their publishers.
func (a *Monitor) watchQueues(used, limit uint64) {
	queues := a.Budget.Account(budget.MemoryQueues)
	left := int64(min(limit-min(used, limit), 1<<60))
	if used > limit {
		left = 1 << 60 // the alarm is raised, and ticks suffice to clear it
	}
	queues.SetLimit((queues.Used() + max(left/2, growthMin)) / 3 * 4) // pressure begins at three quarters
}

// collector frees garbage above the memory limit. Go's collector runs only when memory is allocated,
// which a node with blocked publishers hardly does, and it exceeds its soft limit while it is short of CPU time.
type collector struct {
	free     func()    // may be nil
	next     time.Time // no collection begins before
	needed   bool      // there has been none since memory was last below the limit
	peakUsed int64     // the most that the budget's holders have had since the last one
}

// collectGarbage keeps garbage from raising or sustaining the memory alarm.
func (a *Monitor) collectGarbage() {
	c := &a.garbage
	if c.free == nil {
		return
	}
	a.mu.Lock()
	used, ok := a.MemoryUsed()
	limit, limited := a.memoryLimitLocked()
	raised := a.memory
	a.mu.Unlock()
	if !ok || !limited || !raised && used <= limit {
		c.needed = true
		return
	}
	if !raised && uint64(a.Budget.Account(budget.MemoryQueues).Used()) > limit/4 {
		return // they may be growing fast, so the alarm comes first
	}
	budgetUsed := int64(0)
	for _, u := range a.Budget.Usage() {
		budgetUsed += u.Used
	}
	c.peakUsed = max(c.peakUsed, budgetUsed)
	if start := time.Now(); (c.needed || !raised || c.peakUsed-budgetUsed >= collectAfter) && !start.Before(c.next) {
		c.free()
		c.next, c.needed, c.peakUsed = time.Now().Add(collectPause*time.Since(start)), false, budgetUsed
	}
}
