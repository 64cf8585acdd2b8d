package mqtt

import (
	"sync"

	"warren/frontend/mqtt/wire"
	"warren/mq"
	core "warren/mq/mqtt"
)

// The limits of one session's subscriptions. A shared subscription costs a consumer, with its own credit.
const (
	subscriptionsMax       = 10_000
	sharedSubscriptionsMax = 256
	filterBytesMax         = 4 << 20
)

// subscription is immutable.
type subscription struct {
	core.Subscription
	forbidden bool // the user may not read its messages
	isKeyOnly bool // see core.Stored.KeyOnly
}

// subscriptionSet holds the subscriptions of a session, including the shared ones. The zero value is empty.
type subscriptionSet struct {
	// listMu is held to change byFilter, and to read it from outside the connection.
	listMu sync.Mutex

	byFilter                                             core.Trie[*subscription]
	filterBytes, sharedCount, noLocalCount, keyOnlyCount int
	controlCount                                         int // the filters with control characters
}

// get returns the subscription with a filter, or nil.
func (set *subscriptionSet) get(filter string) *subscription {
	s, _ := set.byFilter.Get(filter)
	return s
}

// Subscriptions implements frontend.SubscriptionLister.
func (c *connection) Subscriptions() (filters []string) {
	set := &c.subscriber.subscriptions
	set.listMu.Lock()
	defer set.listMu.Unlock()
	for filter := range set.byFilter.All() {
		filters = append(filters, filter)
	}
	return filters
}

// checkRoom returns an error unless the set can take a subscription with a filter.
func (set *subscriptionSet) checkRoom(filter string) error {
	switch {
	case set.get(filter) != nil:
		return nil
	case set.byFilter.Len() >= subscriptionsMax, set.filterBytes+len(filter) > filterBytesMax:
		return mq.Errorf(mq.ResourceError, "a session may have %d subscriptions, with %d bytes of filters; use wildcards", subscriptionsMax, filterBytesMax)
	case core.IsShared(filter) && set.sharedCount >= sharedSubscriptionsMax:
		return mq.Errorf(mq.ResourceError, "a session may have %d shared subscriptions; use wildcards", sharedSubscriptionsMax)
	}
	return nil
}

// put adds or replaces a subscription.
func (set *subscriptionSet) put(s *subscription) {
	set.remove(s.Filter)
	set.listMu.Lock()
	defer set.listMu.Unlock()
	set.byFilter.Put(s.Filter, s)
	set.count(s, 1)
}

func (set *subscriptionSet) remove(filter string) {
	set.listMu.Lock()
	defer set.listMu.Unlock()
	if s := set.get(filter); s != nil {
		set.byFilter.Delete(filter)
		set.count(s, -1)
	}
}

func (set *subscriptionSet) count(s *subscription, sign int) {
	set.filterBytes += sign * len(s.Filter)
	if core.IsShared(s.Filter) {
		set.sharedCount += sign
	}
	if s.NoLocal {
		set.noLocalCount += sign
	}
	if s.isKeyOnly {
		set.keyOnlyCount += sign
	}
	if !wire.ValidString([]byte(s.Filter)) {
		set.controlCount += sign
	}
}

// eachMatch calls hit once for each unshared subscription that matches a message, with the spelling of the topic that
// its filter matches. Dotted filters come first.
func (set *subscriptionSet) eachMatch(m *queued, keys core.KeyFormat, hit func(s *subscription, topic string)) {
	topic := m.message.Topic
	hitUnshared := func(s *subscription, topic string) {
		if !core.IsShared(s.Filter) {
			hit(s, topic)
		}
	}
	if !m.hasExactTopic {
		set.byFilter.MatchDotted(topic, func(filter string, s *subscription) {
			if respelled, ok := keys.Respell(topic, filter); ok {
				hitUnshared(s, respelled)
			}
		})
	}
	set.byFilter.Match(topic, func(s *subscription) { hitUnshared(s, topic) })
	if set.keyOnlyCount > 0 && m.hasExactTopic {
		set.byFilter.Match(core.TopicOfKey(keys.RoutingKey(topic)), func(s *subscription) {
			if s.isKeyOnly && !core.Match(s.Filter, topic) {
				hitUnshared(s, topic) // the client's own filter may have these dots
			}
		})
	}
}

// match merges the unshared subscriptions that want a message. known reports whether any filter matches, even
// if its subscription excludes the message. The delivery has the spelling of the first dotted filter, unless that would
// hide the message from a filter that matches without it.
func (set *subscriptionSet) match(m *queued, keys core.KeyFormat, clientID string) (d core.Delivery, wanted, known bool) {
	original := &m.message
	d.Message = original
	if original.RetainedFor != "" {
		s := set.get(original.RetainedFor)
		if s == nil || s.forbidden {
			return d, false, true
		}
		return retainedDelivery(original, s.Subscription), true, true
	}
	set.eachMatch(m, keys, func(s *subscription, topic string) {
		known = true
		switch {
		case s.forbidden, s.NoLocal && original.Publisher == clientID:
			return
		case topic == d.Topic:
		case !wanted:
			d.SetTopic(topic)
		case topic == original.Topic && !core.Match(s.Filter, d.Topic):
			d.Message = original
		}
		wanted = true
		addOptions(&d, s.Subscription)
	})
	return d, wanted, known
}

// addOptions applies one more matching subscription to a delivery.
func addOptions(d *core.Delivery, s core.Subscription) {
	d.QoS = max(d.QoS, min(d.Message.QoS, s.QoS))
	d.Retain = d.Retain || s.RetainAsPublished && d.Message.Retain
	if s.ID != 0 {
		d.IDs = append(d.IDs, s.ID)
	}
}

// retainedDelivery returns the delivery of a retained message to a new subscription.
func retainedDelivery(m *core.Message, s core.Subscription) core.Delivery {
	d := core.Delivery{Message: m, Retain: true}
	addOptions(&d, s)
	return d
}

// forbids reports whether a message matches a subscription that the user may not read.
func (set *subscriptionSet) forbids(m *queued, keys core.KeyFormat) (forbidden bool) {
	set.eachMatch(m, keys, func(s *subscription, _ string) { forbidden = forbidden || s.forbidden })
	return forbidden
}
