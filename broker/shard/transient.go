package shard

import (
	"slices"

	"warren/broker/admin/relocate"
	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// A transient queue ends with its node, unless it is moved to another node first (relocate.Evacuator). The
// leader of an in-memory group tracks which other nodes use each queue, because a queue that no other node may
// need is not moved.
//
// Once the node is stopping, a declare or a new consumer from another node must not succeed here. The
// requester repeats it until the queue has moved, or is deleted with the incarnation; a declare then creates
// a new queue. The node's own clients are served as usual, because their publishes may be waiting behind a
// declare.

// remoteUse records the requests for a transient queue that came from other nodes.
type remoteUse struct {
	nodes        []mq.NodeID // nodes that have declared the queue or asked to consume from it
	declareWaits bool        // a declare waits for the queue to move
}

// admitRemoteUse records a declare or a new consumer of a transient queue. It reports whether the request may
// be served; otherwise the requester must try again.
func (l *leader) admitRemoteUse(a peer.Request, q *leaderQueue) bool {
	if _, transient := l.group.Local(); !transient || a.From == l.lane.Self() {
		return true
	}
	if !slices.Contains(q.remoteUse.nodes, a.From) {
		q.remoteUse.nodes = append(q.remoteUse.nodes, a.From)
	}
	return l.stopping == nil || !l.stopping()
}

// admitDeclare is admitRemoteUse for a declare. A declare that has to wait takes effect after the consumers
// of this node have ended, so their end must not delete an auto-delete queue.
func (l *leader) admitDeclare(a peer.Request, q *leaderQueue, passive bool) bool {
	admitted := l.admitRemoteUse(a, q)
	if !admitted && !passive {
		q.remoteUse.declareWaits = true
	}
	return admitted
}

// SharedQueues returns the queues of an in-memory group that clients of other nodes use, or may use.
func (s *Replica) SharedQueues() (shared []relocate.SharedQueue) {
	s.withLeader(func(l *leader) {
		v := l.host.View()
		nodes := v.Nodes()
		for rec := range v.QueuesOf(l.group) {
			if rec.Exclusive || rec.Role != meta.ClientQueue || l.residentQueue(v, rec.ID) == nil {
				continue
			}
			x := relocate.SharedQueue{Record: rec, AnyNode: mayHaveUnknownUsers(v, rec)}
			if q := l.queues[rec.ID]; q != nil {
				x.Users, x.UsedHere = q.users(v, nodes, l.lane.Self())
			}
			if x.AnyNode || len(x.Users) > 0 {
				x.Ready = l.queueCounts(rec.ID).Ready
				shared = append(shared, x)
			}
		}
	})
	return shared
}

// mayHaveUnknownUsers reports whether clients of other nodes may need a queue, although they have not asked
// this leader for it:
//   - The declares of a queue that has moved here were recorded by its former node.
//   - A reconnecting client declares its exchange before its queue. If the queue ended in between, it would
//     take an auto-delete exchange with it, and the client's bind would fail. An auto-delete queue ends with
//     its consumer in any case.
func mayHaveUnknownUsers(v *meta.View, rec *meta.Queue) bool {
	if rec.Arrived != 0 {
		return true
	}
	if rec.AutoDelete {
		return false
	}
	for b := range v.BindingsToQueue(rec.VHost, rec.Name) {
		if x := v.Exchange(b.VHost, b.Source); x != nil && x.AutoDelete {
			return true
		}
	}
	return false
}

// users returns the other nodes that use the queue, those with receivers first, and whether self has a receiver.
func (q *leaderQueue) users(v *meta.View, nodes []*meta.Node, self mq.NodeID) (others []mq.NodeID, usedHere bool) {
	for _, n := range nodes {
		switch incarnation, running := v.Incarnation(n.ID); {
		case !running || !q.hasReceiver(incarnation):
		case n.ID == self:
			usedHere = true
		default:
			others = append(others, n.ID)
		}
	}
	return append(others, q.remoteUse.nodes...), usedHere
}

// hasReceiver reports whether a client of an incarnation consumes from the queue, or holds one of its messages.
func (q *leaderQueue) hasReceiver(incarnation mq.IncarnationID) bool {
	return slices.ContainsFunc(q.dispatcher.Keys(incarnation), func(k dispatch.Key) bool { return k != settledHolderKey(incarnation) })
}
