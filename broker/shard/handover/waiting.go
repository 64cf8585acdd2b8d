package handover

import (
	"time"

	"warren/broker/route/address"
	"warren/mq"
)

// Waiting describes the handovers of a queue that do not reach their destination.
type Waiting struct {
	Source   mq.QueueID
	Address  *address.Address // of one of them
	Messages int              // all of the queue's messages that are in handover
	For      time.Duration
}

// Waiting returns the queues whose handovers have waited for at least limit: none has ended for that long, or one
// has been blocked for that long while others passed it.
func (c *Sender) Waiting(limit time.Duration) (all []Waiting) {
	now := time.Since(c.startTime)
	for id, s := range c.sources {
		w := Waiting{Source: id, Messages: len(s.transfers), For: now - s.progressAt}
		if w.For < limit && s.nBlocked == 0 {
			continue
		}
		var oldest *Transfer
		for _, x := range s.transfers {
			if oldest == nil || x.order < oldest.order {
				oldest = x
			}
			if x.blockedAt != 0 {
				w.For = max(w.For, now-x.blockedAt)
			}
		}
		for b := range s.bundles {
			if w.Messages += b.bundle.seqs.Len(); oldest == nil || b.order < oldest.order {
				oldest = b
			}
		}
		if oldest != nil && w.For >= limit {
			w.Address = oldest.Address
			all = append(all, w)
		}
	}
	return all
}
