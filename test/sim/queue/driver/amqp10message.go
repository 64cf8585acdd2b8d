package driver

import (
	"bytes"
	"strconv"
	"strings"

	"warren/mq"
	"warren/mq/amqp10/codec"
	"warren/mq/basic"
	"warren/test/harness/amqp10"
	"warren/test/sim/queue/history"
)

// appendAnnotations appends the sections that precede the bare message.
func appendAnnotations(dst []byte, m *history.Message) []byte {
	var priority, ttl any
	if m.Priority > 0 {
		priority = uint8(m.Priority)
	}
	if m.TTLMs > 0 {
		ttl = uint32(m.TTLMs)
	}
	var annotations amqp10.Map
	for _, f := range toTable(m.Headers()) {
		if f.Key == "CC" {
			annotations = append(annotations, amqp10.Symbol("x-cc"), amqp10.List{f.Value})
		} else if strings.HasPrefix(f.Key, "x-") {
			annotations = append(annotations, amqp10.Symbol(f.Key), f.Value)
		}
	}
	dst = amqp10.Append(dst, amqp10.Composite(amqp10.Header, !m.Transient, priority, ttl))
	if len(annotations) > 0 {
		dst = amqp10.Append(dst, amqp10.Described{Code: amqp10.MessageAnnotations, Value: annotations})
	}
	return dst
}

// appendBareMessage appends the sections that the broker must not change. They have a field that AMQP 0-9-1
// lacks and a number that is not in its shortest encoding, so neither a conversion nor a re-encoding keeps them.
func appendBareMessage(dst []byte, m *history.Message, address string) []byte {
	properties := amqp10.Map{"wide", amqp10.Encoded{codec.Uint, 0, 0, 0, 1}}
	for _, f := range toTable(m.Headers()) {
		if f.Key != "CC" && !strings.HasPrefix(f.Key, "x-") {
			properties = append(properties, f.Key, f.Value)
		}
	}
	return amqp10.Append(dst,
		amqp10.Composite(amqp10.Properties, strconv.Itoa(m.ID), nil, address),
		amqp10.Described{Code: amqp10.ApplicationProperties, Value: properties},
		amqp10.Described{Code: amqp10.Data, Value: messageBody(m)})
}

// propertiesOfAMQP10 returns the AMQP 0-9-1 equivalents of the fields that the driver records. It omits the ID
// of a message whose bare bytes have changed.
func (d *Driver) propertiesOfAMQP10(m amqp10.Message) basic.Properties {
	p := basic.Properties{MessageID: string(amqp10.Field(m.Properties, 0).Data), Priority: uint8(amqp10.Field(m.Header, 1).Uint64())}
	id, _ := strconv.Atoi(p.MessageID)
	if address, ok := d.sentAddresses[id]; ok && !bytes.Equal(m.Bare, appendBareMessage(nil, d.history.Messages[id], address)) {
		p.MessageID = ""
	}
	var deaths []any
	for death := range m.Annotations.Lookup("x-opt-deaths").Items() {
		count, _ := death.Lookup("count").Integer()
		deaths = append(deaths, mq.Table{
			{Key: "queue", Value: string(death.Lookup("queue").Data)}, {Key: "reason", Value: string(death.Lookup("reason").Data)}, {Key: "count", Value: count},
		})
	}
	p.Headers = mq.Table{{Key: "colour", Value: string(m.ApplicationProperties.Lookup("colour").Data)}, {Key: "x-death", Value: deaths}}
	if mark, ok := m.Annotations.Lookup(markAnnotation).Integer(); ok {
		p.Headers = append(p.Headers, mq.Field{Key: markAnnotation, Value: mark})
	}
	if failures := int64(amqp10.Field(m.Header, 4).Uint64()); failures > 0 {
		p.Headers = append(p.Headers, mq.Field{Key: "x-delivery-count", Value: failures}, mq.Field{Key: "x-acquired-count", Value: failures})
	}
	return p
}
