package shard

import (
	"warren/broker/peer"
	"warren/internal/fields"
	"warren/mq"
)

// This file serves an operator's requests about the handovers that wait for their destinations.

// waitingListBytesMax is the size at which a response to CallListWaiting is truncated.
const waitingListBytesMax = 128 << 10

// serveListWaiting serves CallListWaiting.
//
//	request:  vhost
//	response: bool truncated | for each entry: address with its queues | messages | milliseconds
func (l *leader) serveListWaiting(a peer.Request, p *fields.Reader) {
	vhost := p.Text()
	if !l.admitWaitingRequest(a, p) {
		return
	}
	var entries []byte
	rest := l.sender.ListWaiting(vhost)
	for ; len(rest) > 0 && len(entries) < waitingListBytesMax; rest = rest[1:] {
		w := &rest[0]
		entries = fields.AppendBytes(entries, w.Address.Append(nil, w.Targets))
		entries = fields.AppendInt(fields.AppendUint(entries, uint64(w.Messages)), w.For.Milliseconds())
	}
	a.OK(append(fields.AppendBool(nil, len(rest) > 0), entries...))
}

// serveDropWaiting serves CallDropWaiting: it drops one slice, and responds once that is committed. The caller passes
// the term and the order of a response to its next request, so that a drop ends even if new messages keep arriving.
//
//	request:  term | last order, or 0 | n | n x queue
//	response: term | last order | dropped | bool more
func (l *leader) serveDropWaiting(a peer.Request, p *fields.Reader) {
	term, lastOrder, queues := p.Uint(), p.Uint(), map[mq.QueueID]bool{}
	for range p.Count() {
		queues[mq.QueueID(p.Uint())] = true
	}
	trashing := readOptionalTrashing(p)
	if !l.admitWaitingRequest(a, p) {
		return
	}
	if term != l.term || lastOrder == 0 {
		lastOrder = l.sender.LastOrder()
	}

	l.handovers.dropTrashing = trashing
	dropped, more := l.sender.DropWaiting(queues, lastOrder)
	l.handovers.dropTrashing = nil

	response := fields.AppendUint(fields.AppendUint(nil, l.term), lastOrder)
	response = fields.AppendBool(fields.AppendUint(response, uint64(dropped)), more)
	if dropped == 0 {
		a.OK(response)
		return
	}
	l.lastToken++
	token := l.lastToken
	l.requests.add(0, dropRequest, request{Request: a, key: token})
	l.proposer.AfterApplied(func() {
		r, ok := l.requests.take(0, dropRequest, token)
		if ok {
			r.OK(response)
		}
	})
}

// admitWaitingRequest reports whether a parsed request can be served. Otherwise it responds.
func (l *leader) admitWaitingRequest(a peer.Request, p *fields.Reader) bool {
	switch {
	case p.Err() != nil:
		a.Fail(peer.ErrFrame)
	case !l.isUpToDate():
		a.TryAgain()
	default:
		return true
	}
	return false
}
