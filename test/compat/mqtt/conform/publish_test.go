package conform

import (
	"fmt"
	"slices"
	"strings"

	"warren/test/harness/mqtt"
)

// messageProperties are those that a server must forward unchanged.
var messageProperties = mqtt.Properties{
	mqtt.Number(mqtt.PayloadFormat, 1), mqtt.Text(mqtt.ContentType, "text/ü"+strings.Repeat("x", 300)), mqtt.Text(mqtt.ResponseTopic, "reply/a.b/*"),
	mqtt.Text(mqtt.CorrelationData, "\x00\xff\x01"), mqtt.User("z", "1"), mqtt.User("a", "2"), mqtt.User("z", "3"), mqtt.User("z", "3"), mqtt.User("", ""),
	mqtt.User("CC", "other"), mqtt.User("x-mqtt", "text"), mqtt.User("x-delay", "60000"), mqtt.User(strings.Repeat("n", 300), "long name"),
}

func (t *tester) expectProperties(got mqtt.Packet, want mqtt.Properties) {
	t.Helper()
	for _, p := range want {
		t.equal(fmt.Sprintf("property %#x", p.ID), got.Properties.All(p.ID), want.All(p.ID))
	}
	t.equal("the number of properties", len(got.Properties), len(want))
}

var publishCases = []testCase{
	{"a delivery has the lower QoS", allVersions, bothSessions(func(t *tester, connect connector) {
		subscriber, publisher := connect(), connect()
		for granted := range byte(3) {
			suffix := fmt.Sprint(granted)
			subscriber.subscribe(t.topic(suffix), granted)
			for qos := range byte(3) {
				publisher.publish(t.message(suffix, fmt.Sprint(qos), qos))
				subscriber.receiveLike(t.message(suffix, fmt.Sprint(qos), min(qos, granted)))
			}
		}
	})},
	{"a client receives its own messages", allVersions, bothSessions(func(t *tester, connect connector) {
		c := connect().subscribe(t.topic("a"), 2)
		c.publish(t.message("a", "0", 0), t.message("a", "1", 1), t.message("a", "2", 2))
		c.expectOnly(c, "0", "1", "2")
	})},
	{"payloads of any size are unchanged", since311, bothSessions(func(t *tester, connect connector) {
		subscriber, publisher := connect().subscribe(t.topic("a"), 1), t.connect()
		for _, size := range []int{0, 1, 127, 128, 16383, 16384, 2 << 20} {
			m := t.message("a", strings.Repeat("\x00\xff\x80", size/3+1)[:size], 1)
			publisher.publish(m)
			subscriber.receiveLike(m)
		}
	})},
	{"topics are unchanged", since311, bothSessions(func(t *tester, connect connector) {
		subscriber, publisher := connect().subscribe(t.topic("#"), 1), t.connect()
		for _, suffix := range []string{"", "/", "a//b/", "a.b", "*", " ", "Ü/\U0002A6D4", "\ufeffa", "$a", strings.Repeat("/", 150), strings.Repeat("ü", 200), strings.Repeat("x", 65535-len(t.topic("")))} {
			m := t.message(suffix, "m", 1)
			publisher.publish(m)
			subscriber.receiveLike(m)
		}
	})},
	{"messages and acknowledgements keep their order", since311, bothSessions(func(t *tester, connect connector) {
		const count = 10 // within any server's receive maximum
		subscriber, publisher := connect().subscribe(t.topic("a"), 2), connect()
		for qos := range byte(3) {
			var burst []mqtt.Packet
			for i := range count {
				burst = append(burst, t.message("a", fmt.Sprint(i), qos))
				burst[i].ID = uint16(65535 - i)
			}
			publisher.send(burst...)
			for _, want := range [][]mqtt.Type{nil, {mqtt.PubAck}, {mqtt.PubRec, mqtt.PubComp}}[qos] {
				for _, m := range burst {
					t.equal("the packet ID", publisher.expect(want).ID, m.ID)
				}
				for i := 0; want == mqtt.PubRec && i < count; i++ {
					publisher.send(mqtt.Packet{Type: mqtt.PubRel, ID: burst[i].ID})
				}
			}
			for _, m := range burst {
				subscriber.receiveLike(m)
			}
		}
	})},
	{"a burst at QoS 0 arrives", since311, bothSessions(func(t *tester, connect connector) {
		m := t.message("a", "m", 0)
		subscriber, publisher := connect().subscribe(m.Topic, 0), t.connect()
		publisher.send(slices.Repeat([]mqtt.Packet{m}, 500)...)
		t.equal("the number of deliveries", len(subscriber.drain(publisher)), 500)
	})},
	{"a client may have many publishes in flight", only311, bothSessions(func(t *tester, connect connector) {
		c, burst := connect(), make([]mqtt.Packet, 1500)
		for qos, want := range map[byte]mqtt.Type{1: mqtt.PubAck, 2: mqtt.PubRec} {
			for i := range burst {
				burst[i] = t.message("a", "", qos)
				burst[i].ID = uint16(int(qos)*len(burst) + i)
			}
			c.send(burst...)
			for _, m := range burst {
				t.equal("the packet ID", c.expect(want).ID, m.ID)
			}
		}
	})},
	{"empty properties are forwarded", only5, bothSessions(func(t *tester, connect connector) {
		m := t.message("a", "", 1, mqtt.Text(mqtt.ContentType, ""), mqtt.Text(mqtt.CorrelationData, ""))
		subscriber := connect().subscribe(m.Topic, 1)
		t.connect().publish(m)
		t.expectProperties(subscriber.receiveLike(m), m.Properties)
	})},
	{"a repeated QoS 2 publish is delivered once", allVersions, bothSessions(func(t *tester, connect connector) {
		m := t.message("a", "once", 2)
		subscriber, publisher := t.connect().subscribe(m.Topic, 2), connect()
		m.ID, m.Dup = publisher.call(m, mqtt.PubRec).ID, true
		publisher.publish(m)
		t.equal("DUP", subscriber.receiveLike(m).Dup, false)
		subscriber.expectOnly(publisher)
	})},
	{"a packet ID is free after its exchange", since311, bothSessions(func(t *tester, connect connector) {
		subscriber, publisher := t.connect().subscribe(t.topic("a"), 2), connect()
		for _, qos := range []byte{1, 1, 2, 2, 1} {
			m := t.message("a", "same", qos)
			m.ID, m.Dup = 9, true
			publisher.publish(m)
			t.equal("DUP", subscriber.receiveLike(m).Dup, false)
		}
	})},
	{"an unknown PUBREL is completed", since311, bothSessions(func(t *tester, connect connector) {
		if p := connect().call(mqtt.Packet{Type: mqtt.PubRel}, mqtt.PubComp); p.Reason != 0 && p.Reason != 0x92 {
			t.Fatalf("received %v", p)
		}
	})},
	{"an unknown acknowledgement is ignored", since311, bothSessions(func(t *tester, connect connector) {
		c := connect()
		c.send(mqtt.Packet{Type: mqtt.PubAck, ID: 77}, mqtt.Packet{Type: mqtt.PubComp, ID: 78})
		c.ping()
	})},
	{"deliveries may be acknowledged in any order", since311, bothSessions(func(t *tester, connect connector) {
		subscriber, publisher := connect().subscribe(t.topic("a"), 2), t.connect()
		publisher.publish(t.message("a", "1", 1), t.message("a", "2", 2))
		first, second := subscriber.expect(mqtt.Publish), subscriber.expect(mqtt.Publish)
		t.equal("the packet IDs differ", first.ID != second.ID, true)
		subscriber.acknowledge(second)
		subscriber.acknowledge(first)
		subscriber.expectOnly(publisher)
	})},
	{"an acknowledgement may have a reason and properties", only5, bothSessions(func(t *tester, connect connector) {
		subscriber, publisher := connect(mqtt.Number(mqtt.ReceiveMaximum, 1)).subscribe(t.topic("a"), 1), t.connect()
		publisher.publish(t.message("a", "1", 1), t.message("a", "2", 1))
		subscriber.send(mqtt.Packet{Type: mqtt.PubAck, ID: subscriber.expect(mqtt.Publish).ID, Reason: 0x80, Properties: mqtt.Properties{mqtt.Text(mqtt.ReasonString, "no"), mqtt.User("a", "b")}})
		id := subscriber.expect(mqtt.Publish).ID
		subscriber.write(frame(0x40, string([]byte{byte(id >> 8), byte(id), 0})))
		subscriber.expectOnly(publisher)
	})},
	{"a failed PUBREC ends the exchange", only5, bothSessions(func(t *tester, connect connector) {
		subscriber, publisher := connect(mqtt.Number(mqtt.ReceiveMaximum, 1)).subscribe(t.topic("a"), 2), t.connect()
		publisher.publish(t.message("a", "refused", 2), t.message("a", "next", 2))
		subscriber.send(mqtt.Packet{Type: mqtt.PubRec, ID: subscriber.expect(mqtt.Publish).ID, Reason: 0x80})
		subscriber.receiveLike(t.message("a", "next", 2))
		t.equal("other packets", len(subscriber.early), 0)
	})},
	{"properties are forwarded", only5, bothSessions(func(t *tester, connect connector) {
		subscriber, publisher := connect().subscribe(t.topic("a"), 2), connect()
		plain := mqtt.Properties{mqtt.Number(mqtt.PayloadFormat, 0), mqtt.Text(mqtt.ContentType, "t"), mqtt.Text(mqtt.CorrelationData, "text")}
		for qos, properties := range []mqtt.Properties{messageProperties, messageProperties, messageProperties, plain, nil} {
			m := t.message("a", "text", byte(qos%3), properties...)
			publisher.publish(m)
			t.expectProperties(subscriber.receiveLike(m), properties)
		}
	})},
	{"a live message keeps its expiry", only5, bothSessions(func(t *tester, connect connector) {
		subscriber, publisher := connect().subscribe(t.topic("a"), 1), t.connect()
		for _, expiry := range []int64{100, 1<<32 - 1} {
			publisher.publish(t.message("a", "m", 1, mqtt.Number(mqtt.MessageExpiry, expiry)))
			if left := subscriber.receive().Properties.Number(mqtt.MessageExpiry, 0); left > expiry || left < expiry-60 {
				t.Fatalf("an expiry of %d s arrives as %d s", expiry, left)
			}
		}
	})},
	{"a message with an expiry of 0 reaches a waiting subscriber", only5, bothSessions(func(t *tester, connect connector) {
		subscriber, publisher := connect().subscribe(t.topic("a"), 1), t.connect()
		publisher.publish(t.message("a", "m", 1, mqtt.Number(mqtt.MessageExpiry, 0)))
		subscriber.expectOnly(publisher, "m")
	})},
	{"a request gets its response", only5, func(t *tester) {
		requester, responder := t.connect().subscribe(t.topic("reply"), 1), t.connect().subscribe(t.topic("request"), 1)
		requester.publish(t.message("request", "?", 1, mqtt.Text(mqtt.ResponseTopic, t.topic("reply")), mqtt.Text(mqtt.CorrelationData, "334")))
		request := responder.receive().Properties
		responder.publish(mqtt.Packet{Type: mqtt.Publish, Topic: request.Text(mqtt.ResponseTopic), Properties: request.All(mqtt.CorrelationData)})
		t.equal("the correlation data", requester.receive().Properties.Text(mqtt.CorrelationData), "334")
	}},
	{"a message of 5.0 reaches older clients", before5, func(t *tester) {
		m := t.message("a", "text", 1, messageProperties...)
		subscriber := t.connect().subscribe(m.Topic, 1)
		newTester(t.T, mqtt.V5, t.addresses).connect().publish(m)
		subscriber.receiveLike(m)
	}},
}

// expectFullWindow requires that no further delivery precedes the response to a ping.
func (c *client) expectFullWindow() {
	c.Helper()
	c.ping()
	c.equal("deliveries beyond the receive maximum", len(c.early), 0)
}

// packetSizeCase publishes messages that exceed the subscriber's limit by some bytes, and others that just fit.
func packetSizeCase(excess int, properties ...mqtt.Property) func(*tester) {
	const limit = 100
	return bothSessions(func(t *tester, connect connector) {
		subscriber, publisher := connect(append(properties, mqtt.Number(mqtt.MaximumPacketSize, limit))...), t.connect()
		subscriber.subscribe(t.topic("a"), 2)
		for _, qos := range []byte{0, 1, 2} {
			fits := strings.Repeat("x", limit-len(mqtt.Append(nil, t.version, t.message("a", "", qos))))
			publisher.publish(t.message("a", fits+strings.Repeat("x", excess), qos), t.message("a", fits, qos))
			subscriber.receiveLike(t.message("a", fits, qos))
		}
	})
}

var limitCases = []testCase{
	{"a client can use topic aliases", only5, func(t *tester) {
		subscriber, publisher := t.connect().subscribe(t.topic("+"), 1), t.connect()
		alias := mqtt.Number(mqtt.TopicAlias, publisher.connAck.Properties.Number(mqtt.TopicAliasMaximum, 0))
		for _, suffix := range []string{"a", "b"} {
			m := t.message(suffix, "m", 1, alias)
			abbreviated := m
			abbreviated.Topic = ""
			publisher.publish(m, abbreviated)
			t.expectProperties(subscriber.receiveLike(m), nil)
			t.expectProperties(subscriber.receiveLike(m), nil)
		}
	}},
	{"a topic alias above the maximum is refused", only5, func(t *tester) {
		c := t.connect()
		c.send(t.message("a", "m", 0, mqtt.Number(mqtt.TopicAlias, c.connAck.Properties.Number(mqtt.TopicAliasMaximum, 0)+1)))
		c.expectClose(0x94, 0x82)
	}},
	{"a topic alias ends with its connection", only5, func(t *tester) {
		id, m := t.newID(), t.message("a", "m", 1, mqtt.Number(mqtt.TopicAlias, 1))
		t.resume(id).publish(m)
		c := t.resume(id)
		m.Topic, m.QoS = "", 0
		c.send(m)
		c.expectClose(0x94, 0x82)
	}},
	{"the server keeps to the client's topic aliases", only5, bothSessions(func(t *tester, connect connector) {
		subscriber, publisher, topics := connect(mqtt.Number(mqtt.TopicAliasMaximum, 1)).subscribe(t.topic("+"), 1), t.connect(), map[int64]string{}
		for _, suffix := range []string{"a", "a", "b", "b", "a"} {
			publisher.publish(t.message(suffix, "m", 1))
			p := subscriber.receive()
			if alias := p.Properties.Number(mqtt.TopicAlias, -1); alias != -1 {
				t.equal("the alias", alias, int64(1))
				if p.Topic != "" {
					topics[alias] = p.Topic
				}
				p.Topic = topics[alias]
			}
			t.equal("the topic", p.Topic, t.topic(suffix))
		}
	})},
	{"a message above the client's packet size is discarded", only5, packetSizeCase(10)},
	{"the client's packet size includes the fixed header", only5, packetSizeCase(1)},
	{"a discarded message frees its place in the window", only5, packetSizeCase(10, mqtt.Number(mqtt.ReceiveMaximum, 1))},
	{"a packet above the server's size is refused", only5, func(t *tester) {
		c := t.connect()
		if limit := c.connAck.Properties.Number(mqtt.MaximumPacketSize, 0); limit > 0 {
			c.write("\x30" + varint(int(limit)))
			c.expectClose(0x95)
		}
	}},
	{"the server keeps to the client's receive maximum", only5, bothSessions(func(t *tester, connect connector) {
		subscriber := connect(mqtt.Number(mqtt.ReceiveMaximum, 2)).subscribe(t.topic("a"), 2)
		t.connect().publish(t.message("a", "1", 2), t.message("a", "2", 1), t.message("a", "3", 1))
		subscriber.expect(mqtt.Publish)
		second := subscriber.expect(mqtt.Publish)
		subscriber.expectFullWindow()
		subscriber.acknowledge(second)
		subscriber.receiveLike(t.message("a", "3", 1))
	})},
	{"a QoS 2 delivery counts until PUBCOMP", only5, bothSessions(func(t *tester, connect connector) {
		subscriber := connect(mqtt.Number(mqtt.ReceiveMaximum, 1)).subscribe(t.topic("a"), 2)
		t.connect().publish(t.message("a", "1", 2), t.message("a", "2", 1), t.message("a", "3", 1))
		released := subscriber.call(mqtt.Packet{Type: mqtt.PubRec, ID: subscriber.expect(mqtt.Publish).ID}, mqtt.PubRel)
		subscriber.expectFullWindow()
		subscriber.send(mqtt.Packet{Type: mqtt.PubComp, ID: released.ID})
		t.equal("the next payload", string(subscriber.expect(mqtt.Publish).Payload), "2")
		subscriber.expectFullWindow()
	})},
	{"a resumed session keeps to a lower receive maximum", only5, func(t *tester) {
		id := t.newID()
		c := t.resume(id).subscribe(t.topic("a"), 1)
		t.connect().publish(t.message("a", "1", 1), t.message("a", "2", 1))
		c.expect(mqtt.Publish)
		c.expect(mqtt.Publish)
		c = t.resume(id, mqtt.Number(mqtt.ReceiveMaximum, 1))
		first := c.expect(mqtt.Publish)
		c.expectFullWindow()
		c.acknowledge(first)
		c.receiveLike(t.message("a", "2", 1))
	}},
	{"a client above the server's receive maximum is served", only5, bothSessions(func(t *tester, connect connector) {
		c := connect()
		limit := c.connAck.Properties.Number(mqtt.ReceiveMaximum, 65535)
		if limit == 65535 { // there are no more packet IDs
			return
		}
		burst := make([]mqtt.Packet, limit+1)
		for i := range burst {
			burst[i] = t.message("a", "m", 2)
			burst[i].ID = uint16(i + 1)
		}
		c.send(burst...)
		for range burst {
			t.equal("PUBREC reports success", c.expect(mqtt.PubRec).Reason < mqtt.Failure, true)
		}
		c.call(mqtt.Packet{Type: mqtt.PubRel, ID: 1}, mqtt.PubComp)
	})},
}
