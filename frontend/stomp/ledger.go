package stomp

import (
	"maps"
	"slices"
	"sync/atomic"

	"warren/mq"
)

// ledger records the subscriptions of a connection, and the deliveries that await an acknowledgement.
// outbox.mu guards it.
type ledger struct {
	subscriptions map[string]*subscription // by consumer tag
	// holding are the subscriptions that hold early messages, including those that have ended.
	holding map[*subscription]struct{}
	lastTag uint64
	unacked map[uint64]*unacked
	// recalled is the highest tag that the broker took back. An unknown tag up to it may be such a one.
	recalled uint64
}

// unacked is a delivery that awaits an acknowledgement. Those of one subscription form a list, oldest first.
type unacked struct {
	tag            uint64
	held           mq.Held
	subscription   *subscription
	previous, next *unacked
	// claimed is set by the first of two: the writer, which then sends the message, or the code
	// that returns it to its queue.
	claimed atomic.Bool
}

func (l *ledger) add(s *subscription, tag uint64, held mq.Held) *unacked {
	u := &unacked{tag: tag, held: held, subscription: s, previous: s.newest}
	if s.newest == nil {
		s.oldest = u
	} else {
		s.newest.next = u
	}
	s.newest = u
	if l.unacked == nil {
		l.unacked = map[uint64]*unacked{}
	}
	l.unacked[tag] = u
	return u
}

func (l *ledger) remove(u *unacked) {
	if u.previous == nil {
		u.subscription.oldest = u.next
	} else {
		u.previous.next = u.next
	}
	if u.next == nil {
		u.subscription.newest = u.previous
	} else {
		u.next.previous = u.previous
	}
	u.previous, u.next = nil, nil
	delete(l.unacked, u.tag)
}

func (l *ledger) unstarted() []*subscription { return slices.Collect(maps.Keys(l.holding)) }

// Deliver implements mq.Sink.
func (s *subscription) Deliver(d mq.Delivery) {
	o := s.out
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ledger.lastTag++
	it := item{subscription: s, delivery: d, tag: o.ledger.lastTag}
	if s.mode != ackAuto {
		if it.unacked = o.ledger.add(s, it.tag, d.Held()); o.closing {
			return // the client could not acknowledge it
		}
	}
	o.addAfterStartLocked(s, it)
}

// Recalled implements mq.Recaller.
func (s *subscription) Recalled(seqs []mq.Seq) {
	seqs = slices.Sorted(slices.Values(seqs))
	l := &s.out.ledger
	s.out.mu.Lock()
	defer s.out.mu.Unlock()
	var next *unacked
	for u, left := s.oldest, len(seqs); u != nil && left > 0; u = next {
		next = u.next
		if _, found := slices.BinarySearch(seqs, u.held.Seq); found {
			u.claimed.Store(true)
			l.recalled = max(l.recalled, u.tag)
			l.remove(u)
			left--
		}
	}
}

// Cancelled implements mq.Sink.
func (s *subscription) Cancelled(error) {
	o := s.out
	o.mu.Lock()
	listed := o.ledger.subscriptions[s.consumerTag] == s
	if listed {
		delete(o.ledger.subscriptions, s.consumerTag)
	}
	if !s.ended && !o.closing {
		o.addEndLocked(s, s.cancelledFault().encode(o.version))
	}
	s.ended = true
	o.mu.Unlock()
	if listed {
		o.channel.RemoveConsumer(s.id)
	}
}

// addEnd follows the last message of a subscription that the client has ended.
func (o *outbox) addEnd(s *subscription) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.addEndLocked(s, nil)
}

// addEndLocked queues a subscription's last item, whose frame may be nil. Earlier messages count as a
// backlog until it is written.
func (o *outbox) addEndLocked(s *subscription, frame []byte) {
	it := item{frame: frame, controlBytes: itemBytes + len(frame)}
	if len(s.early) > 0 || o.queuedBytes > 0 {
		it.controlBytes += backlogBytes
	}
	o.controlBytes.Add(int64(it.controlBytes))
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
	o.mu.Lock()
	defer o.mu.Unlock()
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
	o.mu.Lock()
	defer o.mu.Unlock()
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
	o.mu.Lock()
	defer o.mu.Unlock()
	s.ended = true
	delete(o.ledger.subscriptions, s.consumerTag)
}

// subscription returns the subscription with a consumer tag, or nil.
func (o *outbox) subscription(consumerTag string) *subscription {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.ledger.subscriptions[consumerTag]
}

func (o *outbox) allSubscriptions() []*subscription {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Values(o.ledger.subscriptions))
}

// checkUnacked returns an error unless the client may acknowledge a delivery.
func (o *outbox) checkUnacked(id messageID) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := &o.ledger
	u := l.unacked[id.tag]
	switch {
	case u != nil && u.subscription.consumerTag == id.consumerTag, u == nil && id.tag > 0 && id.tag <= l.recalled:
		return nil
	case l.subscriptions[id.consumerTag] == nil:
		return rejection("Subscription not found", "Message with id %q has no subscription", id.text)
	}
	return mq.Errorf(mq.PreconditionFailed, "unknown delivery tag %d", id.tag)
}

// takeUnacked removes a delivery and appends it to dst. With ack:client it also takes the older
// deliveries of the same subscription. It ignores a tag that is settled or recalled.
func (o *outbox) takeUnacked(dst []mq.Held, tag uint64) []mq.Held {
	o.mu.Lock()
	defer o.mu.Unlock()
	last := o.ledger.unacked[tag]
	if last == nil {
		return dst
	}
	for s := last.subscription; s.mode == ackClient && s.oldest != last; o.ledger.remove(s.oldest) {
		dst = append(dst, s.oldest.held)
	}
	o.ledger.remove(last)
	return append(dst, last.held)
}

// takeAllUnacked empties the ledger of a closing connection. The writer skips the unsent messages.
func (o *outbox) takeAllUnacked() (sent, unsent []mq.Held) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, u := range o.ledger.unacked {
		if u.claimed.Swap(true) {
			sent = append(sent, u.held)
		} else {
			unsent = append(unsent, u.held)
		}
		o.ledger.remove(u)
	}
	return sent, unsent
}
