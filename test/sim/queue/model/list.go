package model

import "warren/test/sim/queue/ops"

// checkLists checks that a list shows each open connection or channel once. A list omits nodes that do not
// respond, and is not a snapshot if its pages are delayed, so only lists without a disturbance are checked.
func (m *model) checkLists() {
	for _, l := range m.Listings {
		lifetime := span{From: l.Channel.Opened, To: l.To}
		isOpen := l.Channel.End.From > l.To && len(m.requestsDuring(lifetime, ops.CloseAllConnections, ops.DeleteVHost)) == 0
		if l.Times != 1 && isOpen && m.faults.undisturbed(lifetime) {
			m.addViolation(Progress, "the list of %s at %v shows %v %d times", l.List, l.From, l.Channel, l.Times)
		}
	}
}
