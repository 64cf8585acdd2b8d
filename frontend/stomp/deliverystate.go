package stomp

import (
	"maps"
	"slices"
	"sync/atomic"

	"warren/frontend"
	"warren/mq"
)

// ledger records the subscriptions of a connection, and the deliveries that await an acknowledgement.
// The outbox's lock guards it.
type ledger struct {
	subscriptions map[string]*subscription // by consumer tag
	// holding are the subscriptions that hold early messages, including those that have ended.
	holding map[*subscription]struct{}
	lastTag uint64
	unacked frontend.UnackedSet[*unacked]
}

// unacked is a delivery that awaits an acknowledgement.
type unacked struct {
	subscription *subscription
	tag          uint64
	next         *unacked // see subscription.oldest
	// claimed is set either by the writer, which then sends the message, or by the code that returns it to its
	// queue, whichever is first.
	claimed atomic.Bool
}

func (s *subscription) pushUnacked(u *unacked) {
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

func (l *ledger) unstarted() []*subscription { return slices.Collect(maps.Keys(l.holding)) }

// Deliver implements mq.Sink.
func (s *subscription) Deliver(d mq.Delivery) {
	o := s.out
	o.Lock()
	defer o.Unlock()
	o.ledger.lastTag++
	it := item{subscription: s, delivery: d, tag: o.ledger.lastTag}
	if s.mode != ackAuto {
		it.unacked, s.deliveredTo = &unacked{subscription: s, tag: it.tag}, d.Consumer
		o.ledger.unacked.Add(it.tag, d.Held(), false, it.unacked)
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
	l := &s.out.ledger
	s.out.Lock()
	defer s.out.Unlock()
	l.unacked.Recall(s.deliveredTo, seqs, func(_ uint64, u *unacked) { u.claimed.Store(true) })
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
	listed := o.ledger.subscriptions[s.consumerTag] == s
	if listed {
		delete(o.ledger.subscriptions, s.consumerTag)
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

// addEnd follows the last message of a subscription that the client has ended.
func (o *outbox) addEnd(s *subscription) {
	o.Lock()
	defer o.Unlock()
	o.addEndLocked(s, nil)
}

// addEndLocked queues a subscription's last item, whose frame may be nil. Earlier messages count as a
// backlog until it is written.
func (o *outbox) addEndLocked(s *subscription, frame []byte) {
	it := item{frame: frame, uncredited: frontend.ItemBytes + len(frame)}
	if len(s.early) > 0 || o.QueuedBytesLocked() > 0 {
		it.uncredited += backlogBytes
	}
	o.AddUncredited(it.uncredited)
	o.addAfterStartLocked(s, it)
}

func (o *outbox) addAfterStartLocked(s *subscription, it item) {
	if s.started {
		o.addLocked(it)
		return
	}
	if o.ledger.holding == nil {
		o.ledger.holding = map[*subscription]struct{}{}
	}
	o.ledger.holding[s] = struct{}{}
	s.early = append(s.early, it)
}

// start lets the messages of a subscription go to the client.
func (o *outbox) start(s *subscription) {
	o.Lock()
	defer o.Unlock()
	o.startLocked(s)
}

func (o *outbox) startLocked(s *subscription) {
	for _, it := range s.early {
		o.addLocked(it)
	}
	s.started, s.early = true, nil
	delete(o.ledger.holding, s)
}

// register lists a subscription whose consumer exists, unless the broker has already cancelled it.
func (o *outbox) register(s *subscription, id mq.ConsumerID) (listed bool) {
	o.Lock()
	defer o.Unlock()
	if s.id = id; s.ended {
		return false
	}
	if o.ledger.subscriptions == nil {
		o.ledger.subscriptions = map[string]*subscription{}
	}
	o.ledger.subscriptions[s.consumerTag] = s
	return true
}

// unregister removes a subscription that the client ends. The client is not notified if its queue is deleted meanwhile.
func (o *outbox) unregister(s *subscription) {
	o.Lock()
	defer o.Unlock()
	s.ended = true
	delete(o.ledger.subscriptions, s.consumerTag)
}

// subscription returns the subscription with a consumer tag, or nil.
func (o *outbox) subscription(consumerTag string) *subscription {
	o.Lock()
	defer o.Unlock()
	return o.ledger.subscriptions[consumerTag]
}

func (o *outbox) allSubscriptions() []*subscription {
	o.Lock()
	defer o.Unlock()
	return slices.Collect(maps.Values(o.ledger.subscriptions))
}

// checkUnacked returns an error unless the client may acknowledge a delivery.
func (o *outbox) checkUnacked(id messageID) error {
	o.Lock()
	defer o.Unlock()
	l := &o.ledger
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
func (o *outbox) takeUnacked(dst []mq.Held, tag uint64) []mq.Held {
	o.Lock()
	defer o.Unlock()
	u, ok := o.ledger.unacked.Get(tag)
	if !ok || u.subscription.mode != ackClient {
		return o.ledger.unacked.Take(tag, dst)
	}
	for s := u.subscription; s.oldest != nil && s.oldest.tag <= tag; {
		dst = o.ledger.unacked.Take(s.popUnacked(), dst)
	}
	return dst
}

// takeAllUnacked empties the ledger of a closing connection. The writer skips the unsent messages.
func (o *outbox) takeAllUnacked() (sent, unsent []mq.Held) {
	o.Lock()
	defer o.Unlock()
	o.ledger.unacked.Drain(func(h mq.Held, u *unacked) {
		if u.claimed.Swap(true) {
			sent = append(sent, h)
		} else {
			unsent = append(unsent, h)
		}
	})
	return sent, unsent
}
