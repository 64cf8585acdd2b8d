package route

import (
	"sync/atomic"

	"warren/fsm/meta"
)

// Result is the outcome of routing a message. It is immutable.
type Result struct {
	Targets []Target
	Trail   Trail
}

// Trail records the exchanges that a message has passed, and how it left each of them. It
// allocates only for a message that passes several.
type Trail struct {
	first  visit
	others map[string]visit // by the exchange's name
	named  *meta.Queue      // the queue that the default exchange has found, or nil
	// filters is FilterTables.Version if the route depends on those tables, and filtersSeen its value then.
	filters     *atomic.Uint64
	filtersSeen uint64
	respelled   bool
}

// visit is an exchange that a message has passed, and how it left it.
type visit struct {
	exchange *meta.Exchange
	why      Why
}

// Holds reports whether a route that depends only on the routing key is the same in v. The View of the route must
// have the same rules; see meta.View.RulesIndex. A queue's deletion or binding replaces the records of the
// exchanges that lead to it, so only the default exchange needs a look at the queue.
func (t *Trail) Holds(v *meta.View, key []byte) bool {
	isSame := func(x *meta.Exchange) bool {
		return v.Exchange(x.VHost, x.Name) == x && (x.Name != "" || v.Queue(x.VHost, string(key)) == t.named)
	}
	for _, other := range t.others {
		if !isSame(other.exchange) {
			return false
		}
	}
	return isSame(t.first.exchange)
}

// FiltersChanged reports whether the route depends on MQTT filters that may have changed.
func (t *Trail) FiltersChanged() bool { return t.filters != nil && t.filters.Load() != t.filtersSeen }

// Respelled reports whether the message may reach a dotted MQTT filter by its routing key; see mqtt.KeyFormat.Respell.
func (t *Trail) Respelled() bool { return t.respelled }

// dependOn records the version of the filter tables that the route first reads.
func (t *Trail) dependOn(version *atomic.Uint64) {
	if t.filters == nil {
		t.filters, t.filtersSeen = version, version.Load()
	}
}

// At reports whether the message has passed an exchange, and how it left it.
func (t *Trail) At(vhost, exchange string) (why Why, passed bool) {
	switch {
	case t.first.exchange == nil || t.first.exchange.VHost != vhost:
		return "", false
	case t.first.exchange.Name == exchange:
		return t.first.why, true
	}
	other, passed := t.others[exchange]
	return other.why, passed
}

// enter adds an exchange, and reports whether it is new.
func (t *Trail) enter(x *meta.Exchange) bool {
	if _, passed := t.At(x.VHost, x.Name); passed {
		return false
	}
	if t.first.exchange == nil {
		t.first.exchange = x
	}
	t.leave(x, ByBinding) // the default, which a later call of leave may replace
	return true
}

// leave records how the message left an exchange that it has entered.
func (t *Trail) leave(x *meta.Exchange, why Why) {
	switch {
	case t.first.exchange.Name == x.Name:
		t.first.why = why
	case t.others == nil:
		t.others = map[string]visit{x.Name: {x, why}}
	default:
		t.others[x.Name] = visit{x, why}
	}
}
