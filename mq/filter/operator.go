package filter

import (
	"bytes"
	"slices"
)

// The operators have SQL's three-valued logic. An operand of AND, OR or NOT that is not a boolean is unknown.

func constant(v value) expression { return func(*Message) value { return v } }

func now(m *Message) value { return integer(m.NowMs) }

func not(operand expression) expression {
	return func(m *Message) value {
		if k := operand(m).kind; k == kindTrue || k == kindFalse {
			return boolean(k == kindFalse)
		}
		return value{}
	}
}

// logical applies AND or OR.
func logical(operator string, left, right expression) expression {
	decisive, neutral := kindFalse, kindTrue
	if operator == "OR" {
		decisive, neutral = kindTrue, kindFalse
	}
	return func(m *Message) value {
		a := left(m).kind
		if a == decisive {
			return value{kind: decisive}
		}
		if b := right(m).kind; b == decisive || a == neutral && b == neutral {
			return value{kind: b}
		}
		return value{}
	}
}

// comparison applies one of = <> != < <= > >=. Values that have no order are neither less nor greater.
func comparison(operator string, left, right expression) expression {
	return func(m *Message) value {
		a, b := left(m), right(m)
		switch {
		case a.kind == kindUnknown || b.kind == kindUnknown:
			return value{}
		case operator == "=":
			return boolean(equal(a, b))
		case operator == "<>" || operator == "!=":
			return boolean(!equal(a, b))
		}
		order, ok := compare(a, b)
		if order == 0 {
			return boolean(ok && len(operator) == len("<="))
		}
		return boolean(order < 0 == (operator[0] == '<'))
	}
}

// between applies BETWEEN, which includes its bounds.
func between(operand, low, high expression) expression {
	return func(m *Message) value {
		v, a, b := operand(m), low(m), high(m)
		if v.kind == kindUnknown || a.kind == kindUnknown || b.kind == kindUnknown {
			return value{}
		}
		toLow, hasLow := compare(v, a)
		toHigh, hasHigh := compare(v, b)
		return boolean(hasLow && hasHigh && toLow >= 0 && toHigh <= 0)
	}
}

func arithmetic(operator string, left, right expression) expression {
	return func(m *Message) value { return calculate(operator[0], left(m), right(m)) }
}

func isNull(operand expression) expression {
	return func(m *Message) value { return boolean(operand(m).kind == kindUnknown) }
}

// in applies IN. As on RabbitMQ, an unknown item does not make the result unknown.
func in(operand expression, items []expression) expression {
	return func(m *Message) value {
		v := operand(m)
		if v.kind == kindUnknown {
			return v
		}
		for _, item := range items {
			if equal(v, item(m)) {
				return boolean(true)
			}
		}
		return boolean(false)
	}
}

// inStrings applies IN to a sorted list of constants, which may be long.
func inStrings(operand expression, sorted [][]byte) expression {
	return func(m *Message) value {
		v := operand(m)
		if v.kind == kindUnknown {
			return v
		}
		_, found := slices.BinarySearchFunc(sorted, v.bytes, bytes.Compare)
		return boolean(found && v.kind == kindBytes)
	}
}

func like(operand expression, p *pattern) expression {
	return func(m *Message) value {
		if v := operand(m); v.kind == kindBytes {
			return boolean(p.matches(v.bytes))
		}
		return value{}
	}
}
