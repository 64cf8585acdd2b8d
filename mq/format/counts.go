package format

import (
	"hash/crc32"
	"math"
	"slices"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
)

// The headers that show a redelivered message's earlier deliveries.
const (
	deliveryCountHeader = amqp10.DeliveryCountKey // deliveries that failed
	acquiredCountHeader = amqp10.AcquiredCountKey // deliveries that ended with a requeue
)

// WithCounts returns a copy of a message, or of its Head, with the headers x-delivery-count (failed) and
// x-acquired-count (acquired). They replace any headers of the same names that the publisher set. If acquired
// is 0, it returns c.
func WithCounts(c mq.Content, failed, acquired uint32) mq.Content {
	if acquired == 0 {
		return c
	}
	if IsAMQP10(c) {
		return amqp10.WithCounts(c, failed, acquired)
	}
	p, err := Decode(c)
	if err != nil {
		return c // the headers are malformed, so a client could not read the counts anyway
	}
	h := slices.DeleteFunc(p.Headers, isCountHeader)
	if failed > 0 {
		h = append(h, mq.Field{Key: deliveryCountHeader, Value: int64(failed)})
	}
	p.Headers = append(h, mq.Field{Key: acquiredCountHeader, Value: int64(acquired)})
	p.Present |= basic.HasHeaders
	return withProperties(c, basic.Append(nil, p))
}

// DeliveryCount returns the number of failed deliveries that WithCounts has recorded in a message, or 0.
func DeliveryCount(c mq.Content) uint32 {
	if !MayContain(c, acquiredCountHeader) {
		return 0
	}
	n, _ := Headers(c).Int(deliveryCountHeader)
	return uint32(min(max(n, 0), math.MaxInt32))
}

// WithoutCounts removes the headers that WithCounts adds. A message without them is not copied.
func WithoutCounts(c mq.Content) mq.Content {
	if !MayContain(c, acquiredCountHeader) {
		return c
	}
	if IsAMQP10(c) {
		return amqp10.WithCounts(c, 0, 0)
	}
	p, err := Decode(c)
	if err != nil {
		return c
	}
	if p.Headers = slices.DeleteFunc(p.Headers, isCountHeader); len(p.Headers) == 0 {
		p.Present &^= basic.HasHeaders
	}
	return withProperties(c, basic.Append(nil, p))
}

// PropertiesChecksum returns a checksum of a message's properties that is the same in each delivery.
// It omits the delivery counts.
func PropertiesChecksum(c mq.Content) uint32 {
	p, err := Decode(c)
	if err != nil {
		return 0
	}
	if p.Headers = slices.DeleteFunc(p.Headers, isCountHeader); len(p.Headers) == 0 {
		p.Present &^= basic.HasHeaders
	}
	return crc32.ChecksumIEEE(basic.Append(make([]byte, 0, len(c.Properties())), p))
}

func isCountHeader(f mq.Field) bool {
	return f.Key == acquiredCountHeader || f.Key == deliveryCountHeader
}
