package shard

import (
	"container/heap"
	"slices"
	"sort"

	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// internalQueues serves the queues in which exchanges keep delayed messages or recent history.
type internalQueues struct{ featureBase }

// dispatchQueue releases the due messages of an internal queue, or trims its history.
func (iq *internalQueues) dispatchQueue(q *leaderQueue, st *queue.Queue) {
	switch q.rec.Role {
	case meta.RoleDelayed:
		iq.releaseDue(q, st)
	case meta.RoleRecentHistory:
		iq.trimHistory(q, st)
	case meta.RoleFanout:
		if _, ok := q.dispatcher.First(st); ok {
			iq.wakeFanout(q.id)
		}
	case meta.RoleCompacted:
		iq.l.compacted.dispatchQueue(q, st)
	}
	iq.l.requests.remove(q.id, listRequest, func(r request) bool { return r.detail.(func() bool)() })
	iq.l.policies.commitExits(q)
}

// An exchange of type x-delayed-message stores a message that has a delay, and routes it by x-delayed-type
// when the delay is over. The publisher's home node computes that wall clock time. The leader then
// publishes the message like a dead letter (broker/shard/handover), and removes it when its destination queues
// have it.
const (
	// delayedShownMax is how many delayed messages are listed at once.
	delayedShownMax = 1000
)

// delaySchedule orders the messages of a delayed exchange by due time, at 16 bytes each.
type delaySchedule struct {
	heap     delayHeap // not in heap order until sorted is set
	complete bool      // the heap includes all messages that were present when the term began
	sorted   bool
}

type delayHeap []delayedMessage

type delayedMessage struct {
	dueMs int64
	seq   mq.Seq
}

func (d delayHeap) Len() int           { return len(d) }
func (d delayHeap) Swap(i, j int)      { d[i], d[j] = d[j], d[i] }
func (d delayHeap) Less(i, j int) bool { return d[i].before(d[j]) }

// before orders by due time, then by publish order.
func (d delayedMessage) before(e delayedMessage) bool {
	return d.dueMs < e.dueMs || d.dueMs == e.dueMs && d.seq < e.seq
}

func (d *delayHeap) Push(x any) { *d = append(*d, x.(delayedMessage)) }

func (d *delayHeap) Pop() any {
	last := len(*d) - 1
	x := (*d)[last]
	*d = (*d)[:last]
	return x
}

func (d *delaySchedule) add(x delayedMessage) {
	if d.sorted {
		heap.Push(&d.heap, x)
		return
	}
	d.heap = append(d.heap, x)
}

func (iq *internalQueues) loadDelays(q *leaderQueue) *delaySchedule {
	d := &delaySchedule{}
	iq.l.scanBodies(q, func(seq mq.Seq, r *segment.Record) { d.heap = append(d.heap, delayedMessage{r.ExpiryMs, seq}) }, &d.complete)
	return d
}

// earliest returns the first n items in order. It examines at most 2n, regardless of the heap's size.
func (d delayHeap) earliest(n int) (all []delayedMessage) {
	if len(d) == 0 {
		return nil
	}
	next := []int{0} // indexes in d of the candidates (whose parents are in all), earliest first
	for len(next) > 0 && len(all) < n {
		at := next[0]
		all, next = append(all, d[at]), next[1:]
		for child := 2*at + 1; child <= 2*at+2 && child < len(d); child++ {
			next = slices.Insert(next, sort.Search(len(next), func(i int) bool { return d.Less(child, next[i]) }), child)
		}
	}
	return all
}

// releaseDue releases the messages that are due, and watches the next one.
func (iq *internalQueues) releaseDue(q *leaderQueue, st *queue.Queue) {
	if q.delays == nil {
		q.delays = iq.loadDelays(q)
	}
	d := q.delays
	if !d.complete {
		return // the queue is dispatched again when the scan ends
	}
	if !d.sorted {
		heap.Init(&d.heap)
		d.sorted = true
	}
	now := iq.nowMs()
	for len(d.heap) > 0 {
		next := d.heap[0]
		switch {
		case !st.Live(next.seq) || q.dispatcher.IsHeld(next.seq): // cancelled
			heap.Pop(&d.heap)
		case next.dueMs > now:
			iq.l.expiries.watchHead(q, next.dueMs)
			return
		case iq.l.exits.isThrottled(q): // the queue is dispatched again when earlier messages are removed
			iq.l.expiries.watchHead(q, 0)
			return
		default:
			heap.Pop(&d.heap)
			iq.release(q, next.seq)
		}
	}
	iq.l.expiries.watchHead(q, 0)
}

// release hands over a message whose delay is over. No policy affects the handover.
func (iq *internalQueues) release(q *leaderQueue, seq mq.Seq) {
	q.dispatcher.Withdraw(seq)
	iq.l.sender.Send(q.id, address.Delay(q.rec), []mq.Seq{seq})
}

// listDelayed serves CallDelayed. Released messages are not listed.
func (iq *internalQueues) listDelayed(a peer.Request, rec *meta.Queue, from mq.Seq) {
	q := iq.l.ensureQueue(rec)
	var out []peer.Delayed
	iq.serveListing(q, a, func() bool {
		st := iq.state.Queue(rec.ID)
		if st == nil {
			a.OK(peer.CallDelayed, out)
			return true
		}
		for seq, ok := st.Next(from); ok && len(out) < delayedShownMax; seq, ok = st.Next(seq + 1) {
			from = seq + 1
			if q.dispatcher.IsHeld(seq) {
				continue
			}
			if !iq.bodies.ResidentOrPrefetch(uint64(q.id), uint64(seq)) {
				from = seq
				return false
			}
			out = append(out, iq.describeDelayed(q, seq))
		}
		a.OK(peer.CallDelayed, out)
		return true
	})
}

func (iq *internalQueues) describeDelayed(q *leaderQueue, seq mq.Seq) peer.Delayed {
	r := iq.loadRecord(q, seq)
	c := mq.Content(r.Body)
	return peer.Delayed{
		Seq:        seq,
		DueMs:      r.ExpiryMs,
		Exchange:   string(c.Exchange()),
		RoutingKey: string(c.RoutingKey()),
		BodyBytes:  uint64(len(c.Body())),
	}
}

func (iq *internalQueues) listNextDue(a peer.Request, rec *meta.Queue, _ struct{}) {
	q := iq.l.ensureQueue(rec)
	var out []peer.Delayed
	var next []delayedMessage
	listed := false
	iq.serveListing(q, a, func() bool {
		st := iq.state.Queue(rec.ID)
		if st == nil {
			a.OK(peer.CallNextDue, out)
			return true
		}
		if !listed {
			if q.delays == nil || !q.delays.sorted {
				return false // releaseDue loads the due times
			}
			next, listed = q.delays.heap.earliest(delayedShownMax), true
		}
		for ; len(next) > 0; next = next[1:] {
			seq := next[0].seq
			if !st.Live(seq) || q.dispatcher.IsHeld(seq) {
				continue // it was removed or released meanwhile
			}
			if !iq.bodies.ResidentOrPrefetch(uint64(q.id), uint64(seq)) {
				return false
			}
			out = append(out, iq.describeDelayed(q, seq))
		}
		a.OK(peer.CallNextDue, out)
		return true
	})
	iq.l.markDirty(q)
}

// sendDelayed serves CallSendDelayed: it releases a message early. If the term ends before the release is
// committed, the delay continues.
func (iq *internalQueues) sendDelayed(a peer.Request, rec *meta.Queue, seq mq.Seq) {
	q, st := iq.l.ensureQueue(rec), iq.state.Queue(rec.ID)
	switch {
	case !iq.l.opened || iq.l.exits.isThrottled(q):
		a.TryAgain()
	case st == nil || !st.Live(seq) || q.dispatcher.IsHeld(seq):
		a.OK(peer.CallSendDelayed, false)
	default:
		iq.release(q, seq)
		a.OK(peer.CallSendDelayed, true)
	}
}

// cancelDelayed serves CallCancelDelayed, and responds after the removal is committed. A repeated request
// gets the response that the message is not waiting.
func (iq *internalQueues) cancelDelayed(a peer.Request, rec *meta.Queue, cancel peer.CancelDelayed) {
	seq, st := cancel.Seq, iq.state.Queue(rec.ID)
	switch {
	case !iq.l.opened:
		a.TryAgain()
		return
	case st == nil || !st.Live(seq) || iq.l.ensureQueue(rec).dispatcher.IsHeld(seq):
		a.OK(peer.CallCancelDelayed, false)
		return
	}
	q := iq.l.ensureQueue(rec)
	q.dispatcher.Withdraw(seq)
	q.removeToTrash(seq, mq.Purged, cancel.Trashing)
	iq.l.requests.add(q.id, cancelRequest, request{Request: a, key: uint64(seq)})
	iq.l.policies.commitExits(q)
}

// applySettled responds to the cancellations of the messages first..last.
func (iq *internalQueues) applySettled(q *leaderQueue, first, last mq.Seq) {
	if q.rec.Role == meta.RoleDelayed {
		settled := func(r request) bool { return first <= mq.Seq(r.key) && mq.Seq(r.key) <= last }
		iq.l.requests.respond(q.id, cancelRequest, settled, func(a peer.Request) { a.OK(peer.CallCancelDelayed, true) })
	}
}

// An exchange of type x-recent-history is a fanout that keeps copies of its latest messages, and gives
// them to each new binding.
const (
	// historyBytesMax bounds the history that a new binding gets; the latest messages are preferred.
	historyBytesMax = 16 << 20
)

// trimHistory drops the messages beyond an exchange's history length. The length is an exchange argument,
// which no policy changes, so every View that has the queue gives the same length.
func (iq *internalQueues) trimHistory(q *leaderQueue, st *queue.Queue) {
	keep := int64(arguments.HistoryDefault)
	if x := iq.host.View().Exchange(q.rec.VHost, q.rec.Name); x != nil {
		if n, ok := x.Args.Int(arguments.HistoryLength); ok {
			keep = n
		}
	}
	for int64(st.Count())-int64(q.dispatcher.Unacked()) > keep && q.dispatcher.Withdrawn() < iq.withdrawnMax() {
		seq, ok := q.dispatcher.First(st)
		if !ok {
			return
		}
		q.dispatcher.Withdraw(seq)
		q.remove(seq, mq.OverLength)
	}
}

// listRecent responds with the latest messages, oldest first.
func (iq *internalQueues) listRecent(a peer.Request, rec *meta.Queue, _ struct{}) {
	st := iq.state.Queue(rec.ID)
	if st == nil {
		a.Done()
		return
	}
	q := iq.l.ensureQueue(rec)
	var seqs []mq.Seq
	for seq, ok := st.Next(1); ok; seq, ok = st.Next(seq + 1) {
		if !q.dispatcher.IsHeld(seq) {
			seqs = append(seqs, seq)
		}
	}
	slices.Reverse(seqs)
	var recent []peer.Recent // the latest first
	size := 0
	iq.serveListing(q, a, func() bool {
		for ; len(seqs) > 0 && size <= historyBytesMax; seqs = seqs[1:] {
			if !iq.bodies.ResidentOrPrefetch(uint64(q.id), uint64(seqs[0])) {
				return false
			}
			if r, ok := iq.bodies.Get(uint64(q.id), uint64(seqs[0])); ok { // skip a message that was removed meanwhile
				size += len(r.Body)
				if size <= historyBytesMax {
					recent = append(recent, peer.Recent{Flags: r.Flags, Priority: r.Priority, Content: r.Body})
				}
			}
		}
		slices.Reverse(recent)
		a.OK(peer.CallRecent, recent)
		return true
	})
}

// listingsMax bounds a queue's requests that wait for bodies from disk.
const listingsMax = 16

// serveListing serves a request about messages that may be on disk. tryRespond either responds and returns
// true, or advances as far as it can and returns false, in which case the next dispatch calls it again.
func (iq *internalQueues) serveListing(q *leaderQueue, a peer.Request, tryRespond func() bool) {
	switch {
	case tryRespond():
	case len(iq.l.requests.list(q.id, listRequest)) >= listingsMax:
		a.TryAgain()
	default:
		iq.l.requests.add(q.id, listRequest, request{Request: a, detail: tryRespond})
	}
}
