package conform

import (
	"slices"
	"strings"

	"warren/test/harness/mqtt"
)

var connectCases = []testCase{
	{"a clean connection has no session", allVersions, func(t *tester) {
		c := t.connect().expectSession(false)
		c.ping()
		c.disconnect()
	}},
	{"packets may follow CONNECT at once", allVersions, func(t *tester) {
		c, m := t.dial(), t.message("a", "early", 0)
		c.send(mqtt.Packet{Type: mqtt.Connect, ClientID: t.newID(), Clean: true}, mqtt.Packet{Type: mqtt.Subscribe, ID: 1, Filters: []mqtt.Filter{{Text: m.Topic}}}, m)
		t.equal("the first packet", c.read().Type, mqtt.ConnAck)
		c.expect(mqtt.SubAck)
		c.receiveLike(m)
	}},
	{"a publish between CONNECT and DISCONNECT in one write arrives", allVersions, func(t *tester) {
		m := t.message("a", "brief", 0)
		subscriber, c := t.connect().subscribe(m.Topic, 0), t.dial()
		c.send(mqtt.Packet{Type: mqtt.Connect, ClientID: t.newID(), Clean: true}, m, mqtt.Packet{Type: mqtt.Disconnect})
		subscriber.receiveLike(m)
	}},
	{"a publish just before the socket closes arrives", allVersions, func(t *tester) {
		m := t.message("a", "last", 0)
		subscriber, c := t.connect().subscribe(m.Topic, 0), t.connect()
		c.send(m)
		c.socket.Close()
		subscriber.receiveLike(m)
	}},
	{"requests before the end of the input are answered", since311, func(t *tester) {
		c, m := t.dial(), t.message("a", "m", 1)
		m.ID = 2
		c.send(mqtt.Packet{Type: mqtt.Connect, ClientID: t.newID(), Clean: true}, mqtt.Packet{Type: mqtt.Subscribe, ID: 1, Filters: []mqtt.Filter{{Text: t.topic("b")}}},
			m, mqtt.Packet{Type: mqtt.PingReq}, mqtt.Packet{Type: mqtt.Disconnect})
		var types []mqtt.Type
		for _, p := range c.awaitClose() {
			types = append(types, p.Type)
		}
		t.equal("the responses", slices.Sorted(slices.Values(types)), []mqtt.Type{mqtt.ConnAck, mqtt.PubAck, mqtt.SubAck, mqtt.PingResp})
	}},
	{"a repeated SUBSCRIBE may have DUP", []mqtt.Version{mqtt.V31}, func(t *tester) {
		c := t.connect()
		c.write(frame(0x8a, "\x00\x01", text(t.topic("a")), "\x00"))
		c.expect(mqtt.SubAck)
	}},
	{"an empty user name is anonymous", only311, func(t *tester) {
		c := t.dial()
		c.write(frame(0x10, text("MQTT"), "\x04\xc2\x00\x00", text(t.newID()), text(""), text("")))
		t.equal("the return code", c.expect(mqtt.ConnAck).Reason, byte(0))
	}},
	{"a packet may arrive byte by byte", since311, func(t *tester) {
		c := t.dial()
		for _, b := range mqtt.Append(nil, t.version, mqtt.Packet{Type: mqtt.Connect, ClientID: t.newID(), Clean: true}) {
			c.write(string([]byte{b}))
		}
		t.equal("the reason", c.expect(mqtt.ConnAck).Reason, byte(0))
	}},
	{"a client ID may have 23 characters", allVersions, func(t *tester) {
		t.connectWith(mqtt.Packet{ClientID: t.name + "0123456789z", Clean: true}).ping()
	}},
	{"a client ID may be long and have any characters", since311, func(t *tester) {
		id, m := t.name+" ü/.#+*:"+strings.Repeat("x", 300), t.message("a", "kept", 1)
		t.resume(id).subscribe(m.Topic, 1).disconnect()
		t.connect().publish(m)
		t.resume(id + "y").expectSession(false)
		t.resume(id).expectSession(true).receiveLike(m)
	}},
	{"clients with empty IDs are distinct", since311, func(t *tester) {
		first, second := t.connectWith(mqtt.Packet{Clean: true}), t.connectWith(mqtt.Packet{Clean: true})
		first.ping()
		second.ping()
	}},
	{"an empty client ID needs a clean session", only311, func(t *tester) {
		c := t.tryConnect(mqtt.Packet{})
		t.equal("the return code", c.connAck.Reason, byte(2))
		c.expectClose()
	}},
	{"an empty client ID is refused", []mqtt.Version{mqtt.V31}, func(t *tester) {
		t.equal("the return code", t.tryConnect(mqtt.Packet{Clean: true}).connAck.Reason, byte(2))
	}},
	{"an assigned client ID names a session", only5, func(t *tester) {
		c := t.resume("")
		id := c.connAck.Properties.Text(mqtt.AssignedClientID)
		c.subscribe(t.topic("a"), 1).disconnect()
		t.equal("an ID is assigned", id != "", true)
		t.equal("the second assignment", t.resume(id).expectSession(true).connAck.Properties.Text(mqtt.AssignedClientID), "")
	}},
	{"an unknown protocol level is refused", only311, func(t *tester) {
		c := t.dial()
		c.write(frame(0x10, text("MQTT"), "\x02\x02\x00\x00", text(t.newID())))
		t.equal("the return code", c.expect(mqtt.ConnAck).Reason, byte(1))
		c.expectClose()
	}},
	{"nothing is processed after a refused CONNECT", only311, func(t *tester) {
		m := t.message("a", "refused", 0)
		subscriber, c := t.connect().subscribe(m.Topic, 0), t.dial()
		c.send(mqtt.Packet{Type: mqtt.Connect}, m)
		c.expectClose()
		subscriber.expectOnly(subscriber)
	}},
	{"CONNACK denies no feature", only5, func(t *tester) {
		properties := t.connect().connAck.Properties
		t.equal("the maximum QoS", properties.Number(mqtt.MaximumQoS, 2), int64(2))
		for _, id := range []mqtt.PropertyID{mqtt.RetainAvailable, mqtt.WildcardsAvailable, mqtt.SubscriptionIDAvailable, mqtt.SharedAvailable} {
			t.equal("the availability", properties.Number(id, 1), int64(1))
		}
		t.equal("unrequested response information", properties.Text(mqtt.ResponseInfo), "")
	}},
	{"CONNECT may have every property", only5, func(t *tester) {
		t.connect(mqtt.Number(mqtt.SessionExpiry, 0), mqtt.Number(mqtt.ReceiveMaximum, 65535), mqtt.Number(mqtt.MaximumPacketSize, 1<<32-1),
			mqtt.Number(mqtt.TopicAliasMaximum, 65535), mqtt.Number(mqtt.RequestResponseInfo, 1), mqtt.Number(mqtt.RequestProblemInfo, 1),
			mqtt.User("a", "1"), mqtt.User("a", "1")).disconnect(mqtt.Text(mqtt.ReasonString, "done"), mqtt.User("a", "1"))
	}},
	{"an unknown authentication method is refused", only5, func(t *tester) {
		c := t.dial()
		c.send(mqtt.Packet{Type: mqtt.Connect, ClientID: t.newID(), Properties: mqtt.Properties{mqtt.Text(mqtt.AuthMethod, "unknown")}})
		c.expectClose(0x8c, 0x87)
	}},
	{"problem information is omitted on request", only5, func(t *tester) {
		c := t.connect(mqtt.Number(mqtt.RequestProblemInfo, 0))
		t.equal("PUBACK's properties", c.call(t.message("a", "", 1), mqtt.PubAck).Properties, mqtt.Properties(nil))
		t.equal("PUBCOMP's properties", c.call(mqtt.Packet{Type: mqtt.PubRel}, mqtt.PubComp).Properties, mqtt.Properties(nil))
	}},
	{"a second connection takes over the client ID", allVersions, func(t *tester) {
		connect := mqtt.Packet{ClientID: t.newID(), Clean: true}
		first := t.connectWith(connect).subscribe(t.topic("a"), 1)
		second := t.connectWith(connect).expectSession(false)
		first.expectClose(0x8e)
		second.publish(t.message("a", "for the first", 1))
		second.expectOnly(second)
	}},
	{"a takeover is reported", only5, func(t *tester) {
		id := t.newID()
		first := t.resume(id)
		t.resume(id)
		t.equal("the reason", first.expect(mqtt.Disconnect).Reason, byte(0x8e))
	}},
}
