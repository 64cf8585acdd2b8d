package shard

import (
	"warren/broker/peer"
	"warren/mq"
)

// The replicated high-water mark covers more messages than were delivered. A leader that gives up a queue, by moving it
// or by resigning, therefore tells its successor which ones it has not delivered, and those are not flagged as
// redelivered. The list is not replicated: if it is lost, the successor relies on the mark alone.
//
// This is safe, because a list is made after its sender's last delivery, and is used only if no leader can have
// delivered in between: by the leader under which the moved queue arrives, or by that of the very next term.

// undeliveredRangesMax bounds the ranges in one request.
const undeliveredRangesMax = 1 << 16

// undeliveredLists receives and makes the lists.
type undeliveredLists struct {
	featureBase
	isFirstOfTerm bool                            // a term has further leaders if the cluster's role changes
	pending       map[mq.QueueID]peer.Undelivered // of the queues that have no leaderQueue yet
}

// listOf returns the list of a queue, with up to limit ranges.
func (ul *undeliveredLists) listOf(id mq.QueueID, limit int) peer.Undelivered {
	q, st := ul.l.queues[id], ul.state.Queue(id)
	switch {
	case st == nil || st.Count() == 0 || st.IsArriving() || st.Epoch() != 0: // with an epoch, the mark also decides which messages are kept
		return peer.Undelivered{}
	case q == nil:
		list := ul.pending[id]
		return peer.Undelivered{Attempt: list.Attempt, Ranges: list.Ranges[:min(limit, len(list.Ranges))]}
	}
	return peer.Undelivered{Attempt: st.Attempt(), Ranges: q.dispatcher.Undelivered(st.Last(), limit)}
}

// inherit passes a queue's list, if there is one, to its dispatcher.
func (ul *undeliveredLists) inherit(q *leaderQueue) {
	list, st := ul.pending[q.id], ul.state.Queue(q.id)
	delete(ul.pending, q.id)
	if st != nil && st.Attempt() == list.Attempt {
		q.dispatcher.InheritUndelivered(list.Ranges, st)
	}
}

// Undelivered returns the list of a queue that has left in the given attempt. It may have no ranges.
func (s *Replica) Undelivered(id mq.QueueID, attempt uint64) (list peer.Undelivered) {
	s.withActiveLeader(func(l *leader) { list = l.undelivered.listOf(id, undeliveredRangesMax) })
	if list.Attempt != attempt {
		return peer.Undelivered{}
	}
	return list
}

func (ul *undeliveredLists) receiveArriving(a peer.Request, list peer.Undelivered) {
	if ul.assignedQueue(a.Queue) != nil {
		return // the move has ended; see endLostArrival
	}
	st := ul.state.Queue(a.Queue)
	if st != nil && st.IsArriving() && st.Attempt() == list.Attempt {
		ul.pending[a.Queue] = list
	}
}

func (ul *undeliveredLists) resignation() peer.Resignation {
	r, limit := peer.Resignation{Term: ul.l.term}, undeliveredRangesMax
	for _, id := range ul.state.Queues() {
		list := ul.listOf(id, limit)
		if len(list.Ranges) > 0 {
			r.Queues = append(r.Queues, peer.QueueUndelivered{Queue: id, Undelivered: list})
			limit -= len(list.Ranges)
		}
	}
	return r
}

// Resigned receives what another leader of the group has left.
func (s *Replica) Resigned(r peer.Resignation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == nil {
		s.lastResignation = r
	} else {
		s.leader.undelivered.applyResignation(r)
	}
}

func (ul *undeliveredLists) applyResignation(r peer.Resignation) {
	if r.Term+1 != ul.l.term || !ul.isFirstOfTerm || ul.l.opened {
		return
	}
	for _, list := range r.Queues {
		ul.pending[list.Queue] = list.Undelivered
		q := ul.l.queues[list.Queue]
		if q != nil {
			ul.inherit(q)
		}
	}
}
