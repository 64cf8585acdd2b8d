package route

import (
	"sync"
	"sync/atomic"

	"warren/broker/topology/arguments"
	"warren/broker/topology/exchange"
	"warren/fsm/meta"
)

// routerCache keeps compiled exchanges. The first publish after bindings of an exchange
// changed makes a new router of the last one, by these changes. No publish waits for
// another.
type routerCache struct {
	byName sync.Map // of *router by exchangeName
	count  atomic.Int64
}

type exchangeName struct{ vhost, name string }

// router is one exchange, compiled. It does not change.
type router struct {
	exchange *meta.Exchange // as it was then
	rules    routingRules
	match    exchange.Matcher[*meta.Binding]
	byKey    bool // the routing key alone decides
	costly   costlyMatchCache
}

// routingRules are what counts for an exchange's routing, beside its bindings. One
// that is deleted and declared again may have others.
type routingRules struct {
	kind, hashHeader, hashProperty string
	downstream                     exchange.Downstream
}

func routingRulesOf(x *meta.Exchange) routingRules {
	header, property := exchange.HashArgs(x.Args)
	return routingRules{arguments.RoutedAs(x), header, property, exchange.DownstreamOf(x.Args)}
}

// maxCachedRouters is how many compiled exchanges are kept; beyond it all are
// dropped and compiled again when needed.
const maxCachedRouters = 10000

// get returns the router of x, a record of any View: a publish may still be on its way
// by an older one than others.
func (r *routerCache) get(x *meta.Exchange) (*router, error) {
	key := exchangeName{x.VHost, x.Name}
	cached, known := r.byName.Load(key)
	last, _ := cached.(*router)
	if known && last.exchange.Version == x.Version {
		return last, nil
	}
	next, err := compile(x, last)
	if err != nil || known && last.exchange.Version > x.Version {
		return next, err
	}
	if !known && r.count.Add(1) > maxCachedRouters {
		r.count.Store(1)
		r.byName.Clear()
	}
	r.byName.Store(key, next)
	return next, nil
}

// compile makes the router of x. last is one of the same exchange, or nil.
func compile(x *meta.Exchange, last *router) (next *router, err error) {
	next = &router{exchange: x, rules: routingRulesOf(x), byKey: exchange.ByKey(arguments.RoutedAs(x), x.Args)}
	var since *meta.Exchange
	if last != nil && last.rules == next.rules {
		since, next.match = last.exchange, last.match
	} else if next.match, err = exchange.New(next.rules.kind, x.Args, meta.CompareBindings); err != nil {
		return nil, err
	}
	next.match = next.match.Change(func(yield func(exchange.Binding[*meta.Binding], bool) bool) {
		for b, bound := range x.BindingsSince(since) {
			if !yield(exchange.Binding[*meta.Binding]{Key: b.Key, Args: b.Args, Dest: b, To: destinationName(b)}, bound) {
				return
			}
		}
	})
	return next, nil
}

// destinationName tells the destinations of an exchange apart. It is hashed:
// it must stay as it is.
func destinationName(b *meta.Binding) string {
	if b.ToExchange {
		return "exchange " + b.Destination
	}
	return "queue " + b.Destination
}
