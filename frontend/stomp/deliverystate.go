package stomp

import (
	"maps"
	"slices"
	"sync/atomic"

	"warren/frontend"
	"warren/mq"
)

// deliveryState records the subscriptions of a connection, and the deliveries that await an acknowledgement.
// The writeQueue's lock guards it.
type deliveryState struct {
	subscriptions map[string]*subscription // by consumer tag
	// withEarlyItems holds the subscriptions whose messages wait for the receipt of SUBSCRIBE, including
	// subscriptions that have since ended.
	withEarlyItems map[*subscription]struct{}
	lastTag        uint64
	unacked        frontend.UnackedSet[*unackedDelivery]
}

// unackedDelivery is a delivery that awaits an acknowledgement.
type unackedDelivery struct {
	subscription *subscription
	tag          uint64
	next         *unackedDelivery // see subscription.oldest
	// taken is set by the writer before it sends the message, or by the code that returns the message to its
	// queue. Only the first to set it proceeds.
	taken atomic.Bool
}

func (s *subscription) pushUnacked(u *unackedDelivery) {
	if s.oldest == nil {
		s.oldest = u
	} else {
		s.newest.next = u
	}
	s.newest = u
}

func (s *subscription) popUnacked() (tag uint64) {
	u := s.oldest
	s.oldest, u.next = u.next, nil
	return u.tag
}

func (l *deliveryState) unstarted() []*subscription {
	return slices.Collect(maps.Keys(l.withEarlyItems))
}

// Deliver implements mq.Sink.
func (s *subscription) Deliver(d mq.Delivery) {
	o := s.out
	o.Lock()
	defer o.Unlock()
	o.deliveries.lastTag++
	it := item{subscription: s, delivery: d, tag: o.deliveries.lastTag}
	if s.mode != ackAuto {
		it.unacked, s.deliveredTo = &unackedDelivery{subscription: s, tag: it.tag}, d.Consumer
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

// Recalled implements mq.Recaller.
func (s *subscription) Recalled(seqs []mq.Seq) {
	seqs = slices.Sorted(slices.Values(seqs))
	l := &s.out.deliveries
	s.out.Lock()
	defer s.out.Unlock()
	l.unacked.Recall(s.deliveredTo, seqs, func(_ uint64, u *unackedDelivery) { u.taken.Store(true) })
	for s.oldest != nil { // the list must not grow for a client that never acknowledges
		if _, ok := l.unacked.Get(s.oldest.tag); ok {
			break
		}
		s.popUnacked()
	}
}

// Cancelled implements mq.Sink.
func (s *subscription) Cancelled(error) {
	o := s.out
	o.Lock()
	listed := o.deliveries.subscriptions[s.consumerTag] == s
	if listed {
		delete(o.deliveries.subscriptions, s.consumerTag)
	}
	if !s.ended && !o.IsClosingLocked() {
		o.addEndLocked(s, s.cancelledFault().encode(o.version))
	}
	s.ended = true
	o.Unlock()
	if listed {
		o.channel.RemoveConsumer(s.id)
	}
}

// addEnd queues the end marker of a subscription that the client has ended.
func (o *writeQueue) addEnd(s *subscription) {
	o.Lock()
	defer o.Unlock()
	o.addEndLocked(s, nil)
}

// addEndLocked queues a subscription's end marker, with an optional frame. If unsent messages may precede it,
// the marker counts as backlogBytes of additional uncredited output until it is written.
func (o *writeQueue) addEndLocked(s *subscription, frame []byte) {
	it := item{frame: frame, uncredited: frontend.ItemBytes + len(frame)}
	if len(s.early) > 0 || o.QueuedBytesLocked() > 0 {
		it.uncredited += backlogBytes
	}
	o.AddUncredited(it.uncredited)
	o.addAfterStartLocked(s, it)
}

func (o *writeQueue) addAfterStartLocked(s *subscription, it item) {
	if s.started {
		o.addLocked(it)
		return
	}
	if o.deliveries.withEarlyItems == nil {
		o.deliveries.withEarlyItems = map[*subscription]struct{}{}
	}
	o.deliveries.withEarlyItems[s] = struct{}{}
	s.early = append(s.early, it)
}

// start lets the messages of a subscription go to the client.
func (o *writeQueue) start(s *subscription) {
	o.Lock()
	defer o.Unlock()
	o.startLocked(s)
}

func (o *writeQueue) startLocked(s *subscription) {
	for _, it := range s.early {
		o.addLocked(it)
	}
	s.started, s.early = true, nil
	delete(o.deliveries.withEarlyItems, s)
}

// register lists a subscription whose consumer exists, unless the broker has already cancelled it.
func (o *writeQueue) register(s *subscription, id mq.ConsumerID) (listed bool) {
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

// unregister removes a subscription that the client ends. The client is not notified if its queue is deleted meanwhile.
func (o *writeQueue) unregister(s *subscription) {
	o.Lock()
	defer o.Unlock()
	s.ended = true
	delete(o.deliveries.subscriptions, s.consumerTag)
}

// subscription returns the subscription with a consumer tag, or nil.
func (o *writeQueue) subscription(consumerTag string) *subscription {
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
	l := &o.deliveries
	u, ok := l.unacked.Get(id.tag)
	switch {
	case ok && u.subscription.consumerTag == id.consumerTag, !ok && l.unacked.MayBeRecalled(id.tag):
		return nil
	case l.subscriptions[id.consumerTag] == nil:
		return rejection("Subscription not found", "Message with id %q has no subscription", id.text)
	}
	return mq.Errorf(mq.PreconditionFailed, "unknown delivery tag %d", id.tag)
}

// takeUnacked removes a delivery and appends it to dst. With ack:client it also takes the older
// deliveries of the same subscription. It ignores a tag that is settled or recalled.
func (o *writeQueue) takeUnacked(dst []mq.Held, tag uint64) []mq.Held {
	o.Lock()
	defer o.Unlock()
	u, ok := o.deliveries.unacked.Get(tag)
	if !ok || u.subscription.mode != ackClient {
		return o.deliveries.unacked.Take(tag, dst)
	}
	for s := u.subscription; s.oldest != nil && s.oldest.tag <= tag; {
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
