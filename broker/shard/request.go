package shard

import (
	"slices"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// Serve handles a request to this group's leader.
func (s *Replica) Serve(a peer.Request, kind byte, p *fields.Reader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == nil {
		a.NotLeader()
		return
	}
	s.leader.receiveRequest(a, kind, p)
	s.leader.dispatch()
}

func (l *leader) receiveRequest(a peer.Request, kind byte, p *fields.Reader) {
	id := mq.QueueID(p.Uint())
	if kind == peer.CallAttach {
		l.consumers.pauseIfNoCredit(id, *p)
	}
	if kind == peer.CallDetach {
		l.proposer.Flush() // a worker that has left should not have its work repeated after a crash
	}
	w := l.waiters.postpone(id, a, kind, p.Rest())
	if w == nil {
		l.serveRequest(a, kind, id, p)
		return
	}
	body := slices.Clone(p.Rest())
	w.proceed = func() { l.serveRequest(a, kind, id, new(fields.Read(body))) }
}

func (l *leader) serveRequest(a peer.Request, kind byte, id mq.QueueID, p *fields.Reader) {
	view := l.host.View()
	rec := view.QueueByID(id)
	switch {
	case p.Err() != nil:
		a.Fail(peer.ErrFrame)
	case kind == peer.CallVerify:
		peer.ServeVerify(a, l.log)
	case kind == peer.CallStored:
		l.dependencies.serveStored(a, p)
	case kind == peer.CallNeed:
		l.dependencies.receive(p)
	case kind == peer.CallMirror:
		l.serveMirror(a, p)
	case kind == peer.CallTrash:
		l.trashRequests.serve(a, id, p)
	case l.passive:
		l.servePassive(a, kind, rec, p)
	case kind == peer.CallBarrier && (!l.opened || l.arrivedAfterView(view, id)):
		a.TryAgain() // the queue's consumers are not known yet
	case kind == peer.CallBarrier && p.More() && p.Bool() && rec != nil && !l.state.IsClosed(id) && !l.isServable(view, id):
		a.TryAgain() // a client waits for the deliveries that the queue makes after its move
	case kind == peer.CallBarrier:
		a.OK(nil)
	case kind == peer.CallWithdraw:
		call := p.Uint()
		l.requests.retryGets(id, func(get request) bool { return get.From == a.From && get.ID == call })
		a.OK(nil)
	case kind == peer.CallArrival:
		l.transactions.serveArrival(a, id, p)
	case kind == peer.CallListWaiting:
		l.serveListWaiting(a, p)
	case kind == peer.CallDropWaiting:
		l.serveDropWaiting(a, p)
	case kind == peer.CallUndelivered:
		l.undelivered.receiveArriving(id, p)
	case kind == peer.CallStep:
		l.relocator.serveStep(a, id, p)
	case rec == nil && meta.DeclaredAt(id) > view.Index():
		a.TryAgain() // the queue is declared, but this node has not applied the declaration yet
	case rec == nil:
		a.Fail(mq.Errorf(mq.NotFound, "queue was deleted"))
	case l.state.IsClosed(id):
		l.closings.continueClosing(id)
		a.TryAgain() // retried until the queue has left the metadata; a declare then creates a new queue
	case !l.isServable(view, id):
		a.TryAgain() // the requester looks up the queue's group again
	case rec.Role != meta.ClientQueue && !l.log.Lease():
		a.TryAgain() // another leader may have committed later entries
	case rec.Role == meta.RoleCompacted:
		l.compacted.serveRequest(a, kind, rec, p)
	case rec.Role != meta.ClientQueue:
		l.internalQueues.serveRequest(a, kind, rec, p)
	case kind == peer.CallStream:
		l.serveStream(a, rec, p)
	case kind == peer.CallStat:
		l.serveStat(a, rec, p)
	case (kind == peer.CallPurge || kind == peer.CallRemove || kind == peer.CallBrowse) && !l.isUpToDate():
		a.TryAgain()
	case kind == peer.CallAttach:
		l.consumers.serveAttach(a, rec, p)
	case kind == peer.CallDetach:
		l.serveDetach(a, rec, p)
	case kind == peer.CallGet:
		l.deliveries.serveGet(a, rec, p)
	case kind == peer.CallPurge:
		l.servePurge(a, rec, p)
	case kind == peer.CallBrowse:
		l.serveBrowse(a, rec, p)
	case kind == peer.CallMove:
		l.moves.serveMove(a, l.ensureQueue(rec), nil, p)
	case kind == peer.CallDiscard:
		l.moves.serveMove(a, l.ensureQueue(rec), new(queue.ReadTrashing(p)), p)
	case kind == peer.CallRequireView:
		l.pauses.serve(a, rec, p)
	case kind == peer.CallCapacity:
		l.lengths.serveCapacity(a, rec, p)
	case kind == peer.CallDemand:
		l.demands.serve(a, rec, p)
	case kind == peer.CallRemove:
		l.deletions.serveDelete(a, rec, p)
	default:
		a.Fail(peer.ErrFrame)
	}
}

// isServable reports whether a queue is in this group and not in transit. For a moved queue it first creates
// the leaderQueue, because that starts the wait for the nodes' reports.
func (l *leader) isServable(v *meta.View, id mq.QueueID) bool {
	rec := l.residentQueue(v, id)
	if rec != nil && rec.Arrived != 0 {
		l.ensureQueue(rec)
	}
	return rec != nil && !l.relocations.isInTransit(id)
}

// isUpToDate reports whether this leader knows the current messages and consumers of its queues: all nodes
// have resumed, and no other node can have committed later entries.
func (l *leader) isUpToDate() bool { return l.opened && l.log.Lease() }

func (l *leader) serveStat(a peer.Request, rec *meta.Queue, p *fields.Reader) {
	if q := l.queues[rec.ID]; q != nil && q.deleting {
		a.TryAgain() // retried until the queue is deleted; a declare then creates a new queue
		return
	}
	declares, deletes, passive := p.Bool(), p.Bool(), p.Bool()
	if p.Err() != nil {
		a.Fail(peer.ErrFrame)
		return
	}
	if declares && !l.passive { // a declare counts as use of the queue, even if the request must be retried
		q := l.ensureQueue(rec)
		if !passive {
			q.use.consumerEnded, q.use.retryPending = false, false // the client regards the queue as new, so no pending auto-deletion may proceed
			if q.dispatcher.Consumers() == 0 {
				q.use.lastUse = useDeclare
			}
		}
		l.queueTTL.restart(q)
		if !l.admitDeclare(a, q, passive) {
			a.TryAgain() // retried until the queue has moved or is deleted
			return
		}
	}
	if !l.isUpToDate() {
		a.TryAgain()
		return
	}
	st := l.queueCounts(rec.ID)
	if l.streams != nil { // done only here, because statistics must not count a stream's length as a backlog
		stats := l.streams.Stats(rec.ID)
		st.Ready = stats.MessagesFrom(0)
	}
	response := fields.AppendUint(fields.AppendUint(fields.AppendUint(nil, st.Ready), st.Unacked), uint64(st.Consumers))
	response = fields.AppendUint(fields.AppendUint(response, uint64(st.SingleActive.Incarnation)), uint64(st.SingleActive.Consumer))
	if deletes && !l.passive {
		l.deletions.prepareUnconditional(a, rec, response)
	} else {
		a.OK(response)
	}
}

// servePurge proposes the removal of all present messages that are not checked out. If they go to the trash, the request
// has a queue.Trashing.
func (l *leader) servePurge(a peer.Request, rec *meta.Queue, p *fields.Reader) {
	trashing := readOptionalTrashing(p)
	if p.Err() != nil {
		a.Fail(peer.ErrFrame)
		return
	}

	st := l.state.Queue(rec.ID)
	if st == nil {
		a.OK(fields.AppendUint(nil, 0))
		return
	}
	l.lastToken++
	q := l.ensureQueue(rec)
	q.lastPurgeToken = l.lastToken
	l.requests.add(q.id, purgeRequest, request{Request: a, key: q.lastPurgeToken})
	held := q.dispatcher.HeldSeqsFunc(func(seq mq.Seq) bool {
		h, _ := st.Handover(seq)
		return h.Address == nil
	})
	l.proposer.Propose(queue.AppendPurgeReady(l.keeping.appendTrash(nil, q.id, trashing), q.id, st.Last(), held, l.lastToken))
}

// isPurging reports whether a purge of a queue is proposed and not committed. During that time no message may
// be checked out or withdrawn, because the purge keeps only the messages that were checked out when it was
// proposed.
func (l *leader) isPurging(q *leaderQueue) bool {
	return slices.ContainsFunc(l.requests.list(q.id, purgeRequest), func(r request) bool { return r.key == q.lastPurgeToken })
}

// requestKind identifies the event that a request waits for. Each constant's comment names the event.
type requestKind uint8

const (
	getRequest     requestKind = iota // its turn in dispatch
	moveRequest                       // the outcome for each message; key is the move's id
	listRequest                       // bodies from disk; detail is the tryRespond function of serveListing
	cancelRequest                     // the removal of a delayed message; key is its sequence number
	purgeRequest                      // the commit of the purge; key is its token
	detachRequest                     // the outcome of the auto-deletion that it has caused
	stepRequest                       // the commit of the queue.RelocationResult in detail
	viewRequest                       // the commit of the required metadata index; key is its token
	attachRequest                     // the commit of the consumer's epoch, which is its key
	arrivalRequest                    // the end of a compacted queue's handover; key is its sequence number
	dropRequest                       // the commit of a drop of waiting messages; its queue is 0, and key is its token
	mirrorRequest                     // the commit of a queue.MirrorStep; its queue is 0, and key is its token
	trashRequest                      // the commit of a recall or an erasure; its queue is 0, and key is its token
)

// request is a request that has no response yet.
type request struct {
	peer.Request
	key      uint64
	detail   any
	consumer dispatch.Key // set only for a basic.get
	noAck    bool         // set only for a basic.get
}

// requestTable holds a leader's waiting requests by queue and kind, in the order of arrival.
type requestTable map[requestSlot][]request

type requestSlot struct {
	queue mq.QueueID
	kind  requestKind
}

func (t requestTable) list(id mq.QueueID, kind requestKind) []request {
	return t[requestSlot{id, kind}]
}

func (t requestTable) set(id mq.QueueID, kind requestKind, all []request) {
	if len(all) == 0 {
		delete(t, requestSlot{id, kind})
	} else {
		t[requestSlot{id, kind}] = all
	}
}

func (t requestTable) add(id mq.QueueID, kind requestKind, r request) {
	t.set(id, kind, append(t.list(id, kind), r))
}

// remove removes the requests for which done returns true. done must not change the table.
func (t requestTable) remove(id mq.QueueID, kind requestKind, done func(request) bool) {
	t.set(id, kind, slices.DeleteFunc(t.list(id, kind), done))
}

func (t requestTable) take(id mq.QueueID, kind requestKind, key uint64) (r request, ok bool) {
	all := t.list(id, kind)
	if i := slices.IndexFunc(all, func(r request) bool { return r.key == key }); i >= 0 {
		r, ok = all[i], true
		t.set(id, kind, slices.Delete(all, i, i+1))
	}
	return r, ok
}

// respond responds to the requests that match, and removes them. A nil match selects all.
func (t requestTable) respond(id mq.QueueID, kind requestKind, match func(request) bool, response func(peer.Request)) {
	t.remove(id, kind, func(r request) bool {
		if match != nil && !match(r) {
			return false
		}
		response(r.Request)
		return true
	})
}

// retryGets responds to the matching basic.get requests with TryAgain. Their nodes resend those that a client
// still waits for.
func (t requestTable) retryGets(id mq.QueueID, match func(request) bool) {
	t.respond(id, getRequest, match, peer.Request.TryAgain)
}

// failAll redirects all requests to the next leader.
func (t requestTable) failAll() {
	for slot := range t {
		t.respond(slot.queue, slot.kind, nil, peer.Request.NotLeader)
	}
}

// failQueue fails the requests that need a queue that no longer exists. Requests of the other kinds wait for
// a commit or a metadata change, and are answered when it happens.
func (t requestTable) failQueue(rec *meta.Queue) {
	noQueue := func(a peer.Request) { a.Fail(meta.NoQueue(rec.VHost, rec.Name)) }
	noExchange := func(a peer.Request) { a.Fail(meta.NoExchange(rec.VHost, rec.Name)) }
	t.respond(rec.ID, getRequest, nil, noQueue)
	t.respond(rec.ID, moveRequest, nil, noQueue)
	t.respond(rec.ID, arrivalRequest, nil, noQueue)
	t.respond(rec.ID, listRequest, nil, noExchange)
	t.respond(rec.ID, cancelRequest, nil, noExchange)
}

func sentBy(node mq.NodeID) func(request) bool {
	return func(r request) bool { return r.From == node }
}
