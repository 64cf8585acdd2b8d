package fanout

import (
	"cmp"
	"context"
	"math"
	"strings"
	"sync"

	"warren/mq"
	"warren/mq/mqtt"
)

const (
	// subscriptionBytes is the memory of a subscription apart from its filter, and subscriptionBytesMax bounds the
	// memory of one client's subscriptions.
	subscriptionBytes, subscriptionBytesMax = 512, 32 << 20
)

var (
	errClosed               = mq.Errorf(mq.ConnectionForced, "the connection is closed")
	errTooManySubscriptions = mq.Errorf(mq.ResourceError, "the client has too many subscriptions; use wildcards, or several clients")
)

// Connection is the client connection of a Subscriber.
type Connection interface {
	// CheckSubscription returns an error unless the user may bind and consume a queue of that name.
	CheckSubscription(ctx context.Context, queue, exchange, key string) error
	// AwaitPublishes returns when a group has the connection's earlier messages.
	AwaitPublishes(ctx context.Context, g mq.GroupID) error
}

// Subscriber implements mqtt.Subscriber.
type Subscriber struct {
	hub    *Hub
	conn   Connection
	connID uint64
	vhost  string
	spec   mqtt.SubscriberSpec

	// Guarded by Hub.mu.
	table             *table // nil before the first subscription
	subscriptions     map[string]*subscription
	subscriptionBytes int
	removed           bool
	matched           entry // the message that is being matched, with the options of the subscriptions so far

	mu sync.Mutex
	buffer
}

// subscription is an element of a filterEntry.
type subscription struct {
	mqtt.Subscription
	subscriber *Subscriber
	ids        []uint32 // ID, unless it is 0; shared with deliveries
	after      mq.Seq   // the queue's latest message when the subscription began
	index      int      // in filterEntry.subscriptions
}

// NewSubscriber returns a Subscriber without subscriptions.
func (h *Hub) NewSubscriber(vhost string, connID uint64, spec mqtt.SubscriberSpec, conn Connection) *Subscriber {
	spec.MaxQueuedBytes = cmp.Or(spec.MaxQueuedBytes, math.MaxInt)
	return &Subscriber{hub: h, conn: conn, connID: connID, vhost: vhost, spec: spec}
}

// Subscribe implements mqtt.Subscriber. A subscription that fails leaves an earlier one with its filter in place.
func (s *Subscriber) Subscribe(ctx context.Context, subscriptions ...mqtt.Subscription) []error {
	errs, allowed := make([]error, len(subscriptions)), false
	for i, sub := range subscriptions {
		if errs[i] = mqtt.CheckFilter(sub.Filter); errs[i] == nil {
			errs[i] = s.conn.CheckSubscription(ctx, s.spec.Queue, s.spec.Exchange, s.spec.Keys.RoutingKey(sub.Filter))
		}
		allowed = allowed || errs[i] == nil
	}
	var err error
	if allowed {
		err = s.addAll(ctx, subscriptions, errs)
	}
	failed := false
	for i := range errs {
		errs[i] = cmp.Or(errs[i], err)
		failed = failed || errs[i] != nil
	}
	if !failed {
		return nil
	}
	return errs
}

// addAll adds the subscriptions whose error is nil, and sets the errors of those that exceed the limit.
func (s *Subscriber) addAll(ctx context.Context, subscriptions []mqtt.Subscription, errs []error) error {
	h := s.hub
	t, err := h.openTable(ctx, exchangeName{s.vhost, s.spec.Exchange})
	if err != nil {
		return err
	}
	if err := s.conn.AwaitPublishes(ctx, t.queue.Group); err != nil {
		return err
	}
	shard := h.options.Shard(t.queue.Group)
	if shard == nil {
		return h.endedError(t.queue)
	}
	after, version := shard.LastSeq(t.queue.ID), uint64(0)
	var added []string
	for i, sub := range subscriptions {
		if errs[i] != nil {
			continue
		}
		filterVersion, isNew, err := s.add(t, sub, after)
		if errs[i], version = err, max(version, filterVersion); isNew {
			added = append(added, sub.Filter)
		}
	}
	if err = h.awaitPeers(ctx, version); err != nil {
		for _, filter := range added {
			s.Unsubscribe(filter)
		}
	}
	return err
}

// add adds or replaces a subscription, and returns the version of the tables that has its filter.
func (s *Subscriber) add(t *table, options mqtt.Subscription, after mq.Seq) (version uint64, isNew bool, err error) {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	sub := s.subscriptions[options.Filter]
	switch {
	case s.removed:
		return 0, false, errClosed
	case !h.exists(t.queue) || s.table != nil && s.table != t:
		return 0, false, h.endedError(t.queue)
	case sub == nil && s.subscriptionBytes >= subscriptionBytesMax:
		return 0, false, errTooManySubscriptions
	case s.table == nil:
		s.table, s.subscriptions = t, map[string]*subscription{}
		h.subscribers[s] = struct{}{}
	}
	options.Filter = strings.Clone(options.Filter) // it may be a part of a large packet
	filter, _ := t.filters.Get(options.Filter)
	if filter == nil {
		filter = &filterEntry{}
		t.filters.Put(options.Filter, filter)
		filter.version = h.recordLocked(t, opAdd, options.Filter)
	}
	if isNew = sub == nil; isNew {
		sub = &subscription{subscriber: s, after: after, index: len(filter.subscriptions)}
		filter.subscriptions = append(filter.subscriptions, sub)
		s.subscriptions[options.Filter] = sub
		s.subscriptionBytes += subscriptionBytes + len(options.Filter)
		h.subscriptions++
	}
	sub.Subscription, sub.ids = options, nil
	if options.ID != 0 {
		sub.ids = []uint32{options.ID}
	}
	return filter.version, isNew, nil
}

// Unsubscribe implements mqtt.Subscriber.
func (s *Subscriber) Unsubscribe(filter string) bool {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	sub := s.subscriptions[filter]
	if sub != nil {
		s.removeLocked(sub)
	}
	return sub != nil
}

func (s *Subscriber) removeLocked(sub *subscription) {
	delete(s.subscriptions, sub.Filter)
	s.subscriptionBytes -= subscriptionBytes + len(sub.Filter)
	s.hub.subscriptions--
	filter, _ := s.table.filters.Get(sub.Filter)
	last := len(filter.subscriptions) - 1
	moved := filter.subscriptions[last]
	filter.subscriptions[sub.index], moved.index = moved, sub.index
	filter.subscriptions[last] = nil
	if filter.subscriptions = filter.subscriptions[:last]; last == 0 {
		s.table.filters.Delete(sub.Filter)
		s.hub.recordLocked(s.table, opRemove, sub.Filter)
	}
}

// Close implements mqtt.Subscriber.
func (s *Subscriber) Close() { s.remove() }

// end closes the Subscriber and tells its client why, unless it is closed already.
func (s *Subscriber) end(reason error) {
	if !s.remove() {
		return
	}
	if reason == mqtt.ErrQuotaExceeded {
		s.hub.disconnected.Add(1)
	}
	s.spec.Ended(reason)
}

// remove removes the subscriptions and discards the buffer. It returns true for the first call.
func (s *Subscriber) remove() bool {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.removed {
		return false
	}
	s.removed = true
	for _, sub := range s.subscriptions {
		s.removeLocked(sub)
	}
	delete(h.subscribers, s)
	delete(h.stalls.taken, s)
	s.discard()
	return true
}
