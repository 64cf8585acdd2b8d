package member

import "fmt"

// Parts of a Wait.Reason.
const (
	notFormed    = "the cluster has not formed yet: "
	notJoined    = "this node has not joined the cluster yet: "
	tooFewPeers  = notFormed + "found "
	noMemberSeen = "this node has not joined a cluster yet: it has reached no member"
)

// Wait explains why a new node has no metadata.
type Wait struct {
	Reason     string
	NeedsPeers bool // it can do nothing until other nodes start
}

// Waiting returns the Wait of a new node, for as long as it has no metadata. It is zero before Run, and on a node that
// has restarted as a member.
func (f *Bootstrapper) Waiting() Wait {
	wait, _ := f.lastWait.Load().(Wait)
	return wait
}

// describeWait returns the Wait for a membership view.
func (f *Bootstrapper) describeWait(members []Member) Wait {
	aliveCount := 0
	for _, m := range members {
		if m.Alive {
			aliveCount++
		}
	}
	isSingle := len(f.joinList) == 0 && f.expectedNodes <= 1
	isComplete := f.expectedNodes > 1 && aliveCount >= f.expectedNodes
	switch {
	case f.anyInCluster(members):
		return Wait{Reason: notJoined + "it is waiting for the members to admit it"}
	case isSingle || isComplete:
		return Wait{Reason: notFormed + "all initial nodes are present"}
	case len(f.joinList) > 0 && !f.Discovery.firstRoundDone():
		return Wait{Reason: notJoined + "it is looking for the other nodes"}
	case f.expectedNodes <= 1:
		return Wait{Reason: noMemberSeen, NeedsPeers: true}
	}
	reason := fmt.Sprintf(tooFewPeers+"%d of %d initial nodes, including this one", aliveCount, f.expectedNodes)
	return Wait{Reason: reason, NeedsPeers: true}
}
