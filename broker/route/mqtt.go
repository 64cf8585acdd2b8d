package route

import (
	"sync/atomic"

	"warren/fsm/meta"
	"warren/internal/cow"
	"warren/mq/mqtt"
)

// Interest is whether a node's transient MQTT sessions subscribe to a topic.
type Interest uint8

// The values of Interest.
const (
	NotSubscribed Interest = iota
	Subscribed
	// MaybeSubscribed means that no known filter matches, and that some may be unknown. The node gets the
	// message if that needs no waiting, and the message does not count as routed.
	MaybeSubscribed
)

// FilterTables holds the filters of the transient MQTT sessions of all nodes. It is safe for concurrent use.
type FilterTables interface {
	// Interest matches a topic against the filters of a queue with meta.RoleFanout.
	Interest(q *meta.Queue, topic string) Interest
	// MatchesDotted reports whether a known filter of such a queue matches the topic if that is respelled.
	MatchesDotted(q *meta.Queue, topic string) bool
	// Version returns a counter that increases after each change of the tables.
	Version() *atomic.Uint64
}

// UseFilterTables makes the Router route to fan-out queues. It must be called before the Router is used.
func (r *Router) UseFilterTables(tables FilterTables) { r.filterTables = tables }

// exactBindings holds the bindings of a topic exchange that match the exact MQTT topic instead of the routing keys.
type exactBindings struct {
	byFilter mqtt.Trie[*cow.SetField[*meta.Binding]]
}

// change adds or removes a binding, and returns false if the binding has no exact filter.
func (e *exactBindings) change(b *meta.Binding, bound bool) bool {
	filter, ok := mqtt.ExactFilter(b.Key, b.Args)
	if !ok || mqtt.IsShared(filter) { // the latter only records a member of a shared subscription
		return ok
	}
	bindings := cow.NewSetField(meta.CompareBindings)
	if old, ok := e.byFilter.Get(filter); ok {
		bindings = *old
	}
	if bound {
		cow.Of(&bindings).Put(new(cow.Edit), b)
	} else {
		cow.Of(&bindings).Delete(new(cow.Edit), b)
	}
	if cow.Of(&bindings).Len() > 0 {
		e.byFilter.Put(filter, &bindings)
	} else {
		e.byFilter.Delete(filter)
	}
	return true
}

// matchMQTT calls onMatch for the exact bindings of x that match the message, adds the fan-out queues that may need
// it, and reports whether one certainly does. CC and BCC keys do not count, because a client must receive only
// topics that match its filters.
func (w *walk) matchMQTT(x *meta.Exchange, exact *exactBindings, onMatch func(*meta.Binding)) (subscribed bool) {
	queues, tables := x.FanoutQueues(), w.router.filterTables
	if exact.byFilter.Len() == 0 && len(queues) == 0 {
		return false
	}
	topic, publisher := mqtt.Origin(w.content)
	exact.byFilter.Match(topic, func(bindings *cow.SetField[*meta.Binding]) {
		for b := range cow.Of(bindings).All() {
			if !mqtt.IsLocal(b.Args, publisher) {
				onMatch(b)
			}
		}
	})
	isKeyOnly := !mqtt.HasExactTopic(w.content)
	if isKeyOnly {
		w.matchDotted(exact, topic, onMatch)
	}
	if len(queues) == 0 || tables == nil {
		return false
	}
	w.trail.dependOn(tables.Version()) // before the tables are read, so that a concurrent change voids the route
	for _, q := range queues {
		interest := tables.Interest(q, topic)
		switch {
		case !isKeyOnly:
		case tables.MatchesDotted(q, topic):
			interest, w.trail.respelled = Subscribed, true
		case interest == MaybeSubscribed:
			w.trail.respelled = true
		}
		w.addFanoutQueue(q, interest)
		subscribed = subscribed || interest == Subscribed
	}
	if subscribed {
		w.traceStep(x, ToMQTTClients, "")
	}
	return subscribed
}

// matchDotted calls onMatch for the exact bindings that match the topic only if it is respelled.
func (w *walk) matchDotted(exact *exactBindings, topic string, onMatch func(*meta.Binding)) {
	exact.byFilter.MatchDotted(topic, func(filter string, bindings *cow.SetField[*meta.Binding]) {
		plainKey := mqtt.RoutingKey(filter)
		_, matchesSparkplug := mqtt.KeyFormat{Sparkplug: true}.Respell(topic, filter)
		for b := range cow.Of(bindings).All() {
			if matchesSparkplug || b.Key == plainKey {
				w.trail.respelled = true
				onMatch(b)
			}
		}
	})
}

func (w *walk) addFanoutQueue(q *meta.Queue, interest Interest) {
	if interest != NotSubscribed && !w.seenQueue[q.ID] {
		w.addInternalQueue(q, keepNone)
		w.targets[len(w.targets)-1].Fanout = interest
	}
}
