package filter

import (
	"bytes"
	"cmp"
	"math"
	"math/big"

	"warren/mq/amqp10/codec"
)

type kind uint8

const (
	kindUnknown kind = iota // NULL, and the result of an operation that is undefined
	kindFalse
	kindTrue
	kindBytes // a string, a symbol, a binary or a UUID
	kindInteger
	kindFloat
)

// value is an operand or a result. As on RabbitMQ, integers have no limit, so they never overflow. The limits
// of an expression bound their size.
type value struct {
	kind  kind
	small int64
	large *big.Int // replaces small if that cannot hold the integer; immutable
	float float64
	bytes []byte
}

func boolean(b bool) value {
	if b {
		return value{kind: kindTrue}
	}
	return value{kind: kindFalse}
}

func integer(n int64) value { return value{kind: kindInteger, small: n} }

func largeInteger(n *big.Int) value {
	if n.IsInt64() {
		return integer(n.Int64())
	}
	return value{kind: kindInteger, large: n}
}

// float returns f, or unknown if f is not a number.
func float(f float64) value {
	if math.IsNaN(f) {
		return value{}
	}
	return value{kind: kindFloat, float: f}
}

// decode converts a value of a message, and aliases it. Decimals and compound values are unknown.
func decode(v codec.Value) value {
	if n, ok := v.Integer(); ok {
		return integer(n)
	}
	switch v.Kind() {
	case codec.Boolean:
		return boolean(v.IsTrue())
	case codec.String, codec.Symbol, codec.Binary, codec.UUID:
		return value{kind: kindBytes, bytes: v.Data}
	case codec.Timestamp, codec.Char:
		return integer(v.Int64())
	case codec.Ulong:
		return largeInteger(new(big.Int).SetUint64(v.Uint64()))
	case codec.Float, codec.Double:
		return float(v.Float64())
	}
	return value{}
}

func (v value) isNumber() bool { return v.kind >= kindInteger }

func (v value) toLarge() *big.Int {
	if v.large != nil {
		return v.large
	}
	return big.NewInt(v.small)
}

func (v value) toFloat() float64 {
	switch {
	case v.kind == kindFloat:
		return v.float
	case v.large != nil:
		f, _ := v.large.Float64()
		return f
	}
	return float64(v.small)
}

// compare orders two numbers, or two byte strings. It returns false for all other pairs.
func compare(a, b value) (order int, ok bool) {
	switch {
	case a.kind == kindBytes && b.kind == kindBytes:
		return bytes.Compare(a.bytes, b.bytes), true
	case !a.isNumber() || !b.isNumber():
		return 0, false
	case a.kind == kindFloat && b.kind == kindFloat:
		return cmp.Compare(a.float, b.float), true
	case a.kind == kindFloat:
		return -compareWithFloat(b, a.float), true
	case b.kind == kindFloat:
		return compareWithFloat(a, b.float), true
	case a.large != nil || b.large != nil:
		return a.toLarge().Cmp(b.toLarge()), true
	}
	return cmp.Compare(a.small, b.small), true
}

// compareWithFloat orders an integer and a float exactly, even if no float equals the integer.
func compareWithFloat(n value, f float64) int {
	const exactMax = 1 << 53
	if order := cmp.Compare(n.toFloat(), f); order != 0 || math.Abs(f) < exactMax {
		return order
	}
	return new(big.Float).SetInt(n.toLarge()).Cmp(big.NewFloat(f))
}

// equal reports whether two values are known and equal. Values of different types are not equal, unless
// both are numbers.
func equal(a, b value) bool {
	if order, ok := compare(a, b); ok {
		return order == 0
	}
	return a.kind == b.kind && a.kind != kindUnknown
}

// calculate applies one of the operators + - * / %. The result is unknown for operands that are not numbers,
// a division by zero, a remainder of floats, and a float that overflows. A quotient is always a float.
func calculate(operator byte, a, b value) value {
	switch {
	case !a.isNumber() || !b.isNumber():
		return value{}
	case a.kind == kindFloat || b.kind == kindFloat || operator == '/':
		return calculateFloat(operator, a.toFloat(), b.toFloat())
	case operator == '%' && b.large == nil && b.small == 0:
		return value{}
	case a.large == nil && b.large == nil:
		if n, ok := calculateSmall(operator, a.small, b.small); ok {
			return integer(n)
		}
	}
	return largeInteger(calculateLarge(operator, a.toLarge(), b.toLarge()))
}

func calculateFloat(operator byte, a, b float64) value {
	var f float64
	switch operator {
	case '+':
		f = a + b
	case '-':
		f = a - b
	case '*':
		f = a * b
	case '/':
		f = a / b
	default:
		return value{}
	}
	if math.IsInf(f, 0) {
		return value{}
	}
	return float(f)
}

// calculateSmall returns false if the result overflows.
func calculateSmall(operator byte, a, b int64) (n int64, ok bool) {
	switch operator {
	case '+':
		return a + b, a+b > a == (b > 0)
	case '-':
		return a - b, a-b < a == (b > 0)
	case '*':
		return a * b, a == 0 || a*b/a == b && (a != -1 || b != math.MinInt64)
	}
	return a % b, true
}

func calculateLarge(operator byte, a, b *big.Int) *big.Int {
	switch operator {
	case '+':
		return new(big.Int).Add(a, b)
	case '-':
		return new(big.Int).Sub(a, b)
	case '*':
		return new(big.Int).Mul(a, b)
	}
	return new(big.Int).Rem(a, b)
}
