package shard

import (
	"warren/broker/dispatch"
	"warren/internal/fields"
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

// undeliveredList is the list of one queue.
type undeliveredList struct {
	attempt uint64 // the queue's latest move; a later one voids the list
	ranges  []dispatch.Range
}

// resignation holds the lists that the leader of a term has left.
type resignation struct {
	term  uint64
	lists map[mq.QueueID]undeliveredList
}

// undeliveredLists receives and makes the lists.
type undeliveredLists struct {
	featureBase
	isFirstOfTerm bool                           // a term has further leaders if the cluster's role changes
	pending       map[mq.QueueID]undeliveredList // of the queues that have no leaderQueue yet
}

func (list undeliveredList) append(b []byte, id mq.QueueID) []byte {
	b = fields.AppendUint(fields.AppendUint(b, uint64(id)), list.attempt)
	b = fields.AppendUint(b, uint64(len(list.ranges)))
	for _, r := range list.ranges {
		b = fields.AppendUint(fields.AppendUint(b, uint64(r.First)), uint64(r.Last))
	}
	return b
}

// readUndeliveredList reads what follows the queue's ID.
func readUndeliveredList(p *fields.Reader) undeliveredList {
	list := undeliveredList{attempt: p.Uint()}
	for range p.Count() {
		list.ranges = append(list.ranges, dispatch.Range{First: mq.Seq(p.Uint()), Last: mq.Seq(p.Uint())})
	}
	return list
}

// listOf returns the list of a queue, with up to limit ranges.
func (ul *undeliveredLists) listOf(id mq.QueueID, limit int) undeliveredList {
	q, st := ul.l.queues[id], ul.state.Queue(id)
	switch {
	case st == nil || st.Count() == 0 || st.IsArriving() || st.Epoch() != 0: // with an epoch, the mark also decides which messages are kept
		return undeliveredList{}
	case q == nil:
		list := ul.pending[id]
		return undeliveredList{list.attempt, list.ranges[:min(limit, len(list.ranges))]}
	}
	return undeliveredList{st.Attempt(), q.dispatcher.Undelivered(st.Last(), limit)}
}

// inherit passes a queue's list, if there is one, to its dispatcher.
func (ul *undeliveredLists) inherit(q *leaderQueue) {
	list, st := ul.pending[q.id], ul.state.Queue(q.id)
	delete(ul.pending, q.id)
	if st != nil && st.Attempt() == list.attempt {
		q.dispatcher.InheritUndelivered(list.ranges, st)
	}
}

// Undelivered returns the body of a peer.CallUndelivered for a queue that has left in the given attempt, or nil.
func (s *Replica) Undelivered(id mq.QueueID, attempt uint64) (request []byte) {
	s.withActiveLeader(func(l *leader) {
		list := l.undelivered.listOf(id, undeliveredRangesMax)
		if list.attempt == attempt && len(list.ranges) > 0 {
			request = list.append(nil, id)
		}
	})
	return request
}

// receiveArriving handles a peer.CallUndelivered.
func (ul *undeliveredLists) receiveArriving(id mq.QueueID, p *fields.Reader) {
	if ul.assignedQueue(id) != nil {
		return // the move has ended; see endLostArrival
	}
	list, st := readUndeliveredList(p), ul.state.Queue(id)
	if p.Err() == nil && st != nil && st.IsArriving() && st.Attempt() == list.attempt {
		ul.pending[id] = list
	}
}

// encodeResignation returns the body of a peer.CallResigned.
func (ul *undeliveredLists) encodeResignation() []byte {
	body, limit := fields.AppendUint(nil, ul.l.term), undeliveredRangesMax
	for _, id := range ul.state.Queues() {
		list := ul.listOf(id, limit)
		if len(list.ranges) > 0 {
			body, limit = list.append(body, id), limit-len(list.ranges)
		}
	}
	return body
}

// Resigned receives the body of a peer.CallResigned.
func (s *Replica) Resigned(p *fields.Reader) {
	r := resignation{term: p.Uint(), lists: map[mq.QueueID]undeliveredList{}}
	for p.More() && p.Err() == nil {
		id := mq.QueueID(p.Uint())
		r.lists[id] = readUndeliveredList(p)
	}
	if p.Err() != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == nil {
		s.lastResignation = r
	} else {
		s.leader.undelivered.applyResignation(r)
	}
}

func (ul *undeliveredLists) applyResignation(r resignation) {
	if r.term+1 != ul.l.term || !ul.isFirstOfTerm || ul.l.opened {
		return
	}
	for id, list := range r.lists {
		ul.pending[id] = list
		q := ul.l.queues[id]
		if q != nil {
			ul.inherit(q)
		}
	}
}
