package model

import "warren/test/sim/queue/ops"

// checkLists checks that a list shows each open connection or channel once. A list omits nodes that do not
// respond, and is not a snapshot if its pages are delayed, so only lists without a disturbance are checked.
func (m *model) checkLists() {
	for _, l := range m.Listed {
		life := span{From: l.Channel.Opened, To: l.To}
		open := l.Channel.End.From > l.To && len(m.requests(life, ops.CloseAllConnections, ops.DeleteVHost)) == 0
		if l.Times != 1 && open && m.faults.undisturbed(life) {
			m.addViolation(Progress, "the list of %s at %v shows %v %d times", l.List, l.From, l.Channel, l.Times)
		}
	}
}
