package stomp

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"warren/frontend"
	"warren/mq"
)

// deliveryState records the subscriptions of a connection, and the deliveries that await an acknowledgement.
// The writeQueue's lock guards it.
type deliveryState struct {
	subscriptions map[string]*subscription // by consumer tag
	// awaitingStart holds the subscriptions whose messages wait for the receipt of SUBSCRIBE, including
	// subscriptions that have since ended.
	awaitingStart map[*subscription]struct{}
	lastTag       uint64
	unacked       frontend.UnackedSet[*unackedDelivery]
}

// unackedDelivery is a delivery that awaits an acknowledgement.
type unackedDelivery struct {
	subscription *subscription
	tag          uint64
	next         *unackedDelivery // see subscription.oldestUnacked
	// taken is set by the writer before it sends the message, or by the code that returns the message to its
	// queue. Only the first to set it proceeds.
	taken atomic.Bool
}

func (s *subscription) pushUnacked(u *unackedDelivery) {
	if s.oldestUnacked == nil {
		s.oldestUnacked = u
	} else {
		s.newestUnacked.next = u
	}
	s.newestUnacked = u
}

func (s *subscription) popUnacked() (tag uint64) {
	u := s.oldestUnacked
	s.oldestUnacked, u.next = u.next, nil
	return u.tag
}

func (d *deliveryState) subscriptionsAwaitingStart() []*subscription {
	return slices.Collect(maps.Keys(d.awaitingStart))
}

// Deliver implements mq.Sink.
func (s *subscription) Deliver(d mq.Delivery) {
	o := s.out
	o.Lock()
	defer o.Unlock()
	o.deliveries.lastTag++
	it := item{subscription: s, delivery: d, tag: o.deliveries.lastTag}
	if s.mode != ackAuto {
		it.unacked, s.deliveryConsumerID = &unackedDelivery{subscription: s, tag: it.tag}, d.Consumer
		o.deliveries.unacked.Add(it.tag, d.Held(), false, it.unacked)
		if s.mode == ackClient {
			s.pushUnacked(it.unacked)
		}
		if o.IsClosingLocked() {
			return // the client could not acknowledge it
		}
	}
	o.addAfterStartLocked(s, it)
}

// Revoked implements mq.Revoker.
func (s *subscription) Revoked(seqs []mq.Seq) { s.Revoke(seqs, 0) }

// Revoke implements mq.CountingRevoker.
func (s *subscription) Revoke(seqs []mq.Seq, _ time.Duration) (unsent int) {
	seqs = slices.Sorted(slices.Values(seqs))
	state := &s.out.deliveries
	s.out.Lock()
	defer s.out.Unlock()
	state.unacked.Revoke(s.deliveryConsumerID, seqs, func(tag uint64, u *unackedDelivery) {
		wasSent := u.taken.Swap(true)
		if !wasSent {
			state.unacked.ForgetRevoked(tag)
			unsent++
		}
	})
	for s.oldestUnacked != nil { // the list must not grow for a client that never acknowledges
		if _, ok := state.unacked.Get(s.oldestUnacked.tag); ok {
			break
		}
		s.popUnacked()
	}
	return unsent
}

// Cancelled implements mq.Sink.
func (s *subscription) Cancelled(error) {
	o := s.out
	o.Lock()
	registered := o.deliveries.subscriptions[s.consumerTag] == s
	if registered {
		delete(o.deliveries.subscriptions, s.consumerTag)
	}
	if !s.ended && !o.IsClosingLocked() {
		o.addEndMarkerLocked(s, s.cancelledFault().encode(o.version))
	}
	s.ended = true
	o.Unlock()
	if registered {
		o.channel.RemoveConsumer(s.id)
	}
}

// addEndMarker queues the end marker of a subscription that the client has ended. An end marker is an item
// that follows the subscription's last message in the queue.
func (o *writeQueue) addEndMarker(s *subscription) {
	o.Lock()
	defer o.Unlock()
	o.addEndMarkerLocked(s, nil)
}

// addEndMarkerLocked queues a subscription's end marker, with an optional frame. If unsent messages may
// precede the marker, it is charged an extra backlogBytes against frontend.UncreditedBytesMax until it is
// written.
func (o *writeQueue) addEndMarkerLocked(s *subscription, frame []byte) {
	it := item{frame: frame, uncreditedBytes: frontend.ItemBytes + len(frame)}
	if len(s.earlyItems) > 0 || o.QueuedBytesLocked() > 0 {
		it.uncreditedBytes += backlogBytes
	}
	o.AddUncredited(it.uncreditedBytes)
	o.addAfterStartLocked(s, it)
}

func (o *writeQueue) addAfterStartLocked(s *subscription, it item) {
	if s.started {
		o.addLocked(it)
		return
	}
	if o.deliveries.awaitingStart == nil {
		o.deliveries.awaitingStart = map[*subscription]struct{}{}
	}
	o.deliveries.awaitingStart[s] = struct{}{}
	s.earlyItems = append(s.earlyItems, it)
}

// startSubscription queues the messages that a subscription has buffered, and ends the buffering.
func (o *writeQueue) startSubscription(s *subscription) {
	o.Lock()
	defer o.Unlock()
	o.startSubscriptionLocked(s)
}

func (o *writeQueue) startSubscriptionLocked(s *subscription) {
	for _, it := range s.earlyItems {
		o.addLocked(it)
	}
	s.started, s.earlyItems = true, nil
	delete(o.deliveries.awaitingStart, s)
}

// register adds a subscription after its consumer was created, unless the broker has already cancelled it.
func (o *writeQueue) register(s *subscription, id mq.ConsumerID) (registered bool) {
	o.Lock()
	defer o.Unlock()
	if s.id = id; s.ended {
		return false
	}
	if o.deliveries.subscriptions == nil {
		o.deliveries.subscriptions = map[string]*subscription{}
	}
	o.deliveries.subscriptions[s.consumerTag] = s
	return true
}

// unregister removes a subscription that the client ends. If its queue is deleted meanwhile, the client is
// not notified.
func (o *writeQueue) unregister(s *subscription) {
	o.Lock()
	defer o.Unlock()
	s.ended = true
	delete(o.deliveries.subscriptions, s.consumerTag)
}

// findSubscription returns the subscription with a consumer tag, or nil.
func (o *writeQueue) findSubscription(consumerTag string) *subscription {
	o.Lock()
	defer o.Unlock()
	return o.deliveries.subscriptions[consumerTag]
}

func (o *writeQueue) allSubscriptions() []*subscription {
	o.Lock()
	defer o.Unlock()
	return slices.Collect(maps.Values(o.deliveries.subscriptions))
}

// checkUnacked returns an error unless the client may acknowledge a delivery.
func (o *writeQueue) checkUnacked(id messageID) error {
	o.Lock()
	defer o.Unlock()
	state := &o.deliveries
	u, ok := state.unacked.Get(id.tag)
	switch {
	case ok && u.subscription.consumerTag == id.consumerTag, !ok && state.unacked.MayBeRevoked(id.tag):
		return nil
	case state.subscriptions[id.consumerTag] == nil:
		return rejection("Subscription not found", "Message with id %q has no subscription", id.text)
	}
	return mq.Errorf(mq.PreconditionFailed, "unknown delivery tag %d", id.tag)
}

// takeUnacked removes a delivery and appends it to dst, or returns it as late if it was revoked. With ack:client it
// also takes the older deliveries of the same subscription. It ignores a tag that is settled.
func (o *writeQueue) takeUnacked(dst []mq.Held, tag uint64) (held, late []mq.Held) {
	o.Lock()
	defer o.Unlock()
	late = o.takeRevokedLocked(tag)
	return o.takeUnackedLocked(dst, tag), late
}

func (o *writeQueue) takeRevokedLocked(tag uint64) []mq.Held {
	unacked := &o.deliveries.unacked
	u, ok := unacked.Get(tag)
	if !ok {
		u, ok = unacked.GetRevoked(tag)
	}
	if !ok || u.subscription.mode != ackClient {
		return unacked.TakeRevoked(tag, tag, nil)
	}
	s, first := u.subscription, u.subscription.lastSettledTag+1
	s.lastSettledTag = tag
	return unacked.TakeRevoked(first, tag, func(older *unackedDelivery) bool { return older.subscription == s })
}

func (o *writeQueue) takeUnackedLocked(dst []mq.Held, tag uint64) []mq.Held {
	u, ok := o.deliveries.unacked.Get(tag)
	if !ok || u.subscription.mode != ackClient {
		return o.deliveries.unacked.Take(tag, dst)
	}
	for s := u.subscription; s.oldestUnacked != nil && s.oldestUnacked.tag <= tag; {
		dst = o.deliveries.unacked.Take(s.popUnacked(), dst)
	}
	return dst
}

// takeAllUnacked empties the deliveryState of a closing connection. The writer skips the unsent messages.
func (o *writeQueue) takeAllUnacked() (sent, unsent []mq.Held) {
	o.Lock()
	defer o.Unlock()
	o.deliveries.unacked.Drain(func(h mq.Held, u *unackedDelivery) {
		if u.taken.Swap(true) {
			sent = append(sent, h)
		} else {
			unsent = append(unsent, h)
		}
	})
	return sent, unsent
}

// isAtomic reports whether a delivery is from a queue with atomic transactions, or may have been before it was
// revoked.
func (o *writeQueue) isAtomic(tag uint64) bool {
	o.Lock()
	defer o.Unlock()
	if u, ok := o.deliveries.unacked.Get(tag); ok {
		return u.subscription.deliveryConsumerID.IsAtomic()
	}
	return o.deliveries.unacked.MayCoverAtomicRevocation(tag, false)
}

// takeSettled removes the deliveries that an atomic transaction settles. If the client may have lost one of them,
// it removes none and returns false.
func (o *writeQueue) takeSettled(staged []stagedSettlement) (settlements []mq.Settlement, ok bool) {
	o.Lock()
	defer o.Unlock()
	unacked := &o.deliveries.unacked
	for _, s := range staged {
		if u, ok := unacked.Get(s.tag); s.atomic && (!ok || unacked.MayCoverAtomicRevocation(s.tag, u.subscription.mode == ackClient)) {
			return nil, false
		}
	}
	for _, s := range staged {
		if n := len(settlements); n == 0 || settlements[n-1].Verdict != s.verdict {
			settlements = append(settlements, mq.Settlement{Verdict: s.verdict})
		}
		last := &settlements[len(settlements)-1]
		last.Held = o.takeUnackedLocked(last.Held, s.tag)
	}
	return settlements, true
}
