package format

import (
	"math"
	"strconv"

	"warren/mq"
)

// DelayHeader is the header that sets how long a delayed exchange keeps a message, in
// milliseconds.
const DelayHeader = "x-delay"

// delayMsMax is the longest delay. As in RabbitMQ's plugin, a message that requests more is not delayed at
// all.
const delayMsMax = 1<<32 - 1

// Delay returns the delay that a message requests in its headers. It accepts any numeric type, because some
// languages have only floating-point numbers.
func Delay(headers mq.Table) (ms int64, ok bool) {
	v, _ := headers.Get(DelayHeader)
	switch n := v.(type) {
	case string:
		var err error
		ms, err = strconv.ParseInt(n, 10, 64)
		ok = err == nil
	case float32:
		ms, ok = truncateDelay(float64(n))
	case float64:
		ms, ok = truncateDelay(n)
	case mq.Decimal:
		ms, ok = truncateDelay(float64(n.Value) / math.Pow10(int(n.Scale)))
	default:
		ms, ok = mq.Int(v)
	}
	return ms, ok && ms > 0 && ms <= delayMsMax
}

// truncateDelay converts f to an integer, and reports whether it is in range.
func truncateDelay(f float64) (ms int64, ok bool) { return int64(f), f >= 0 && f <= delayMsMax }

// WithElapsedDelay returns a copy of a message that is leaving a delayed exchange, and all of its routing
// keys. The copy's delay is negative, so no further exchange delays it.
func WithElapsedDelay(c mq.Content) (_ mq.Content, keys [][]byte, err error) {
	p, err := Decode(c)
	if err != nil {
		return nil, nil, err
	}
	for i := range p.Headers {
		if p.Headers[i].Key == DelayHeader {
			p.Headers[i].Value = negateDelay(p.Headers[i].Value)
		}
	}
	return withProperties(c, AppendProperties(nil, p)), appendHeaderKeys(RoutingKeys(c, p.Headers), p.Headers, bccHeader), nil
}

// negateDelay changes the sign of a delay. A string stays a string, and a number becomes an integer.
func negateDelay(v any) any {
	if s, ok := v.(string); ok {
		return "-" + s
	}
	ms, _ := Delay(mq.Table{{Key: DelayHeader, Value: v}})
	return -ms
}
