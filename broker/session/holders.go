package session

import (
	"slices"

	"warren/broker/dispatch"
	"warren/fsm/meta"
)

// Holder is a client's consumer, or its use of basic.get on one queue.
type Holder struct {
	dispatch.Key
	Queue      *meta.Queue
	Connection string
	Unacked    int
}

// Holders lists those on this node that hold messages, or that certainly expect some. It asks no leader, and so
// omits an idle single active consumer.
func (h *Home) Holders() (list []Holder) {
	incarnation := h.peers.IncarnationID()
	consumers := h.consumers.listMatching(nil)
	list = slices.Grow(list, len(consumers))
	for _, c := range consumers {
		c.mu.Lock()
		origin, unacked, isActive := c.spec.Origin, c.unsettledCountLocked(), c.isActiveLocked()
		c.mu.Unlock()
		expectsMessages := isActive && !h.hasSingleActive(c)
		if origin != nil && (unacked > 0 || expectsMessages) {
			key := dispatch.Key{Incarnation: incarnation, Consumer: c.id}
			list = append(list, Holder{Key: key, Queue: c.queue, Connection: origin.Connection, Unacked: unacked})
		}
	}
	return list
}
