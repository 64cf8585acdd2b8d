package shard

import (
	"slices"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// homes is what a leader knows about the nodes of its clients: which of them have resumed, and in which incarnation.
type homes struct {
	featureBase
	// announcedTo holds the nodes to which this leader was announced over their current connection. The leader
	// must not be announced twice, because the node's second report would omit the deliveries in transit.
	announcedTo      map[mq.NodeID]bool
	resumedNodes     map[mq.NodeID]mq.IncarnationID // nodes that have resumed, with their incarnations
	nodeOf           map[mq.IncarnationID]mq.NodeID // the destinations of deliveries
	renewalDeadlines map[mq.NodeID]time.Time        // live nodes whose incarnation has ended, and the deadline for their next one
	suspendIndex     map[mq.IncarnationID]uint64    // the metadata index at which an incarnation was suspended, until it resumes
	reportIndex      map[mq.NodeID]uint64           // the metadata index of each node's last full report
	origins          map[uint32]mq.NodeID           // by the node numbers in batches
	deadline         time.Time                      // when a new leader stops waiting for resumes
}

func newHomes() *homes {
	return &homes{
		announcedTo:      map[mq.NodeID]bool{},
		resumedNodes:     map[mq.NodeID]mq.IncarnationID{},
		nodeOf:           map[mq.IncarnationID]mq.NodeID{},
		renewalDeadlines: map[mq.NodeID]time.Time{},
		suspendIndex:     map[mq.IncarnationID]uint64{},
		reportIndex:      map[mq.NodeID]uint64{},
		origins:          map[uint32]mq.NodeID{},
	}
}

// connect announces the leader to a node, once for each connection.
func (hm *homes) connect(node mq.NodeID) {
	if !hm.announcedTo[node] {
		hm.announce(node)
	}
}

func (hm *homes) disconnect(node mq.NodeID) {
	hm.suspend(node)
	delete(hm.announcedTo, node)
}

func (hm *homes) announce(to mq.NodeID) {
	hm.announcedTo[to] = hm.lane.Send(to, peer.LeadFrame(hm.group, hm.l.term))
}

// suspend stops the deliveries to a node until it has resumed. Its waiting gets are retried, because its
// report could omit their responses.
func (hm *homes) suspend(id mq.NodeID) {
	hm.l.arrivals.resetNode(id)
	if incarnation, ok := hm.resumedNodes[id]; ok {
		delete(hm.resumedNodes, id)
		if incarnation == 0 {
			return
		}
		hm.suspendIndex[incarnation] = hm.host.View().Index()
		for _, q := range hm.l.queues {
			hm.l.requests.retryGets(q.id, sentBy(id))
			q.dispatcher.Suspend(incarnation, true)
		}
	}
}

func (hm *homes) extendDeadline() { hm.deadline = time.Now().Add(ResumeWait) }

// currentIncarnation returns a node's incarnation. Its batches may carry an earlier one.
func (hm *homes) currentIncarnation(node mq.NodeID, sender mq.IncarnationID) mq.IncarnationID {
	for incarnation, owner := range hm.nodeOf {
		if owner == node {
			return incarnation
		}
	}
	if incarnation, ok := hm.host.View().Incarnation(node); ok {
		return incarnation
	}
	return sender
}

// knowsAllConsumers reports whether every node has reported its consumers of a queue. Dispatch stops waiting
// for an unresponsive node, but a deletion must keep waiting. If a node sent its resume before it knew that
// the queue had moved here, it reports the consumers of that queue separately.
func (hm *homes) knowsAllConsumers(v *meta.View, q *leaderQueue) bool {
	rec := hm.residentQueue(v, q.id)
	if rec == nil || !hm.l.opened || len(hm.renewalDeadlines) > 0 {
		return false
	}
	for _, n := range v.Nodes() {
		incarnation, running := v.Incarnation(n.ID)
		if running && (hm.nodeOf[incarnation] != n.ID || hm.reportIndex[n.ID] < rec.Arrived && !slices.Contains(q.reportedNodes, n.ID)) {
			return false
		}
	}
	return true
}

// isNodeLost reports whether a node has ended, or is unreachable by any route. A removed node is lost as soon as
// it is disconnected: it cannot come back, and the lane keeps no time for it.
func (c *core) isNodeLost(id mq.NodeID) bool {
	if c.lane.DisconnectedFor(id) >= lostWait || c.lane.Dead(id) {
		return true
	}
	return id != c.lane.Self() && c.host.View().NodeByID(id) == nil && !slices.Contains(c.lane.Peers(), id)
}

// hasEnded reports whether an incarnation has ended. It returns false for an incarnation that is newer than
// the View, which may be a node's next one.
func hasEnded(v *meta.View, incarnation mq.IncarnationID) bool {
	_, alive := v.IncarnationNode(incarnation)
	return !alive && uint64(incarnation) <= v.Index()
}
