package driver

import (
	"cmp"
	"strings"

	"warren/test/sim/queue/ops"
)

// Steps and the history refer to a server-named queue by the Queue of its declaration. The methods of this file
// translate between that alias and the broker's name.

// brokerName returns the broker's name of a queue. The caller holds d.mu.
func (d *Driver) brokerName(queue string) string { return cmp.Or(d.serverNames[queue], queue) }

// withBrokerNames returns s with the broker's names of its queues.
func (d *Driver) withBrokerNames(s ops.Step) ops.Step {
	d.mu.Lock()
	defer d.mu.Unlock()
	s.Queue, s.ToQueue = d.brokerName(s.Queue), d.brokerName(s.ToQueue)
	if s.ServerNamed {
		s.Queue = ""
	}
	return s
}

// aliasOf is the inverse of brokerName. It returns false for a queue whose declaration got no response. The caller
// holds d.mu.
func (d *Driver) aliasOf(name string) (alias string, known bool) {
	for alias, n := range d.serverNames {
		if n == name {
			return alias, true
		}
	}
	return name, !strings.HasPrefix(name, "amq.gen-")
}
