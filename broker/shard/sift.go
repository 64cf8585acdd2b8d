package shard

import (
	"slices"

	"warren/broker/browse"
	"warren/broker/peer"
	"warren/mq"
)

// A search of many queues first rules out the short ones that have no match, with one request for many. It then browses
// the rest. A leader that is in any doubt about a queue therefore just leaves it out of its response.

func (l *leader) serveSift(a peer.Request, r peer.Sift) {
	select {
	case l.browseSlots <- struct{}{}:
		b := &browser{Collector: browse.NewCollector(browse.Query{Search: r.Search, Count: 1}), l: l}
		go b.sift(a, l.keepSettled(r.Queues)) // returns when the page reaches a limit
	default:
		a.TryAgain()
	}
}

// keepSettled removes the queues of which this leader may not have all messages.
func (l *leader) keepSettled(ids []mq.QueueID) []mq.QueueID {
	if l.termEnded || l.passive || !l.isUpToDate() {
		return nil
	}

	view := l.host.View()
	return slices.DeleteFunc(ids, func(id mq.QueueID) bool { return l.state.IsClosed(id) || !l.isServable(view, id) })
}

func (b *browser) sift(a peer.Request, ids []mq.QueueID) {
	defer func() { <-b.l.browseSlots }()

	var ruledOut []mq.QueueID
	for _, id := range ids {
		b.id, b.Query.From, b.Page.Messages = id, 1, nil
		if b.IsFull() {
			break
		}

		next, err := b.collectQueued()
		if err == nil && next == 0 && len(b.Page.Messages) == 0 {
			ruledOut = append(ruledOut, id)
		}
	}

	b.l.mu.Lock()
	defer b.l.mu.Unlock()
	a.OK(peer.CallSift, b.l.keepSettled(ruledOut)) // a queue that has moved away meanwhile looks empty
}
