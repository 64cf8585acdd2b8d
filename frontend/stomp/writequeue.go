package stomp

import (
	"warren/frontend"
	"warren/frontend/stomp/wire"
	"warren/mq"
)

const (
	// backlogBytes is charged against frontend.UncreditedBytesMax for each ended subscription that still has
	// unsent messages. Each new consumer gets its own link credit, so without the charge a client that
	// subscribes and unsubscribes repeatedly could queue unlimited output.
	backlogBytes = frontend.UncreditedBytesMax / 8
	// scratchCapMax is the largest capacity of a scratch slice that a connection retains.
	scratchCapMax = 64
)

// writeQueue orders all frames for the client. The consumers' link credit bounds the queued messages.
// frontend.UncreditedBytesMax bounds the responses, including those that wait for the broker. It is safe for
// concurrent use.
type writeQueue struct {
	*frontend.WriteQueue[item]
	version        wire.Version
	channel        *frontend.Channel
	conn           *frontend.Conn
	closeWithFault func(*fault) // closes the connection; called without the lock

	// The queue's lock guards these, because they decide the order of the output.
	responses  responseQueue
	deliveries deliveryState
}

// item is an encoded frame or a message.
type item struct {
	frame           []byte
	uncreditedBytes int // bytes charged against frontend.UncreditedBytesMax until the item is written

	subscription *subscription // nil unless it is a message
	delivery     mq.Delivery
	tag          uint64
	unacked      *unackedDelivery // nil with ack:auto
}

// memoryBytes returns the item's size in the node's memory budget.
func (it *item) memoryBytes() int64 {
	return int64(frontend.ItemBytes + len(it.frame) + len(it.delivery.Content))
}

func (o *writeQueue) addLocked(it item) { o.AddLocked(&it, len(it.delivery.Content), it.memoryBytes()) }

// finish queues the last frame, which may be nil. It first queues the messages that still wait for the
// receipt of their SUBSCRIBE, because messages with ack:auto are already removed from their queues and would
// be lost.
func (o *writeQueue) finish(lastFrame []byte) {
	defer o.Finish()
	o.Lock()
	defer o.Unlock()
	for _, s := range o.deliveries.subscriptionsAwaitingStart() {
		o.startSubscriptionLocked(s)
	}
	o.addLocked(item{frame: lastFrame})
	o.SealLocked()
}

func (o *writeQueue) fillChannelState(s *frontend.ChannelState) {
	o.Lock()
	defer o.Unlock()
	s.Confirm, s.Unconfirmed, s.Unacked = o.responses.usesConfirms, o.responses.unconfirmedCount, o.deliveries.unacked.Len()
}
