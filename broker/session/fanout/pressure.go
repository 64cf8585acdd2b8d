package fanout

import (
	"maps"
	"math"
	"slices"
	"time"

	"warren/mq/mqtt"
)

// A buffer may exceed MaxQueuedBytes, so that a burst does not harm a client that is merely slower than its
// publisher. The limit takes effect when the client stalls. When the node needs the memory, it limits the part of
// the buffer that is not on disk.
const (
	// stallTimeout is how long a client whose buffer exceeds its limit may take no message.
	stallTimeout = 2 * time.Second
	// When the node's buffers are full, the fan-out pauses for at most drainWaitMax before it shrinks them.
	drainWaitMax, drainCheckInterval = time.Second, 5 * time.Millisecond
)

// stallWatch observes the buffers that exceed MaxQueuedBytes. Hub.mu guards it.
type stallWatch struct {
	taken map[*Subscriber]uint64 // buffer.taken at the last check; nil while no check is scheduled
}

// unchecked is a value of stallWatch.taken that no buffer has.
const unchecked = ^uint64(0)

// watchLocked starts to observe a subscriber, unless it is observed already.
func (h *Hub) watchLocked(s *Subscriber) {
	if h.stalls.taken == nil {
		h.stalls.taken = map[*Subscriber]uint64{}
		time.AfterFunc(0, h.checkStalls)
	}
	if _, watched := h.stalls.taken[s]; !watched {
		h.stalls.taken[s] = unchecked
	}
}

// checkStalls restricts the observed buffers from which nothing was taken since the last check.
func (h *Hub) checkStalls() {
	var stalled []*Subscriber
	h.mu.Lock()
	for s, before := range h.stalls.taken {
		switch bytes, taken := s.usage(); {
		case bytes <= s.spec.MaxQueuedBytes:
			delete(h.stalls.taken, s)
		case taken == before:
			delete(h.stalls.taken, s)
			stalled = append(stalled, s)
			s.markStalled()
		default:
			h.stalls.taken[s] = taken
		}
	}
	if len(h.stalls.taken) > 0 && !h.closed.Load() {
		time.AfterFunc(stallTimeout, h.checkStalls)
	} else {
		h.stalls.taken = nil
	}
	h.mu.Unlock()
	restrictAll(stalled, math.MaxInt)
}

// restrictAll limits each buffer to the lower of its MaxQueuedBytes and limit.
func restrictAll(subscribers []*Subscriber, limit int) {
	for _, s := range subscribers {
		if s.restrict(min(limit, s.spec.MaxQueuedBytes)) {
			s.end(mqtt.ErrQuotaExceeded)
		}
	}
}

// exceeds reports whether the node's buffers take more than a percentage of their limit.
func (h *Hub) exceeds(percent int64) bool {
	return h.share != nil && h.memory.Bytes() > h.share.Share()/100*percent
}

// relieve frees a quarter of the node's limit. It first enforces MaxQueuedBytes. It then lets the clients read,
// because a burst to many healthy clients also fills the node. As the last resort, it halves the largest buffers.
func (h *Hub) relieve() {
	const targetPercent = 75
	h.mu.Lock()
	subscribers := slices.Collect(maps.Keys(h.subscribers))
	h.mu.Unlock()
	restrictAll(subscribers, math.MaxInt)
	for waited := time.Duration(0); h.exceeds(targetPercent) && waited < drainWaitMax; waited += drainCheckInterval {
		time.Sleep(drainCheckInterval)
	}
	largest := 0
	for _, s := range subscribers {
		bytes, _ := s.usage()
		largest = max(largest, bytes)
	}
	for limit := largest; limit > 0 && h.exceeds(targetPercent); {
		limit /= 2
		restrictAll(subscribers, limit)
	}
}
