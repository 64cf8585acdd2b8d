package shard

import (
	"slices"
	"time"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/mq"
)

// A new leader stops waiting for the report of a stalled node after a moment. A client of that node may still be
// working on a key, so a keyed queue withholds the keys that may have been handed out until each node has reported,
// has crashed, or has lost its incarnation. A node closes the connections that hold keys before it can lose its
// incarnation; see session.keyLease.
//
// Meanwhile the leader removes no ready message of the queue, because that could release such a key.

// keyHolders finds out when the holders of all keys are known.
type keyHolders struct {
	featureBase
	uncertain []*leaderQueue // the queues that withhold keys; a timer is set unless it is empty
	askedAt   time.Time      // when the wait began, or the nodes were last asked to report again
}

// inherit withholds the keys of a new leaderQueue that a client may hold.
func (kh *keyHolders) inherit(q *leaderQueue, st *queue.Queue) {
	first, ok := st.Next(1)
	if q.keys == nil || !ok || first > st.HighWater() {
		return
	}
	q.dispatcher.WithholdInherited(true)
	kh.uncertain = append(kh.uncertain, q)
	if len(kh.uncertain) == 1 {
		kh.askedAt = time.Now()
		kh.l.after(lostNodePoll, kh.checkAll)
	}
}

func (kh *keyHolders) checkAll() {
	kh.uncertain = slices.DeleteFunc(kh.uncertain, func(q *leaderQueue) bool { return !kh.l.stillServes(q) || kh.areKnown(q) })
	if len(kh.uncertain) > 0 {
		kh.askAgainIfOverdue()
		kh.l.after(lostNodePoll, kh.checkAll)
	}
}

// askAgainIfOverdue requests a full report from the connected nodes that have sent none for a moved queue. A node
// that catches up from a snapshot may never see the move.
func (kh *keyHolders) askAgainIfOverdue() {
	if time.Since(kh.askedAt) < peer.DeadAfter {
		return
	}
	kh.askedAt = time.Now()
	for node := range kh.l.homes.resumedNodes {
		if slices.ContainsFunc(kh.uncertain, func(q *leaderQueue) bool { return !kh.hasReported(node, q) }) {
			kh.l.homes.suspend(node)
			kh.l.homes.announce(node)
		}
	}
}

func (kh *keyHolders) hasReported(node mq.NodeID, q *leaderQueue) bool {
	index, reported := kh.l.homes.reportIndex[node]
	return reported && index >= kh.l.arrivals.arrivedAt(q) || slices.Contains(q.reportedNodes, node)
}

// areKnown reports whether the leader knows every holder of a queue's keys. If so, it stops withholding them.
func (kh *keyHolders) areKnown(q *leaderQueue) bool {
	if !q.dispatcher.WithholdsInherited() {
		return true
	}
	view, anyEnded := kh.host.View(), false
	for _, n := range view.Nodes() {
		if kh.hasReported(n.ID, q) || kh.lane.Dead(n.ID) {
			continue
		}
		_, running := view.Incarnation(n.ID)
		if running {
			return false
		}
		anyEnded = true
	}
	if anyEnded {
		current, ok := kh.host.Held() // an old View may lack the node's next incarnation
		if !ok || current.View().Index() != view.Index() {
			return false
		}
	}
	q.dispatcher.WithholdInherited(false)
	kh.l.markDirty(q)
	return true
}
