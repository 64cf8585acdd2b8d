package model

import "warren/test/sim/queue/ops"

// checkLists checks that each listing from the HTTP API shows every open connection or channel exactly once.
// Listings that overlap a fault are skipped: they omit unresponsive nodes, and their pages may be
// inconsistent.
func (m *model) checkLists() {
	for _, l := range m.Listings {
		lifetime := span{From: l.Channel.Opened, To: l.To}
		isOpen := l.Channel.End.From > l.To && len(m.requestsDuring(lifetime, ops.CloseAllConnections, ops.DeleteVHost)) == 0
		if l.Times != 1 && isOpen && m.faults.undisturbed(lifetime) {
			m.addViolation(Progress, "the list of %s at %v shows %v %d times", l.List, l.From, l.Channel, l.Times)
		}
	}
}
