package shard

import (
	"maps"
	"time"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// A new leader delivers nothing until it knows which messages clients hold; otherwise it would deliver those
// messages to other consumers. It waits for a report (a resume) from every node that can send one.

const (
	// ResumeWait is how long a new leader waits for the nodes' reports before it redelivers unclaimed
	// messages.
	ResumeWait = 2 * time.Second
	// lostWait is how long a leader waits for a disconnected node. It is long enough to relay traffic around
	// a broken connection, and short enough to have elapsed by the end of an election caused by a hung node.
	lostWait = 400 * time.Millisecond
	// nextIncarnationWait is how long a node may take to report under its next incarnation.
	nextIncarnationWait = 10 * time.Second
	// lostNodePoll is how often a leader checks whether an awaited node is lost.
	lostNodePoll = 50 * time.Millisecond
)

// resumes applies the nodes' reports and the ends of their incarnations, and decides when dispatch begins.
type resumes struct {
	featureBase
	awaitedNodes map[mq.NodeID]bool // nodes that have not resumed yet
}

// start announces the leader, and begins the wait for the nodes' reports.
func (rs *resumes) start() {
	rs.l.homes.extendDeadline()
	for _, node := range append(rs.lane.Peers(), rs.lane.Self()) {
		rs.awaitedNodes[node] = true
		rs.l.homes.connect(node)
	}
	view := rs.host.View()
	for _, n := range view.Nodes() { // also await a node that disconnected a moment ago, because its clients are still running
		if _, running := view.Incarnation(n.ID); running && !rs.isNodeLost(n.ID) {
			rs.awaitedNodes[n.ID] = true
		}
	}
	rs.l.after(lostNodePoll, rs.checkDeadline)
}

// Resume receives a node's report of all its consumers and unacknowledged messages.
func (s *Replica) Resume(from mq.NodeID, r peer.Resume) {
	s.withTerm(r.Term, func(l *leader) { l.resumes.applyReport(from, r.Incarnation, r.Index, r.Consumers, r.Held) })
}

// applyReport applies a node's report of all its consumers, made at metadata index reportIndex.
func (rs *resumes) applyReport(from mq.NodeID, incarnation mq.IncarnationID, reportIndex uint64, consumers []peer.Attachment, held []peer.Unacked) {
	view := rs.host.View()
	for i := range consumers {
		rs.l.lag.noteAhead(view, from, consumers[i].Queue)
	}
	for i := range held {
		rs.l.lag.noteAhead(view, from, held[i].Queue)
	}
	if a := rs.l.lag.aheadNodes[from]; a != nil {
		rs.slog.Warn("waiting for the metadata: a peer reported queues that this node does not know yet", "peer", from, "index", view.Index(), "want", a.index)
		rs.l.lag.deferResume(from)
		return
	}
	if incarnation != 0 && hasEnded(view, incarnation) {
		rs.awaitNextIncarnation(from)
		return
	}
	arriving := maps.Clone(rs.l.arrivals.awaitedNodes)
	rs.l.arrivals.markAllReported(from, reportIndex)
	if incarnation == 0 { // the node has just started, and has neither consumers nor an incarnation yet
		consumers, held = nil, nil
	}
	rs.registerIncarnation(from, incarnation)
	rs.l.homes.reportIndex[from] = reportIndex
	reported := map[dispatch.Key]bool{}
	for _, a := range consumers {
		rec := rs.residentQueue(view, a.Queue)
		if rec == nil {
			continue // the queue was deleted or moved; the node learns that from its own metadata
		}
		a.Incarnation = incarnation
		reported[a.Key] = true
		rs.l.consumers.reattach(rs.l.ensureQueue(rec), &a, from)
	}
	heldByQueue := rs.groupHeld(view, held)
	for id, q := range rs.l.queues {
		rs.l.requests.retryGets(id, sentBy(from)) // before reconciling: the report cannot list a message that a get takes later
		if incarnation != 0 {
			rs.l.consumers.reconcile(q, incarnation, reported, heldByQueue[id])
		}
		// A starting node has old metadata but holds no messages, so it must not pause the queues that moved earlier.
		// A queue that is arriving now keeps waiting, because the node may have got consumers since this report.
		if incarnation != 0 || arriving[id] != nil {
			rs.l.arrivals.awaitNode(q, from)
		}
		rs.l.deletions.autoDeleteIfUnused(q)
	}
	delete(rs.awaitedNodes, from)
	rs.openIfResumed()
}

func (rs *resumes) groupHeld(view *meta.View, held []peer.Unacked) map[mq.QueueID]map[mq.ConsumerID]peer.Unacked {
	heldByQueue := map[mq.QueueID]map[mq.ConsumerID]peer.Unacked{}
	for _, h := range held {
		if rec := rs.residentQueue(view, h.Queue); rec != nil {
			rs.l.ensureQueue(rec)
			if heldByQueue[h.Queue] == nil {
				heldByQueue[h.Queue] = map[mq.ConsumerID]peer.Unacked{}
			}
			heldByQueue[h.Queue][h.Consumer] = h
		}
	}
	return heldByQueue
}

// awaitNextIncarnation handles a live node whose incarnation has ended because the node was unreachable for
// too long. Its clients keep their messages until it reports under its next incarnation. The node is
// suspended meanwhile, because that report might omit deliveries in transit.
func (rs *resumes) awaitNextIncarnation(node mq.NodeID) {
	rs.l.homes.suspend(node)
	deadline := time.Now().Add(nextIncarnationWait)
	rs.l.homes.renewalDeadlines[node] = deadline
	if !rs.l.opened {
		rs.awaitedNodes[node], rs.l.homes.deadline = true, time.Now().Add(ResumeWait)
	}
	rs.l.after(lostNodePoll, func() { rs.checkNextIncarnation(node, deadline) })
}

// checkNextIncarnation ends the wait begun by awaitNextIncarnation if the node is lost or the deadline has
// passed.
func (rs *resumes) checkNextIncarnation(node mq.NodeID, deadline time.Time) {
	if rs.l.homes.renewalDeadlines[node] != deadline {
		return
	}
	if !rs.isNodeLost(node) && time.Now().Before(deadline) {
		rs.l.after(lostNodePoll, func() { rs.checkNextIncarnation(node, deadline) })
		return
	}
	delete(rs.l.homes.renewalDeadlines, node)
	for incarnation, owner := range rs.l.homes.nodeOf {
		if owner == node {
			rs.dropIncarnation(incarnation)
		}
	}
}

// registerIncarnation records a node's incarnation, and drops an earlier one that ended with its process. A
// node that has no incarnation yet reports 0. Incarnation 0 gets no entry in nodeOf, because withdrawn
// messages are held under 0 and would be requeued when the node gets an incarnation.
func (rs *resumes) registerIncarnation(from mq.NodeID, incarnation mq.IncarnationID) {
	_, renewing := rs.l.homes.renewalDeadlines[from]
	delete(rs.l.homes.renewalDeadlines, from)
	for old, node := range rs.l.homes.nodeOf {
		switch {
		case node != from || old == incarnation:
		case renewing && incarnation != 0:
			delete(rs.l.homes.nodeOf, old)
			delete(rs.l.homes.suspendIndex, old)
			for _, q := range rs.l.queues {
				q.dispatcher.RenameIncarnation(old, incarnation)
			}
		default:
			rs.dropIncarnation(old)
		}
	}
	rs.l.homes.resumedNodes[from] = incarnation
	if incarnation == 0 {
		return
	}
	rs.l.homes.nodeOf[incarnation] = from
	delete(rs.l.homes.suspendIndex, incarnation)
	for _, q := range rs.l.queues {
		q.dispatcher.Suspend(incarnation, false)
	}
}

// dropIncarnation ends the consumers of an incarnation. They may have ended at any time since the incarnation
// was suspended, so their end must not auto-delete a queue that was declared after the suspension.
func (rs *resumes) dropIncarnation(incarnation mq.IncarnationID) {
	endedAt, suspended := rs.l.homes.suspendIndex[incarnation]
	if !suspended {
		endedAt = rs.host.View().Index()
	}
	delete(rs.l.homes.nodeOf, incarnation)
	delete(rs.l.homes.suspendIndex, incarnation)
	for _, q := range rs.l.queues {
		before := q.dispatcher.Consumers()
		rs.l.returns.countIncarnationReturns(q, incarnation)
		q.dispatcher.DropIncarnation(incarnation)
		rs.l.markDirty(q)
		if q.dispatcher.Consumers() < before {
			q.noteConsumerEnd(endedAt)
		}
		rs.l.deletions.autoDeleteIfUnused(q)
	}
}

// IncarnationEnded handles the end of a node's incarnation in the metadata.
func (s *Replica) IncarnationEnded(incarnation mq.IncarnationID) {
	s.withActiveLeader(func(l *leader) { l.resumes.endIncarnation(incarnation) })
}

func (rs *resumes) endIncarnation(incarnation mq.IncarnationID) {
	if node, ok := rs.l.homes.nodeOf[incarnation]; ok && rs.l.homes.resumedNodes[node] == incarnation {
		rs.awaitNextIncarnation(node) // the node is still connected
		return
	}
	rs.dropIncarnation(incarnation)
}

func (rs *resumes) stopAwaitingLostNodes() {
	for id := range rs.awaitedNodes {
		if rs.isNodeLost(id) {
			delete(rs.awaitedNodes, id)
		}
	}
	rs.openIfResumed()
}

// checkDeadline starts dispatch without the reports that are overdue. It keeps waiting for a node whose
// metadata are ahead of the leader's: that node has responded, and its messages must not be redelivered.
func (rs *resumes) checkDeadline() {
	if rs.l.opened {
		return
	}
	rs.stopAwaitingLostNodes()
	if !rs.l.opened && len(rs.l.lag.aheadNodes) == 0 && time.Now().After(rs.l.homes.deadline) {
		rs.slog.Warn("some nodes did not report their unacknowledged messages; resuming delivery without them", "term", rs.l.term, "missing_nodes", len(rs.awaitedNodes))
		clear(rs.awaitedNodes)
		rs.openIfResumed()
	}
	if !rs.l.opened {
		rs.l.after(lostNodePoll, rs.checkDeadline)
	}
}

func (rs *resumes) openIfResumed() {
	if rs.l.opened || len(rs.awaitedNodes) > 0 {
		return
	}
	rs.l.opened = true
	rs.slog.Debug("dispatching", "term", rs.l.term, "queues", len(rs.l.queues))
	rs.l.activateQueues()
	rs.l.relocator.resolveAllAway()
	for _, q := range rs.l.queues {
		rs.l.markDirty(q)
		rs.l.deletions.autoDeleteIfUnused(q)
	}
	rs.l.batches.proposeDeferredUntilOpen()
}

// watchDisconnected stops waiting for a node's reports if it stays unreachable.
func (rs *resumes) watchDisconnected(node mq.NodeID) {
	rs.l.after(lostNodePoll, func() {
		switch {
		case rs.l.homes.announcedTo[node]:
		case rs.isNodeLost(node):
			rs.l.arrivals.markAllReported(node, ^uint64(0))
		default:
			rs.watchDisconnected(node)
		}
	})
}
