package shard

import (
	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/internal/ordered"
	"warren/mq"
)

// Consumers with grants speak AMQP 1.0, in which every message has a delivery-count. JMS takes 0 to mean that nobody
// has processed the message, so every delivery raises the count unless its consumer releases it.
//
// The failures of these consumers are replicated in every queue. That is safe, because replicas
// apply counts regardless of a queue's rules. Other endings, such as a timeout, must not count towards a delivery
// limit, so only the leader remembers them. A new leader does not guess: JMS drops a message whose count is too high.

// deliveryCounts has an entry for each message that this leader has seen returned, or has delivered again.
type deliveryCounts = ordered.Map[mq.Seq, deliveryCount]

type deliveryCount struct {
	shown    uint32 // by the latest delivery
	released bool   // that delivery does not raise the count
}

// otherProtocolCountsMax is the number of a queue's entries beyond which other protocols add none.
const otherProtocolCountsMax = 1 << 12

// countsReturn reports whether the counts of the messages that k returns are replicated.
func (q *leaderQueue) countsReturn(k dispatch.Key, failed bool) bool {
	return q.countsAttempts() || (failed && q.dispatcher.HasGrant(k))
}

func (q *leaderQueue) mayAddDeliveryCount(k dispatch.Key) bool {
	return q.deliveryCounts.Len() < otherProtocolCountsMax || q.dispatcher.HasGrant(k)
}

// recordReturn records whether the kind of a return raises the delivery-count of its messages.
func (q *leaderQueue) recordReturn(k dispatch.Key, seqs []mq.Seq, kind byte) {
	released := kind == peer.FrameReturn || kind == peer.FrameUnsent
	if kind == peer.FrameDetached {
		released = q.countsAttempts() // as in RabbitMQ's quorum and classic queues
	}
	for _, seq := range seqs {
		count, known := q.deliveryCounts.Get(seq)
		if q.dispatcher.IsHeld(seq) && (known || q.mayAddDeliveryCount(k)) {
			q.deliveryCounts.Set(seq, deliveryCount{count.shown, released})
		}
	}
}

// recordRedelivery returns the delivery-count of a message that is sent again, to k. failed is its replicated count.
func (q *leaderQueue) recordRedelivery(k dispatch.Key, seq mq.Seq, failed uint32) uint32 {
	count, known := q.deliveryCounts.Get(seq)
	wasDelivered := known || !q.dispatcher.IsInherited(seq)
	if wasDelivered && !count.released {
		count.shown++
	}
	shown := max(count.shown, failed)
	if known || q.mayAddDeliveryCount(k) {
		q.deliveryCounts.Set(seq, deliveryCount{shown: shown})
	}
	return shown
}
