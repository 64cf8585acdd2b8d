// Package intercept adds the time of arrival and the name of the receiving node to the properties of a
// published message, as RabbitMQ's incoming message interceptors do.
package intercept

import (
	"slices"
	"time"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
)

// Mode selects whether a value is added, and what happens to one that the publisher has set.
type Mode uint8

// Off adds no value. Keep adds one unless the publisher has set it. Overwrite always sets it.
const (
	Off Mode = iota
	Keep
	Overwrite
)

const routedByKey = "x-routed-by"

// Options choose the values. The zero value adds none.
type Options struct {
	Time Mode // the property timestamp, and the header timestamp_in_ms
	Node Mode // the header x-routed-by
}

// Apply returns a copy of encoded properties with the values.
func (o Options) Apply(properties []byte, node string, now time.Time) ([]byte, error) {
	p, err := basic.Parse(properties)
	if err != nil {
		return nil, err
	}
	if o.Time == Overwrite || o.Time == Keep && !p.Has(basic.HasTimestamp) {
		p.Present, p.Timestamp = p.Present|basic.HasTimestamp, now
	}
	setHeader(&p, o.Time, "timestamp_in_ms", now.UnixMilli())
	setHeader(&p, o.Node, routedByKey, node)
	return basic.Append(nil, p), nil
}

// Annotate adds the values to an AMQP 1.0 message. Its bare message, and so its creation-time, is not changed.
func (o Options) Annotate(m *amqp10.Message, node string, now time.Time) {
	if o.Time != Off {
		m.SetReceivedTime(now, o.Time == Overwrite)
	}
	if o.Node != Off {
		m.SetAnnotation(routedByKey, node, o.Node == Overwrite)
	}
}

func setHeader(p *basic.Properties, mode Mode, key string, value any) {
	if _, set := p.Headers.Get(key); mode == Off || mode == Keep && set {
		return
	}
	p.Present |= basic.HasHeaders
	p.Headers = append(slices.DeleteFunc(p.Headers, func(f mq.Field) bool { return f.Key == key }), mq.Field{Key: key, Value: value})
}
