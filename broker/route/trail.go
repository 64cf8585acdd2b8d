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
	first  *meta.Exchange
	why    Why            // how the message left the first exchange
	others map[string]Why // how it left the other exchanges, by name
}

// At reports whether the message has passed an exchange, and how it left it.
func (t *Trail) At(vhost, exchange string) (why Why, passed bool) {
	switch {
	case t.first == nil || t.first.VHost != vhost:
		return "", false
	case t.first.Name == exchange:
		return t.why, true
	}
	why, passed = t.others[exchange]
	return why, passed
}

// enter adds an exchange, and reports whether it is new.
func (t *Trail) enter(x *meta.Exchange) bool {
	if _, passed := t.At(x.VHost, x.Name); passed {
		return false
	}
	if t.first == nil {
		t.first = x
	}
	t.leave(x, ByBinding) // the default, which a later call of leave may replace
	return true
}

// leave records how the message left an exchange that it has entered.
func (t *Trail) leave(x *meta.Exchange, why Why) {
	switch {
	case t.first.Name == x.Name:
		t.why = why
	case t.others == nil:
		t.others = map[string]Why{x.Name: why}
	default:
		t.others[x.Name] = why
	}
}
