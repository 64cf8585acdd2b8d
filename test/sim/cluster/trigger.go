package cluster

import (
	"slices"
	"strconv"
	"time"

	"warren/test/harness/fault"
)

// triggerTimeout is how long Heal waits for the events that trigger armed faults. It covers the movement of
// replicas, which begins about two seconds after a node has joined.
const triggerTimeout = 3 * time.Second

// armFault registers a fault to be injected when its trigger event occurs.
func (c *Cluster) armFault(f fault.Fault) {
	c.journal.addEvent("arm %v", f)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.armedFaults = append(c.armedFaults, f)
}

// fireTriggers starts the armed faults that wait for an event of a group on m, and reports whether there were any.
// The caller holds c.mu.
func (c *Cluster) fireTriggers(event fault.Event, m *machine, group string) (fired bool) {
	memberIndex := slices.Index(c.members, m)
	if memberIndex < 0 { // m is joining or has been retired
		memberIndex = len(c.members) - 1
	}
	var waiting []fault.Fault
	for _, f := range c.armedFaults {
		switch {
		case f.When.Event != event || f.When.Metadata != (group == "0"),
			event == fault.Applying && c.members[modulo(f.Node, len(c.members))] != m:
			waiting = append(waiting, f)
		case f.When.Skip > 0:
			f.When.Skip--
			waiting = append(waiting, f)
		default:
			if f.When.There {
				f.Node, f.Peer = f.Node+memberIndex, f.Peer+memberIndex
			}
			if n, _ := strconv.Atoi(group); n > 0 && f.Kind == fault.LagGroup {
				f.Group = slices.Index(c.groups, uint32(n))
			}
			fired = true
			c.triggeredFaults.Add(1)
			c.goOutside(func() {
				defer c.triggeredFaults.Done()
				if c.sleep(f.When.Delay) {
					c.injectNow(f)
				}
			})
		}
	}
	c.armedFaults = waiting
	return fired
}

// awaitTriggeredFaults waits briefly for the events of armed faults, discards the faults that are still armed, and
// waits for those that have started.
func (c *Cluster) awaitTriggeredFaults() {
	hasArmedFaults := func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return slices.ContainsFunc(c.armedFaults, func(f fault.Fault) bool { return f.When.Event != fault.Applying })
	}
	for end := time.Now().Add(triggerTimeout); hasArmedFaults() && time.Now().Before(end) && c.sleep(pollInterval); {
	}
	c.mu.Lock()
	c.armedFaults = nil
	c.mu.Unlock()
	c.triggeredFaults.Wait()
}
