package driver

import (
	"bytes"
	"fmt"
	"strconv"

	"warren/amqp/wire"
	"warren/mq"
	"warren/mq/basic"
	"warren/test/sim/queue/history"
)

// classBasic is the AMQP class of all content.
const classBasic = 60

// messageBody returns bytes that differ per message and per offset, so that swapped parts are detected.
func messageBody(m *history.Message) []byte {
	b := fmt.Appendf(make([]byte, 0, m.Bytes+32), "message %d;", m.ID)
	for x := uint32(m.ID + 1); len(b) < m.Bytes; {
		x = x*1664525 + 1013904223
		b = append(b, byte(x>>24), byte(x>>16))
	}
	return b[:m.Bytes]
}

func appendPublish(frames []byte, channel uint16, m *history.Message) []byte {
	frames = wire.AppendMethod(frames, channel, wire.BasicPublish{Exchange: []byte(m.Exchange), RoutingKey: []byte(m.Key), Mandatory: m.Mandatory})
	frames = wire.AppendHeader(frames, channel, classBasic, uint64(m.Bytes), basic.Append(nil, messageProperties(m)))
	return wire.AppendBody(frames, channel, messageBody(m), frameMax)
}

func messageProperties(m *history.Message) basic.Properties {
	p := basic.Properties{Present: basic.HasMessageID | basic.HasDeliveryMode | basic.HasHeaders, MessageID: strconv.Itoa(m.ID), DeliveryMode: 2}
	if m.Transient {
		p.DeliveryMode = 1
	}
	if m.Priority > 0 {
		p.Present, p.Priority = p.Present|basic.HasPriority, uint8(m.Priority)
	}
	if m.TTLMs > 0 {
		p.Present, p.Expiration = p.Present|basic.HasExpiration, strconv.Itoa(m.TTLMs)
	}
	p.Headers = toTable(m.Headers())
	for i, f := range p.Headers {
		if f.Key == "CC" || f.Key == "BCC" {
			p.Headers[i].Value = []any{f.Value}
		}
	}
	return p
}

// identifyMessage returns the ID of a received message, or -1 if no such message was published.
func identifyMessage(published []*history.Message, p *basic.Properties, body []byte) int {
	id, err := strconv.Atoi(p.MessageID)
	if err != nil || id < 0 || id >= len(published) {
		return -1
	}
	m := published[id]
	if colour, _ := p.Headers.String("colour"); colour != m.Colour || int(p.Priority) != m.Priority || !bytes.Equal(body, messageBody(m)) {
		return -1
	}
	return id
}

func parseDeaths(p *basic.Properties) (deaths []history.Death) {
	header, _ := p.Headers.Get("x-death")
	entries, _ := header.([]any)
	for _, e := range entries {
		t, _ := e.(mq.Table)
		queue, _ := t.String("queue")
		reason, _ := t.String("reason")
		count, _ := t.Int("count")
		deaths = append(deaths, history.Death{Queue: queue, Reason: reason, Count: int(count)})
	}
	return deaths
}
