package directreply

import (
	"sync/atomic"

	"warren/broker/peer"
	"warren/internal/budget"
)

// backlog holds a requester's replies in memory while the body of the first is being fetched. The requester's
// lock guards it.
//
// All backlogs of a node share one limit, which equals the limit of the memory account for deliveries. They
// do not reserve memory from that account: a backlog is emptied by a fetch, and the fetch itself waits for
// space in the account.
type backlog struct {
	account      *budget.Account
	totalCharged *atomic.Int64 // the sum of chargedBytes over the node's backlogs

	replies      peer.InboundQueue
	bytes        int64 // in memory
	chargedBytes int64
}

func (b *backlog) isEmpty() bool                { return b.replies.Len() == 0 }
func (b *backlog) first() *peer.InboundDelivery { return b.replies.First() }

// isFull reports whether the backlog is as large as the unused part of the limit. A stalled requester
// therefore leaves space for others.
func (b *backlog) isFull() bool {
	return !b.isEmpty() && b.bytes >= b.account.Share()-b.totalCharged.Load()
}

func (b *backlog) add(d *peer.InboundDelivery) {
	b.replies.Add(d)
	b.addBytes(residentBytes(d))
}

func (b *backlog) shift() *peer.InboundDelivery {
	d := b.replies.Shift()
	b.addBytes(-residentBytes(d))
	return d
}

// addBytes adds bytes, which may be negative, to the backlog's size. One backlog contributes at most three
// quarters of the shared limit, so that a single large reply does not make all backlogs full. Two large
// replies do reach the limit, so memory use stays bounded.
func (b *backlog) addBytes(bytes int) {
	b.bytes += int64(bytes)
	charged := min(b.bytes, b.account.Share()/4*3)
	b.totalCharged.Add(charged - b.chargedBytes)
	b.chargedBytes = charged
}

// residentBytes returns the memory that a reply occupies. A body that is still on another node is excluded,
// because its fetch reserves that memory.
func residentBytes(d *peer.InboundDelivery) int {
	if d.Body != nil {
		return len(d.Body.Head) + overheadBytes
	}
	return len(d.Content) + overheadBytes
}
