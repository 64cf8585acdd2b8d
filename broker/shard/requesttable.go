package shard

import (
	"slices"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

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

// awaitRemovals reports whether a request has its response only when messages have left a queue.
func (t requestTable) awaitRemovals(id mq.QueueID) bool {
	return len(t.list(id, moveRequest))+len(t.list(id, cancelRequest))+len(t.list(id, arrivalRequest)) > 0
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
