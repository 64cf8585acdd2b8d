package peer

import (
	"sync"

	"warren/mq"
)

// leaderTable is what this node has heard of who leads which group. Leaders
// announce themselves (FrameLead); nobody has to be a replica to know.
type leaderTable struct {
	mu      sync.Mutex
	known   map[mq.GroupID]Leader
	changed chan struct{} // closed and replaced at every change
}

// Leader is who leads a group.
type Leader struct {
	Node mq.NodeID
	Term uint64
}

func newLeaderTable() *leaderTable {
	return &leaderTable{known: map[mq.GroupID]Leader{}, changed: make(chan struct{})}
}

// isCurrentTerm reports whether an announcement is not older than what is known.
func (l *leaderTable) isCurrentTerm(g mq.GroupID, term uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.known[g].Term <= term
}

// set takes an announcement.
func (l *leaderTable) set(g mq.GroupID, node mq.NodeID, term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.known[g] = Leader{node, term}
	l.notifyLocked()
}

// clearNode forgets that node leads anything, and returns what it led. The terms
// stay, so that an older leader is not believed afterwards.
func (l *leaderTable) clearNode(node mq.NodeID) (groups []mq.GroupID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for g, k := range l.known {
		if k.Node == node {
			l.known[g] = Leader{"", k.Term}
			groups = append(groups, g)
		}
	}
	l.notifyLocked()
	return groups
}

// remove drops a group that is gone for good.
func (l *leaderTable) remove(g mq.GroupID) {
	l.mu.Lock()
	delete(l.known, g)
	l.notifyLocked()
	l.mu.Unlock()
}

func (l *leaderTable) notifyLocked() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// lookup returns the leader of g, and a channel that is closed when anything changes.
func (l *leaderTable) lookup(g mq.GroupID) (k Leader, ok bool, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k = l.known[g]
	return k, k.Node != "", l.changed
}

// groupsLedBy lists the groups that node leads.
func (l *leaderTable) groupsLedBy(node mq.NodeID) (groups []mq.GroupID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for g, k := range l.known {
		if k.Node == node {
			groups = append(groups, g)
		}
	}
	return groups
}
