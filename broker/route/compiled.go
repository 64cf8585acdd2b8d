package route

import (
	"hash/maphash"
	"sync"
	"sync/atomic"

	"warren/broker/topology/arguments"
	"warren/broker/topology/exchange"
	"warren/fsm/meta"
)

// routerCache caches compiled exchanges. The first publish after a binding change derives a new router from
// the previous one incrementally. Other publishes that need that router wait for it, because a crowd that
// compiled a large exchange separately could exhaust the memory.
type routerCache struct {
	byName       sync.Map // exchangeName to *router
	count        atomic.Int64
	compileLocks [64]sync.Mutex // by a hash of the exchangeName
}

var compileLockSeed = maphash.MakeSeed()

type exchangeName struct{ vhost, name string }

// router is an immutable compiled exchange.
type router struct {
	exchange      *meta.Exchange // the version that was compiled
	rules         routingRules
	matcher       exchange.Matcher[*meta.Binding]
	exact         exactBindings // of a topic exchange; they are not in matcher
	byKey         bool          // routing depends only on the keys
	costlyMatches costlyMatchCache
}

// routingRules holds the settings, other than bindings, that affect an exchange's routing. They can change if
// the exchange is deleted and redeclared.
type routingRules struct {
	kind, hashHeader, hashProperty string
	downstream                     exchange.Downstream
}

func routingRulesOf(x *meta.Exchange) routingRules {
	header, property := exchange.HashArgs(x.Args)
	return routingRules{arguments.RoutedAs(x), header, property, exchange.DownstreamOf(x.Args)}
}

// maxCachedRouters limits the routerCache. A full cache is cleared.
const maxCachedRouters = 10000

// get returns the router of x. x may be from an older View than the cached router.
func (r *routerCache) get(x *meta.Exchange) (*router, error) {
	key := exchangeName{x.VHost, x.Name}
	previous, known := r.load(key)
	if known && previous.exchange.SameBindings(x) {
		return previous, nil
	}
	mu := &r.compileLocks[maphash.Comparable(compileLockSeed, key)%uint64(len(r.compileLocks))]
	mu.Lock()
	defer mu.Unlock()
	previous, known = r.load(key)
	if known && previous.exchange.SameBindings(x) {
		return previous, nil
	}
	next, err := compile(x, previous)
	if err != nil || known && previous.exchange.Version > x.Version {
		return next, err
	}
	if !known && r.count.Add(1) > maxCachedRouters {
		r.count.Store(1)
		r.byName.Clear()
	}
	r.byName.Store(key, next)
	return next, nil
}

func (r *routerCache) load(key exchangeName) (*router, bool) {
	cached, _ := r.byName.Load(key)
	found, ok := cached.(*router)
	return found, ok
}

// compile builds the router of x. previous is an earlier router of the same exchange, or nil.
func compile(x *meta.Exchange, previous *router) (next *router, err error) {
	next = &router{exchange: x, rules: routingRulesOf(x), byKey: exchange.ByKey(arguments.RoutedAs(x), x.Args)}
	var base *meta.Exchange
	if previous != nil && previous.rules == next.rules {
		base, next.matcher, next.exact = previous.exchange, previous.matcher, previous.exact
	} else if next.matcher, err = exchange.New(next.rules.kind, x.Args, meta.CompareBindings); err != nil {
		return nil, err
	}
	next.matcher = next.matcher.Change(func(yield func(exchange.Binding[*meta.Binding], bool) bool) {
		for b, bound := range x.BindingsSince(base) {
			if next.rules.kind == "topic" && next.exact.change(b, bound) {
				continue
			}
			if !yield(exchange.Binding[*meta.Binding]{Key: b.Key, Args: b.Args, Dest: b, To: destinationName(b)}, bound) {
				return
			}
		}
	})
	return next, nil
}

// destinationName identifies a binding's destination. Its format must not change, because it is an input of
// consistent hashing.
func destinationName(b *meta.Binding) string {
	if b.ToExchange {
		return "exchange " + b.Destination
	}
	return "queue " + b.Destination
}
