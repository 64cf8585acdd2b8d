package shard

import (
	"cmp"
	"context"
	"slices"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// After a restart or a hang, a node can lead a group before it knows all of the group's queues. A queue that
// is missing from its View is therefore either deleted or not known yet. The queue's id, which encodes the
// metadata index of its declaration, distinguishes the two cases.

// aheadPoll is how often a leader checks whether its View has caught up with another node's.
const aheadPoll = 10 * time.Millisecond

const (
	// BehindMax is how long a leader's View may lack queues that other nodes know before the leader resigns.
	// The whole group waits meanwhile.
	BehindMax = 3 * time.Second
	// resignEvery is how often a lagging leader logs a warning and tries to transfer its leadership.
	resignEvery = 30 * time.Second
	// resignWait is the timeout of that transfer.
	resignWait = 5 * time.Second
)

// metadataLag defers the resumes of nodes whose metadata are newer than the leader's.
type metadataLag struct {
	featureBase
	aheadNodes map[mq.NodeID]*aheadNode
	resignAt   time.Time // the earliest time of the next leadership transfer
}

// aheadNode marks a node that has referred to a queue unknown here. The mark lasts until the leader is next
// announced to that node.
type aheadNode struct{ index uint64 } // index of a View that has all queues the node referred to

// missingIndex returns 0, unless v is too old to show a queue in this group. It then returns a later index that
// the View must reach.
func (c *core) missingIndex(v *meta.View, id mq.QueueID) uint64 {
	switch {
	case c.arrivedAfterView(v, id):
		return v.Index() + 1
	case meta.DeclaredAt(id) > v.Index():
		return meta.DeclaredAt(id)
	}
	return 0
}

// noteAhead marks a node as ahead if it has referred to a queue that v is too old to contain.
func (ml *metadataLag) noteAhead(v *meta.View, from mq.NodeID, id mq.QueueID) {
	index := ml.missingIndex(v, id)
	if index == 0 {
		return
	}
	if ml.aheadNodes[from] == nil {
		ml.aheadNodes[from] = &aheadNode{}
	}
	ml.aheadNodes[from].index = max(ml.aheadNodes[from].index, index)
}

// deferResume discards the resume of a node whose metadata are ahead. If the resume were applied, its
// consumers would be dropped as those of a deleted queue, and the node's settled messages would be delivered
// again. If it were kept, it could overtake a later resume. When the View has caught up, the leader is
// announced again, and the node sends a new resume. The node is suspended until then.
func (ml *metadataLag) deferResume(from mq.NodeID) {
	ml.l.homes.suspend(from)
	a := ml.aheadNodes[from]
	ml.l.after(aheadPoll, func() {
		switch {
		case ml.aheadNodes[from] != a: // the node's connection was lost, or the leader was announced to it again
		case a.index > ml.host.View().Index():
			ml.resignIfBehind(a.index)
			ml.deferResume(from)
		default:
			ml.forgetNode(from)
			ml.l.homes.announce(from)
		}
	})
}

// viewLag records since when the View has been older than index. It outlasts the term, so a node that is
// re-elected while still behind resigns at once.
type viewLag struct {
	index uint64
	since time.Time
}

// resignIfBehind transfers the leadership if the View has been older than index for too long. It prefers
// nodes with newer metadata.
func (ml *metadataLag) resignIfBehind(index uint64) {
	v, now := ml.host.View(), time.Now()
	if v.Index() >= ml.viewLag.index { // the View has reached the previously awaited index, so a new lag begins
		ml.viewLag = viewLag{index, now}
	}
	if now.Sub(ml.viewLag.since) < BehindMax || now.Before(ml.resignAt) {
		return
	}
	ml.resignAt = now.Add(resignEvery)
	ml.slog.Warn("transferring leadership because this node's metadata is out of date and consumers are waiting", "index", v.Index(), "want", index)
	var candidates []mq.NodeID
	if g := v.Group(ml.group); g != nil {
		connectedPeers := ml.lane.Peers()
		candidates = slices.DeleteFunc(slices.Clone(g.Replicas), func(id mq.NodeID) bool { return !slices.Contains(connectedPeers, id) })
	}
	slices.SortStableFunc(candidates, func(a, b mq.NodeID) int {
		return cmp.Compare(ml.knownIndex(b), ml.knownIndex(a))
	})
	go ml.transferLeadership(ml.log, candidates) // ends after resignWait
}

// knownIndex returns the newest View index that a node is known to have, or 0 if it is not ahead.
func (ml *metadataLag) knownIndex(id mq.NodeID) uint64 {
	if a := ml.aheadNodes[id]; a != nil {
		return a.index
	}
	return 0
}

// transferLeadership tries the candidates in order. It runs without mu.
func (ml *metadataLag) transferLeadership(log peer.GroupLog, candidates []mq.NodeID) {
	ctx, cancel := context.WithTimeout(context.Background(), resignWait)
	defer cancel()
	for _, candidate := range candidates {
		err := log.TransferTo(ctx, string(candidate))
		if err == nil {
			return
		}
		ml.slog.Info("leadership transfer failed", "to", candidate, "err", err)
	}
}

// forgetNode stops waiting for the View of a node.
func (ml *metadataLag) forgetNode(id mq.NodeID) {
	if ml.aheadNodes[id] != nil {
		delete(ml.aheadNodes, id)
		ml.l.homes.extendDeadline()
	}
}
