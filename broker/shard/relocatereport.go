package shard

import (
	"cmp"
	"slices"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// After a queue has moved here from another group, each node reports its consumers of that queue and the
// messages that they hold. The queue delivers nothing until all nodes have reported or ResumeWait has
// elapsed. A "full report" is a node's resume, which covers all queues of the group.

// arrivals collects the nodes' reports for queues that have moved to this group.
type arrivals struct {
	featureBase
	reportIndex      map[mq.NodeID]uint64              // the metadata index of a node's full report; 0 while it is suspended
	reportGeneration map[mq.NodeID]uint64              // incremented whenever the node's reportIndex changes
	awaitedNodes     map[mq.QueueID]map[mq.NodeID]bool // nodes that have not reported their consumers of a moved queue
	deferredReports  []*queueReport                    // reports on queues that are not in the View yet
}

func newArrivals() *arrivals {
	return &arrivals{reportIndex: map[mq.NodeID]uint64{}, reportGeneration: map[mq.NodeID]uint64{}, awaitedNodes: map[mq.QueueID]map[mq.NodeID]bool{}}
}

// isAwaited reports whether a moved queue waits for reports.
func (ar *arrivals) isAwaited(id mq.QueueID) bool { return len(ar.awaitedNodes[id]) > 0 }

// awaitReports pauses a queue that has arrived from another group. It waits for each node whose full
// report was made before that node knew of the arrival.
func (ar *arrivals) awaitReports(q *leaderQueue, resumedNodes map[mq.NodeID]mq.IncarnationID) {
	v := ar.host.View()
	for node := range resumedNodes {
		ar.awaitNode(q, node)
	}
	for _, n := range v.Nodes() { // also await nodes that disconnected only a moment ago
		if _, running := v.Incarnation(n.ID); running && !ar.isNodeLost(n.ID) {
			ar.awaitNode(q, n.ID)
		}
	}
}

// unknownArrival is an arrival index higher than any that a node can report. Only the index recorded for a
// lost node exceeds it.
const unknownArrival = ^uint64(0) - 1

// arrivedAt returns the metadata index at which a queue moved to this group, or 0 if it has always been here.
// If the View is older than the queue's last move attempt, it returns unknownArrival, because that View may
// show the queue here from before an earlier move.
func (ar *arrivals) arrivedAt(q *leaderQueue) uint64 {
	st := ar.state.Queue(q.id)
	if st == nil || st.Attempt() == 0 {
		return q.rec.Arrived
	}
	v := ar.host.View()
	if v.Index() < meta.AttemptedAt(st.Attempt()) || ar.arrivedAfterView(v, q.id) {
		return unknownArrival
	}
	return cmp.Or(ar.residentQueue(v, q.id), q.rec).Arrived
}

// awaitNode makes a queue wait for a node's report, unless the node's full report already covers the queue.
func (ar *arrivals) awaitNode(q *leaderQueue, node mq.NodeID) {
	if ar.reportIndex[node] >= ar.arrivedAt(q) {
		return
	}
	awaited := ar.awaitedNodes[q.id]
	if awaited == nil {
		awaited = map[mq.NodeID]bool{}
		ar.awaitedNodes[q.id] = awaited
		ar.l.after(ResumeWait, func() {
			if len(awaited) > 0 {
				ar.endWait(q.id)
				ar.l.markDirty(q)
			}
		})
	}
	awaited[node] = true
}

// recheckAwaited ends a queue's wait for the nodes that were awaited only because its arrival was unknown.
func (ar *arrivals) recheckAwaited(q *leaderQueue) {
	for node := range ar.awaitedNodes[q.id] {
		if ar.reportIndex[node] >= ar.arrivedAt(q) {
			ar.markReported(q.id, node)
			ar.l.markDirty(q)
		}
	}
}

func (ar *arrivals) markReported(id mq.QueueID, node mq.NodeID) {
	if awaited := ar.awaitedNodes[id]; awaited != nil {
		delete(awaited, node)
		if len(awaited) == 0 {
			ar.endWait(id)
		}
	}
}

// endWait ends the wait for the reports on a moved queue.
func (ar *arrivals) endWait(id mq.QueueID) {
	delete(ar.awaitedNodes, id)
	ar.l.readmitsBatches = true
}

// resetNode records that a node will send a new full report.
func (ar *arrivals) resetNode(node mq.NodeID) {
	ar.reportGeneration[node]++
	ar.reportIndex[node] = 0
}

// markAllReported records a node's full report at a metadata index, or the loss of the node.
func (ar *arrivals) markAllReported(node mq.NodeID, index uint64) {
	ar.reportGeneration[node]++
	ar.reportIndex[node] = index
	for id := range ar.awaitedNodes {
		ar.markReported(id, node)
		ar.l.markDirtyByID(id)
	}
}

type queueReport struct {
	from        mq.NodeID
	incarnation mq.IncarnationID
	queue       mq.QueueID
	consumers   []peer.Attachment
	held        []peer.Unacked
	returns     []peer.MovedReturn
	generation  uint64 // the node's arrivals.reportGeneration when the report arrived
}

// applyReturnToDeferred removes returned messages from the deferred reports, because the node will not return
// them again.
func (ar *arrivals) applyReturnToDeferred(incarnation mq.IncarnationID, u *peer.Unacked) {
	for _, x := range ar.deferredReports {
		if x.incarnation != incarnation || x.queue != u.Queue {
			continue
		}
		for i := range x.held {
			if h := &x.held[i]; h.Consumer == u.Consumer {
				h.Remove(u.Seqs)
			}
		}
	}
}

// ResumeQueue receives a node's consumers and unacknowledged messages of a queue that has moved here.
func (s *Replica) ResumeQueue(from mq.NodeID, r peer.Relocated) {
	s.withTerm(r.Term, func(l *leader) {
		l.resumes.applyQueueReport(&queueReport{
			from:        from,
			incarnation: r.Incarnation,
			queue:       r.Queue,
			consumers:   r.Consumers,
			held:        r.Held,
			returns:     r.Returns,
			generation:  l.arrivals.reportGeneration[from],
		})
	})
}

// applyQueueReport applies a report, or defers it until the View has its queue.
func (rs *resumes) applyQueueReport(x *queueReport) {
	ar := rs.l.arrivals
	if rs.l.homes.resumedNodes[x.from] != x.incarnation || ar.reportGeneration[x.from] != x.generation {
		return // a later full report supersedes this one
	}
	v := rs.host.View()
	rec := rs.residentQueue(v, x.queue)
	if rec == nil {
		if rs.arrivedAfterView(v, x.queue) || meta.DeclaredAt(x.queue) > v.Index() {
			ar.deferredReports = append(ar.deferredReports, x)
			rs.l.after(aheadPoll, func() {
				ar.deferredReports = slices.DeleteFunc(ar.deferredReports, func(y *queueReport) bool { return y == x })
				rs.applyQueueReport(x)
			})
		}
		return
	}
	q, reported, heldByConsumer := rs.l.ensureQueue(rec), map[dispatch.Key]bool{}, map[mq.ConsumerID]peer.Unacked{}
	for _, a := range x.consumers {
		a.Incarnation = x.incarnation
		reported[a.Key] = true
		rs.l.consumers.reattach(q, &a, x.from)
	}
	for _, h := range x.held {
		heldByConsumer[h.Consumer] = h
	}
	rs.l.consumers.reconcile(q, x.incarnation, reported, heldByConsumer)
	if st := rs.state.Queue(q.id); st != nil {
		for _, r := range x.returns { // apply the returns before any dispatch, so that the messages keep their positions
			k := dispatch.Key{Incarnation: x.incarnation, Consumer: r.Consumer}
			q.dispatcher.Claim(k, r.Seqs, st)
			rs.l.settlements.handleReturn(q, r.How, k, r.Seqs)
		}
	}
	ar.markReported(x.queue, x.from)
	q.reportedNodes = append(q.reportedNodes, x.from)
	rs.l.deletions.autoDeleteIfUnused(q)
}

// updateDeferred changes a consumer in the reports that are not processed yet, because its node sends each change
// only once.
func (ar *arrivals) updateDeferred(k dispatch.Key, update func(*peer.Attachment)) {
	for _, x := range ar.deferredReports {
		for i := range x.consumers {
			if c := &x.consumers[i]; x.incarnation == k.Incarnation && c.Key.Consumer == k.Consumer {
				update(c)
			}
		}
	}
}
