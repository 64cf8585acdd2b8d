package peer

import (
	"time"

	"warren/mq"
)

// replacedLeaderWait is how long a leader may take to respond after its successor has announced itself. It normally
// responds as soon as it steps down, which it cannot while its disk hangs.
const replacedLeaderWait = time.Second

// SetLeader records a leader announcement.
func (ps *Peers) SetLeader(g mq.GroupID, node mq.NodeID, term uint64) {
	former := ps.leaders.set(g, node, term)
	if former == "" || former == node || former == ps.Self() {
		return
	}
	time.AfterFunc(replacedLeaderWait, func() { ps.repeatCallsTo(former, g) })
}

// repeatCallsTo repeats the requests that still wait for a former leader of g. That is as safe as after
// the loss of the connection: the successor's log has all that the former leader can ever commit in its term.
func (ps *Peers) repeatCallsTo(former mq.NodeID, g mq.GroupID) {
	if leader, _ := ps.Leader(g); leader.Node == former {
		return
	}
	ps.calls.failIf(func(c pendingCall) bool { return c.to == former && c.toLeader && c.group == g })
}
