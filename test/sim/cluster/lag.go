package cluster

import (
	"fmt"
	"slices"
	"time"

	"warren/test/harness/fault"
)

const (
	// replayWait is how long RestartLagging waits for a node to begin its replay.
	replayWait = 10 * time.Second
	// restartPause is how long RestartLagging keeps a node down.
	restartPause = 100 * time.Millisecond
)

// lag delays the entries of one log on one machine.
type lag struct {
	group      uint32
	delay      time.Duration
	firstDelay chan struct{} // closed, with Cluster.mu held, when the first entry is delayed
	done       chan struct{}
}

// delayApply is the BeforeApply hook of a process.
func (c *Cluster) delayApply(m *machine, p *process, group uint32) {
	var l *lag
	c.mu.Lock()
	if len(c.armedFaults) > 0 && m.process == p && c.fireTriggers(fault.Applying, m, fmt.Sprint(group)) {
		c.mu.Unlock()
		time.Sleep(time.Microsecond) // lets the fault begin before this entry is applied
		c.mu.Lock()
	}
	if i := slices.IndexFunc(m.lags, func(l *lag) bool { return l.group == group }); i >= 0 && m.process == p {
		l = m.lags[i]
		if !isClosed(l.firstDelay) {
			close(l.firstDelay)
		}
	}
	c.mu.Unlock()
	if l != nil {
		waitClosed(l.done, l.delay)
	}
}

func (c *Cluster) addLag(m *machine, group uint32, delay time.Duration, firstDelay chan struct{}) *lag {
	l := &lag{group: group, delay: delay, firstDelay: firstDelay, done: make(chan struct{})}
	c.journal.addEvent("%s applies the log of group %d late", m.name, group)
	c.mu.Lock()
	defer c.mu.Unlock()
	m.lags = append(m.lags, l)
	return l
}

func (c *Cluster) removeLag(m *machine, l *lag) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m.lags = slices.DeleteFunc(m.lags, func(other *lag) bool { return other == l })
	close(l.done)
}

// affectedMachines returns m, or all machines for a fault with All.
func (c *Cluster) affectedMachines(f fault.Fault, m *machine) []*machine {
	if f.All {
		return c.machinesFrom(f.Node)
	}
	return []*machine{m}
}

func (c *Cluster) lagLog(f fault.Fault, m *machine) {
	defer c.endFault(c.beginFault(f))
	var group uint32
	if f.Kind == fault.LagGroup {
		c.mu.Lock()
		group = c.groups[modulo(f.Group, len(c.groups))]
		c.mu.Unlock()
	}
	for _, m := range c.affectedMachines(f, m) {
		defer c.removeLag(m, c.addLag(m, group, f.Amount, make(chan struct{})))
	}
	c.sleep(f.Lasts)
}

// restartLagging injects a RestartLagging fault. f.Lasts is measured from the first replayed log entry,
// because the replay may have to wait for an election.
func (c *Cluster) restartLagging(f fault.Fault, m *machine) {
	defer c.endFault(c.beginFault(f))
	machines := c.affectedMachines(f, m)
	c.shutDown(f.Orderly, machines...)
	c.sleep(restartPause)
	replaying := make(chan struct{})
	for _, m := range machines {
		defer c.removeLag(m, c.addLag(m, 0, f.Amount, replaying))
		c.release(m)
	}
	waitClosed(replaying, replayWait)
	c.sleep(f.Lasts)
}
