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
// leader of an in-memory group tracks which other nodes use each queue, because only those queues are moved.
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
	if !admitted && !passive && l.host.View().Level() >= meta.LevelEvacuation {
		q.remoteUse.declareWaits = true
	}
	return admitted
}

// SharedQueues returns the queues of an in-memory group that clients of other nodes have declared or consume.
func (s *Replica) SharedQueues() (shared []relocate.SharedQueue) {
	s.withLeader(func(l *leader) {
		v := l.host.View()
		nodes := v.Nodes()
		for id, q := range l.queues {
			rec := l.residentQueue(v, id)
			if rec == nil || rec.Exclusive {
				continue
			}
			x := relocate.SharedQueue{Record: rec}
			for _, n := range nodes {
				switch incarnation, running := v.Incarnation(n.ID); {
				case !running || !q.hasReceiver(incarnation):
				case n.ID == l.lane.Self():
					x.UsedHere = true
				default:
					x.Users = append(x.Users, n.ID)
				}
			}
			if x.Users = append(x.Users, q.remoteUse.nodes...); len(x.Users) > 0 {
				x.Ready = l.queueCounts(id).Ready
				shared = append(shared, x)
			}
		}
	})
	return shared
}

// hasReceiver reports whether a client of an incarnation consumes from the queue, or holds one of its messages.
func (q *leaderQueue) hasReceiver(incarnation mq.IncarnationID) bool {
	return slices.ContainsFunc(q.dispatcher.Keys(incarnation), func(k dispatch.Key) bool { return k != settledHolderKey(incarnation) })
}
