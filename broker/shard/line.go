package shard

import (
	"slices"
	"time"

	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// A handover that a full queue refuses waits at its source (handover/line.go), and the source's group joins the
// queue's line. The leader keeps free places for the line, and offers them to the group that has waited longest.
// Other messages get only the places that the line does not need.
//
// After a refusal, the queue refuses the group's later handovers too, until it has offered places. They therefore
// cannot overtake the refused one. A line is not replicated: the sources repeat their Waits to each new leader.

// placesMax is the largest offer. It bounds how many messages of one group overtake an older one of another.
const placesMax = 512

// lines holds the lines of the leader's queues. A line may precede its queue's arrival in the View.
type lines struct {
	featureBase
	byQueue      map[mq.QueueID][]*lineEntry // no line is empty
	timerRunning bool
}

// lineEntry is one source group in a line.
type lineEntry struct {
	peer.Wait                   // its Round is 0 once it has got places
	node              mq.NodeID // the group's leader
	renewedAt         time.Time
	offered, admitted int64 // the unused and the used places of the latest offer
	// inherited is the number of places for which Since stays as the group's previous leader reported it. A new
	// leader does not know how long its messages have waited.
	inherited int64
}

// Wait handles a peer.FrameWait.
func (s *Replica) Wait(from mq.NodeID, p *fields.Reader) {
	w := peer.ReadWait(p)
	if p.Err() == nil {
		s.withActiveLeader(func(l *leader) { l.lengths.lines.update(from, w) })
	}
}

// Places handles a peer.FramePlaces.
func (s *Replica) Places(p *fields.Reader) {
	places := peer.ReadPlaces(p)
	if p.Err() == nil {
		s.withTerm(places.Term, func(l *leader) { l.sender.UsePlaces(places) })
	}
}

func (ls *lines) forget(q *leaderQueue) { delete(ls.byQueue, q.id) }

func (ls *lines) update(from mq.NodeID, w peer.Wait) {
	e := ls.ensureEntry(w.Queue, w.Source)
	if w.Term < e.Term {
		return
	}
	if w.Term > e.Term && e.Term != 0 {
		e.inherited = min(e.Messages, placesMax)
	}
	if e.inherited > 0 {
		w.Since = e.Since
	}
	if w.Term > e.Term || w.Round != 0 { // a repeated request is answered again, because the answer may have been lost
		e.offered, e.admitted = 0, 0
	}
	leaves := w.Messages == 0
	w.Messages = max(0, w.Messages-e.admitted)
	e.Wait, e.node, e.renewedAt = w, from, time.Now()
	ls.removeEntries(w.Queue, func(x *lineEntry) bool { return x == e && leaves })
	if ls.offerPlaces(w.Queue) && e.Round != 0 {
		ls.lane.Send(from, e.Answer(0))
	}
}

func (ls *lines) findEntry(id mq.QueueID, source uint64) *lineEntry {
	for _, e := range ls.byQueue[id] {
		if e.Source == source {
			return e
		}
	}
	return nil
}

func (ls *lines) ensureEntry(id mq.QueueID, source uint64) *lineEntry {
	e := ls.findEntry(id, source)
	if e == nil {
		e = &lineEntry{Wait: peer.Wait{Queue: id, Source: source, Since: time.Now()}, renewedAt: time.Now()}
		ls.byQueue[id] = append(ls.byQueue[id], e)
		ls.watchExpiry()
	}
	return e
}

func (ls *lines) removeEntries(id mq.QueueID, match func(*lineEntry) bool) {
	ls.byQueue[id] = slices.DeleteFunc(ls.byQueue[id], match)
	if len(ls.byQueue[id]) == 0 {
		delete(ls.byQueue, id)
	}
}

// watchExpiry periodically removes the groups that have stopped repeating their Wait.
func (ls *lines) watchExpiry() {
	if ls.timerRunning || len(ls.byQueue) == 0 {
		return
	}
	ls.timerRunning = true
	ls.l.after(peer.WaitRenewInterval, func() {
		for id := range ls.byQueue {
			ls.removeEntries(id, func(e *lineEntry) bool { return time.Since(e.renewedAt) > peer.WaitTerm })
			ls.offerPlaces(id)
		}
		ls.timerRunning = false
		ls.watchExpiry()
	})
}

// offerPlaces divides a queue's free places among its line, and answers the requests that get some. It follows each
// dispatch of the queue. It reports whether the places ran out.
func (ls *lines) offerPlaces(id mq.QueueID) (full bool) {
	line := ls.byQueue[id]
	if len(line) == 0 {
		return false
	}
	free, known := ls.freePlaces(id)
	if !known {
		return false
	}
	slices.SortStableFunc(line, func(a, b *lineEntry) int { return a.Since.Compare(b.Since) })
	for _, e := range line {
		free.reserveUpTo(e.offered, e.FirstBytes)
	}
	for _, e := range line {
		wanted := max(0, min(e.Messages, placesMax)-e.offered)
		count := free.reserveUpTo(wanted, e.FirstBytes)
		if free.limits.bytes >= 0 && e.FirstBytes > free.limits.bytes {
			wanted, count = 1, 1 // the limit has fallen; the source sets the message aside when it is refused
		}
		if count > 0 && e.Round != 0 {
			ls.lane.Send(e.node, e.Answer(count))
			e.offered, e.Round = count, 0
		}
		if count < wanted {
			return true
		}
	}
	return false
}

// freePlaces returns a queue's capacity, including what its line needs.
func (ls *lines) freePlaces(id mq.QueueID) (free capacity, known bool) {
	unlimited := capacity{limits: limitsOf(arguments.Rules{})}
	if ls.group.Streams() {
		return unlimited, true
	}
	q := ls.l.findQueue(id)
	if q == nil || q.awaitsSizes() || !ls.l.opened || ls.l.relocations.isInTransit(id) {
		return free, false
	}
	free = ls.l.lengths.capacityOf(q, false)
	if !q.rules.Refuse || free.buries {
		return unlimited, true
	}
	return free, true
}

// admit reserves a place for a message with the flag queue.WaitsInLine from a node, and reports whether it did.
// position is the queue's index in op.
func (ls *lines) admit(q *leaderQueue, r *capacity, from mq.NodeID, op *queue.Op, position int) bool {
	id, bodyBytes := op.Identity(), op.BodyBytes()
	e := ls.findEntry(q.id, id.Source)
	admitted := false
	switch {
	case e == nil:
		// An earlier leader may have refused the handover before this one.
		inOrder := q.length.inOrderSenders[id.Source] == from || ls.state.Queue(q.id).HasPredecessor(id, position)
		admitted = inOrder && r.tryReserve(bodyBytes)
	case e.node == from && e.offered > 0:
		admitted = r.reserveUpTo(1, bodyBytes) == 1
	}
	if !admitted {
		delete(q.length.inOrderSenders, id.Source)
		ls.addRefused(q.id, id.Source, bodyBytes)
		r.line = ls.byQueue[q.id]
		return false
	}
	if q.length.inOrderSenders == nil {
		q.length.inOrderSenders = map[uint64]mq.NodeID{}
	}
	q.length.inOrderSenders[id.Source] = from
	if e != nil {
		e.offered, e.admitted, e.Messages = e.offered-1, e.admitted+1, max(0, e.Messages-1)
		e.inherited = max(0, e.inherited-1)
	}
	return true
}

// addRefused withdraws the offer to a source, and keeps a place for its message until the source's Wait arrives.
func (ls *lines) addRefused(id mq.QueueID, source uint64, bodyBytes int64) {
	e := ls.ensureEntry(id, source)
	e.offered = 0
	if e.Term == 0 {
		e.Messages, e.FirstBytes = e.Messages+1, max(e.FirstBytes, bodyBytes)
	}
}
