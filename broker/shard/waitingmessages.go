package shard

import (
	"warren/broker/peer"
	"warren/mq"
)

// This file serves an operator's requests about the handovers that wait for their destinations.

// waitingListBytesMax is the size of the addresses at which a peer.WaitingList is truncated.
const waitingListBytesMax = 128 << 10

func (l *leader) serveListWaiting(a peer.Request, vhost string) {
	if !l.isUpToDate() {
		a.TryAgain()
		return
	}

	var list peer.WaitingList
	bytes := 0
	for _, w := range l.sender.ListWaiting(vhost) {
		if bytes >= waitingListBytesMax {
			list.IsTruncated = true
			break
		}
		entry := peer.Waiting{Address: w.Address.Append(nil, w.Targets), Messages: uint64(w.Messages), ForMs: w.For.Milliseconds()}
		list.Entries = append(list.Entries, entry)
		bytes += len(entry.Address)
	}
	a.OK(peer.CallListWaiting, list)
}

func (l *leader) serveDropWaiting(a peer.Request, drop peer.DropWaiting) {
	if !l.isUpToDate() {
		a.TryAgain()
		return
	}

	end := drop.DropEnd
	if end.Term != l.term || end.LastOrder == 0 {
		end = peer.DropEnd{Term: l.term, LastOrder: l.sender.LastOrder()}
	}
	queues := map[mq.QueueID]bool{}
	for _, id := range drop.Queues {
		queues[id] = true
	}

	l.handovers.dropTrashing = drop.Trashing
	dropped, more := l.sender.DropWaiting(queues, end.LastOrder)
	l.handovers.dropTrashing = nil

	response := peer.Dropped{DropEnd: end, Messages: uint64(dropped), HasMore: more}
	if dropped == 0 {
		a.OK(peer.CallDropWaiting, response)
		return
	}
	l.lastToken++
	token := l.lastToken
	l.requests.add(0, dropRequest, request{Request: a, key: token})
	l.proposer.AfterApplied(func() {
		r, ok := l.requests.take(0, dropRequest, token)
		if ok {
			r.OK(peer.CallDropWaiting, response)
		}
	})
}
