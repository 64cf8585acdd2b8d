package conform

import (
	"encoding/binary"
	"fmt"
	"strings"

	"warren/test/harness/mqtt"
)

func varint(n int) string { return string(binary.AppendUvarint(nil, uint64(n))) }

func text(s string) string { return string(binary.BigEndian.AppendUint16(nil, uint16(len(s)))) + s }

// frame returns a packet with any first byte and body.
func frame(first byte, parts ...string) string {
	body := strings.Join(parts, "")
	return string([]byte{first}) + varint(len(body)) + body
}

func (c *client) write(data string) {
	c.Helper()
	if _, err := c.socket.Write([]byte(data)); err != nil {
		c.Fatal(err)
	}
}

// malformedCases returns a case for each input to which the server must respond by closing the connection.
func malformedCases() (cases []testCase) {
	for _, v := range since311 {
		add := func(prefix string, inputs map[string]string, open func(*tester) *client) {
			for name, data := range inputs {
				cases = append(cases, testCase{prefix + name, []mqtt.Version{v}, func(t *tester) {
					c := open(t)
					c.write(data)
					c.expectFailure()
				}})
			}
		}
		add("invalid first packet: ", invalidFirstPackets(v), (*tester).dial)
		add("invalid packet: ", invalidPackets(v), func(t *tester) *client { return t.connect() })
	}
	return cases
}

// expectFailure is like expectClose, but 5.0 may also refuse a single filter or message.
func (c *client) expectFailure() {
	c.Helper()
	if c.version < mqtt.V5 || c.connAck.Type == 0 {
		c.expectClose()
		return
	}
	p, err := c.tryRead()
	switch {
	case err != nil:
		c.expectClose()
	case p.Type == mqtt.Disconnect && p.Reason >= mqtt.Failure:
		c.equal("packets after DISCONNECT", len(c.awaitClose()), 0)
	case len(p.Reasons) != 1 || p.Reasons[0] != 0x8f:
		c.Fatalf("received %v, want a failure", p)
	}
}

// invalidStrings are not valid UTF-8 strings of MQTT.
var invalidStrings = map[string]string{"NUL": "a\x00b", "a surrogate": "a\xed\xa0\x80", "an overlong character": "a\xc0\xaf", "a cut character": "a\xe2\x82"}

func invalidFirstPackets(v mqtt.Version) map[string]string {
	encode := func(p mqtt.Packet) string {
		p.Type, p.Clean = mqtt.Connect, true
		return string(mqtt.Append(nil, v, p))
	}
	noProperties := strings.Repeat("\x00", int(v-mqtt.V311))
	body := func(name string, flags byte, rest ...string) string {
		return text(name) + string([]byte{byte(v), flags, 0, 0}) + noProperties + text("") + strings.Join(rest, "")
	}
	inputs := map[string]string{
		"PINGREQ":                      "\xc0\x00",
		"PUBLISH":                      frame(0x30, text("a"), noProperties),
		"reserved header flags":        frame(0x11, body("MQTT", 0x02)),
		"another protocol name":        frame(0x10, body("MQTX", 0x02)),
		"the reserved connect flag":    frame(0x10, body("MQTT", 0x03)),
		"a will QoS without a will":    frame(0x10, body("MQTT", 0x0a)),
		"will retain without a will":   frame(0x10, body("MQTT", 0x22)),
		"a missing will":               frame(0x10, body("MQTT", 0x06)),
		"a missing user name":          frame(0x10, body("MQTT", 0x82)),
		"a missing password":           frame(0x10, body("MQTT", 0xc2, text("guest"))),
		"a user name without its flag": frame(0x10, body("MQTT", 0x02, text("guest"))),
		"an empty CONNECT":             "\x10\x00",
		"a length of five bytes":       "\x10\xff\xff\xff\xff\x01",
		"a will at QoS 3":              encode(mqtt.Packet{Will: &mqtt.Packet{Topic: "a", QoS: 3}}),
		"a wildcard in the will":       encode(mqtt.Packet{Will: &mqtt.Packet{Topic: "a/#"}}),
		"an empty will topic":          encode(mqtt.Packet{Will: &mqtt.Packet{}}),
	}
	for name, s := range invalidStrings {
		inputs["a client ID with "+name] = encode(mqtt.Packet{ClientID: s})
		inputs["a user name with "+name] = encode(mqtt.Packet{User: s})
		inputs["a will topic with "+name] = encode(mqtt.Packet{Will: &mqtt.Packet{Topic: s}})
	}
	if v < mqtt.V5 {
		inputs["a password without a user name"] = encode(mqtt.Packet{Password: "guest"})
		return inputs
	}
	for name, properties := range map[string]mqtt.Properties{
		"a receive maximum of 0":           {mqtt.Number(mqtt.ReceiveMaximum, 0)},
		"a maximum packet size of 0":       {mqtt.Number(mqtt.MaximumPacketSize, 0)},
		"a problem request of 2":           {mqtt.Number(mqtt.RequestProblemInfo, 2)},
		"a response request of 2":          {mqtt.Number(mqtt.RequestResponseInfo, 2)},
		"two session expiries":             {mqtt.Number(mqtt.SessionExpiry, 1), mqtt.Number(mqtt.SessionExpiry, 1)},
		"a property of another packet":     {mqtt.Number(mqtt.TopicAlias, 1)},
		"an unknown property":              {mqtt.Text(0x7f, "")},
		"authentication data on their own": {mqtt.Text(mqtt.AuthData, "a")},
	} {
		inputs[name] = encode(mqtt.Packet{Properties: properties})
	}
	inputs["a will with a session expiry"] = encode(mqtt.Packet{Will: &mqtt.Packet{Topic: "a", Properties: mqtt.Properties{mqtt.Number(mqtt.SessionExpiry, 1)}}})
	return inputs
}

func invalidPackets(v mqtt.Version) map[string]string {
	encode := func(p mqtt.Packet) string { return string(mqtt.Append(nil, v, p)) }
	publish := func(topic string, properties ...mqtt.Property) string {
		return encode(mqtt.Packet{Type: mqtt.Publish, Topic: topic, Properties: properties})
	}
	subscribe := func(filter string, options byte, properties ...mqtt.Property) string {
		return encode(mqtt.Packet{Type: mqtt.Subscribe, ID: 1, Filters: []mqtt.Filter{{Text: filter, Options: options}}, Properties: properties})
	}
	noProperties, filters := strings.Repeat("\x00", int(v-mqtt.V311)), []mqtt.Filter{{Text: "a"}}
	inputs := map[string]string{
		"type 0":                       "\x00\x00",
		"AUTH":                         "\xf0\x00",
		"a second CONNECT":             encode(mqtt.Packet{Type: mqtt.Connect, Clean: true}),
		"CONNACK":                      frame(0x20, "\x00\x00", noProperties),
		"SUBACK":                       frame(0x90, "\x00\x01", noProperties, "\x00"),
		"UNSUBACK":                     frame(0xb0, "\x00\x01", noProperties, noProperties),
		"PINGRESP":                     "\xd0\x00",
		"PINGREQ with a body":          "\xc0\x01\x00",
		"a length of five bytes":       "\x30\xff\xff\xff\xff\x01",
		"PUBLISH at QoS 3":             encode(mqtt.Packet{Type: mqtt.Publish, Topic: "a", QoS: 3, ID: 1}),
		"PUBLISH with DUP at QoS 0":    encode(mqtt.Packet{Type: mqtt.Publish, Topic: "a", Dup: true}),
		"PUBLISH with packet ID 0":     encode(mqtt.Packet{Type: mqtt.Publish, Topic: "a", QoS: 1}),
		"PUBLISH without a packet ID":  frame(0x32, text("a")),
		"PUBLISH with a cut topic":     frame(0x30, "\x00\x05a"),
		"PUBLISH with an empty topic":  publish(""),
		"PUBLISH to +":                 publish("a/+"),
		"PUBLISH to #":                 publish("a/#"),
		"SUBSCRIBE at QoS 3":           subscribe("a", 3),
		"SUBSCRIBE with reserved bits": subscribe("a", 0x40),
		"SUBSCRIBE without options":    frame(0x82, "\x00\x01", noProperties, text("a")),
	}
	for _, kind := range []mqtt.Type{mqtt.PubAck, mqtt.PubRec, mqtt.PubRel, mqtt.PubComp, mqtt.Subscribe, mqtt.Unsubscribe, mqtt.PingReq} {
		valid := encode(mqtt.Packet{Type: kind, ID: 1, Filters: filters})
		for _, flag := range []byte{1, 2, 8} {
			inputs[fmt.Sprintf("%v with flag %d inverted", kind, flag)] = string([]byte{valid[0] ^ flag}) + valid[1:]
		}
		if kind != mqtt.PingReq {
			inputs[fmt.Sprint(kind, " with packet ID 0")] = encode(mqtt.Packet{Type: kind, Filters: filters})
			inputs[fmt.Sprint(kind, " with a cut packet ID")] = frame(valid[0], "\x01")
		}
	}
	for _, kind := range []mqtt.Type{mqtt.Subscribe, mqtt.Unsubscribe} {
		inputs[fmt.Sprint(kind, " without filters")] = encode(mqtt.Packet{Type: kind, ID: 1})
		for _, filter := range []string{"", "a#", "#/a", "a+", "+a/b", "a\x00", "\xff"} {
			inputs[fmt.Sprintf("%v with the filter %q", kind, filter)] = encode(mqtt.Packet{Type: kind, ID: 1, Filters: []mqtt.Filter{{Text: filter}}})
		}
	}
	for name, s := range invalidStrings {
		inputs["a topic with "+name] = publish(s)
	}
	if v < mqtt.V5 {
		inputs["SUBSCRIBE with an option of 5.0"] = subscribe("a", mqtt.NoLocal)
		inputs["PUBACK with a reason"] = frame(0x40, "\x00\x01\x00")
		return inputs
	}
	for name, data := range map[string]string{
		"topic alias 0":                        publish("a", mqtt.Number(mqtt.TopicAlias, 0)),
		"two content types":                    publish("a", mqtt.Text(mqtt.ContentType, "a"), mqtt.Text(mqtt.ContentType, "a")),
		"a payload format of 2":                publish("a", mqtt.Number(mqtt.PayloadFormat, 2)),
		"a wildcard in the response topic":     publish("a", mqtt.Text(mqtt.ResponseTopic, "a/#")),
		"a user property with NUL":             publish("a", mqtt.User("a", "\x00")),
		"PUBLISH with a subscription ID":       publish("a", mqtt.Number(mqtt.SubscriptionID, 1)),
		"PUBLISH with a session expiry":        publish("a", mqtt.Number(mqtt.SessionExpiry, 1)),
		"properties longer than their packet":  frame(0x30, text("a"), "\x05\x01"),
		"subscription ID 0":                    subscribe("a", 0, mqtt.Number(mqtt.SubscriptionID, 0)),
		"two subscription IDs":                 subscribe("a", 0, mqtt.Number(mqtt.SubscriptionID, 1), mqtt.Number(mqtt.SubscriptionID, 2)),
		"retain handling 3":                    subscribe("a", 0x30),
		"a shared subscription with no-local":  subscribe("$share/g/a", mqtt.NoLocal),
		"a share name with a wildcard":         subscribe("$share/+/a", 0),
		"an empty share name":                  subscribe("$share//a", 0),
		"a shared subscription with no filter": subscribe("$share/g", 0),
		"PUBACK with an unknown reason":        encode(mqtt.Packet{Type: mqtt.PubAck, ID: 1, Reason: 1}),
		"PUBREL with an unknown reason":        encode(mqtt.Packet{Type: mqtt.PubRel, ID: 1, Reason: 0x80}),
		"DISCONNECT with a first expiry":       encode(mqtt.Packet{Type: mqtt.Disconnect, Properties: mqtt.Properties{mqtt.Number(mqtt.SessionExpiry, 1)}}),
	} {
		inputs[name] = data
	}
	return inputs
}
