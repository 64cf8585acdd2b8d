package member

import (
	"fmt"
	"strings"
)

// Parts of a WaitingReason. Commands of other versions look for them in a node's readiness error.
const (
	notFormed    = "the cluster has not formed yet: "
	notJoined    = "this node has not joined the cluster yet: "
	tooFewPeers  = notFormed + "found "
	noMemberSeen = "this node has not joined a cluster yet: it has reached no member"
)

// AwaitsPeers reports whether a text has the WaitingReason of a new node that can do nothing until others start.
func AwaitsPeers(text string) bool {
	return strings.Contains(text, tooFewPeers) || strings.Contains(text, noMemberSeen)
}

// IsNew reports whether a text has any WaitingReason.
func IsNew(text string) bool {
	return AwaitsPeers(text) || strings.Contains(text, notFormed) || strings.Contains(text, notJoined)
}

// WaitingReason explains why a new node has no metadata, for as long as it has none. It is empty before Run, and
// on a node that has restarted as a member.
func (f *Bootstrapper) WaitingReason() string {
	reason, _ := f.lastWaitingReason.Load().(string)
	return reason
}

// describeWait returns the text of WaitingReason for a membership view.
func (f *Bootstrapper) describeWait(members []Member) string {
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
		return notJoined + "it is waiting for the members to admit it"
	case isSingle || isComplete:
		return notFormed + "all initial nodes are present"
	case len(f.joinList) > 0 && !f.Discovery.firstRoundDone():
		return notJoined + "it is looking for the other nodes"
	case f.expectedNodes <= 1:
		return noMemberSeen
	}
	return fmt.Sprintf(tooFewPeers+"%d of %d initial nodes, including this one", aliveCount, f.expectedNodes)
}
