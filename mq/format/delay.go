package format

import (
	"math"
	"strconv"
	"strings"

	"warren/mq"
	"warren/mq/basic"
)

// DelayHeader is the header that sets how long a delayed exchange keeps a message, in
// milliseconds.
const DelayHeader = "x-delay"

// Delay returns the delay that a message requests in its headers. It accepts any numeric type, because some
// languages have only floating-point numbers. A delay beyond the range of int64 becomes the largest int64.
func Delay(headers mq.Table) (ms int64, ok bool) {
	v, _ := headers.Get(DelayHeader)
	switch n := v.(type) {
	case string:
		if strings.Trim(strings.TrimPrefix(n, "+"), "0123456789") == "" { // ParseInt reports an overflow before it reaches a bad character
			ms, _ = strconv.ParseInt(n, 10, 64) // the largest int64 if out of range
		}
	case uint64:
		ms = int64(min(n, math.MaxInt64))
	case float32:
		ms = truncateDelay(float64(n))
	case float64:
		ms = truncateDelay(n)
	case mq.Decimal:
		ms = truncateDelay(float64(n.Value) / math.Pow10(int(n.Scale)))
	default:
		ms, _ = mq.Int(v)
	}
	return ms, ms > 0
}

// truncateDelay converts f to an integer. It returns 0 if f is negative or NaN.
func truncateDelay(f float64) int64 {
	switch {
	case f >= math.MaxInt64:
		return math.MaxInt64
	case f > 0:
		return int64(f)
	}
	return 0
}

// WithElapsedDelay returns a copy of a message that is leaving a delayed exchange, and all of its routing
// keys. The copy's delay is negative, so no further exchange delays it.
func WithElapsedDelay(c mq.Content) (_ mq.Content, keys [][]byte, err error) {
	p, err := Decode(c)
	if err != nil {
		return nil, nil, err
	}
	if delay, ok := p.Headers.Get(DelayHeader); IsAMQP10(c) {
		if ok { // the annotation takes precedence over an application property
			c = WithHeader(c, DelayHeader, negateDelay(delay))
		}
		return c, RoutingKeys(c, nil), nil
	}
	for i := range p.Headers {
		if p.Headers[i].Key == DelayHeader {
			p.Headers[i].Value = negateDelay(p.Headers[i].Value)
		}
	}
	return withProperties(c, basic.Append(nil, p)), appendHeaderKeys(RoutingKeys(c, p.Headers), p.Headers, bccHeader), nil
}

// negateDelay changes the sign of a delay. A string stays a string, and a number becomes an integer.
func negateDelay(v any) any {
	if s, ok := v.(string); ok {
		return "-" + s
	}
	ms, _ := Delay(mq.Table{{Key: DelayHeader, Value: v}})
	return -ms
}
