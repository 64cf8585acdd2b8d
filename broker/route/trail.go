package route

import "warren/fsm/meta"

// Result is the outcome of routing a message. It is immutable.
type Result struct {
	Targets []Target
	Trail   Trail
}

// Trail records the exchanges that a message has passed, and how it left each of them. It
// allocates only for a message that passes several.
type Trail struct {
	firstExchange *meta.Exchange
	firstReason   Why            // how the message left the first exchange
	otherReasons  map[string]Why // how it left the other exchanges, by name
}

// At reports whether the message has passed an exchange, and how it left it.
func (t *Trail) At(vhost, exchange string) (why Why, passed bool) {
	switch {
	case t.firstExchange == nil || t.firstExchange.VHost != vhost:
		return "", false
	case t.firstExchange.Name == exchange:
		return t.firstReason, true
	}
	why, passed = t.otherReasons[exchange]
	return why, passed
}

// enter adds an exchange, and reports whether it is new.
func (t *Trail) enter(x *meta.Exchange) bool {
	if _, passed := t.At(x.VHost, x.Name); passed {
		return false
	}
	if t.firstExchange == nil {
		t.firstExchange = x
	}
	t.leave(x, ByBinding) // the default, which a later call of leave may replace
	return true
}

// leave records how the message left an exchange that it has entered.
func (t *Trail) leave(x *meta.Exchange, why Why) {
	switch {
	case t.firstExchange.Name == x.Name:
		t.firstReason = why
	case t.otherReasons == nil:
		t.otherReasons = map[string]Why{x.Name: why}
	default:
		t.otherReasons[x.Name] = why
	}
}
