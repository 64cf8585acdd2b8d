package conform

import (
	"fmt"

	"warren/test/harness/mqtt"
)

// connectWithWill returns a client that has the will, and one that has subscribed to it.
func (t *tester) connectWithWill(id string, will mqtt.Packet, properties ...mqtt.Property) (c, watcher *client) {
	t.Helper()
	watcher = t.connect().subscribe(will.Topic, 2)
	return t.connectWith(mqtt.Packet{ClientID: id, Clean: true, Will: &will, Properties: properties}), watcher
}

var willCases = []testCase{
	{"a lost connection publishes its will once", allVersions, bothSessions(func(t *tester, connect connector) {
		watcher := connect().subscribe(t.topic("will"), 2)
		for qos := range byte(3) {
			will := t.message("will", fmt.Sprint("\x00", qos), qos)
			t.connectWith(mqtt.Packet{ClientID: t.newID(), Clean: qos != 1, Will: &will}).socket.Close()
			watcher.receiveLike(will)
		}
		watcher.expectOnly(watcher)
		t.connect().subscribe(t.topic("will"), 2).expectOnly(watcher)
	})},
	{"a will follows its connection's messages", since311, func(t *tester) {
		will := t.message("will", "", 0)
		c, watcher := t.connectWithWill(t.newID(), will)
		c.publish(t.message("will", "online", 0))
		c.socket.Close()
		watcher.receiveLike(t.message("will", "online", 0))
		watcher.receiveLike(will)
	}},
	{"DISCONNECT discards the will", allVersions, func(t *tester) {
		id, second := t.newID(), t.message("will", "second", 1)
		c, watcher := t.connectWithWill(id, t.message("will", "discarded", 1))
		c.disconnect()
		t.connectWith(mqtt.Packet{ClientID: id, Clean: true, Will: &second}).socket.Close()
		watcher.receiveLike(second)
		watcher.expectOnly(watcher)
	}},
	{"a reconnect just after DISCONNECT publishes no will", since311, func(t *tester) {
		t.addresses = t.addresses[:1] // different nodes cannot order the two packets
		id, will := t.newID(), t.message("will", "discarded", 1)
		c, watcher := t.connectWithWill(id, will)
		for range 5 {
			c.send(mqtt.Packet{Type: mqtt.Disconnect})
			c.socket.Close()
			c = t.connectWith(mqtt.Packet{ClientID: id, Clean: true, Will: &will})
		}
		watcher.expectOnly(c)
	}},
	{"a protocol error publishes the will", since311, func(t *tester) {
		will := t.message("will", "error", 1)
		c, watcher := t.connectWithWill(t.newID(), will)
		c.write("\xe1\x00") // DISCONNECT with a reserved flag
		watcher.receiveLike(will)
	}},
	{"a takeover publishes the will", since311, func(t *tester) {
		id, will := t.newID(), t.message("will", "offline", 1)
		_, watcher := t.connectWithWill(id, will)
		t.connectWith(mqtt.Packet{ClientID: id, Clean: true}).publish(t.message("will", "online", 1))
		watcher.receiveLike(will)
		watcher.receiveLike(t.message("will", "online", 1))
	}},
	{"a will can be retained", allVersions, func(t *tester) {
		will := t.message("will", "offline", 1)
		c, watcher := t.connectWithWill(t.newID(), retained(will))
		c.socket.Close()
		watcher.receiveLike(will)
		watcher.subscribe(will.Topic, 1).receiveLike(retained(will))
		watcher.publish(retained(t.message("will", "", 1)))
	}},
	{"DISCONNECT can ask for the will", only5, func(t *tester) {
		will := t.message("will", "asked", 1)
		c, watcher := t.connectWithWill(t.newID(), will)
		c.write("\xe0\x01\x04")
		watcher.receiveLike(will)
	}},
	{"DISCONNECT with an error publishes the will", only5, func(t *tester) {
		will := t.message("will", "error", 1)
		c, watcher := t.connectWithWill(t.newID(), will)
		c.send(mqtt.Packet{Type: mqtt.Disconnect, Reason: 0x80})
		watcher.receiveLike(will)
	}},
	{"a will has its properties", only5, func(t *tester) {
		will := t.message("will", "text", 1, append(mqtt.Properties{mqtt.Number(mqtt.WillDelay, 0)}, messageProperties...)...)
		c, watcher := t.connectWithWill(t.newID(), will)
		c.socket.Close()
		t.expectProperties(watcher.receiveLike(will), messageProperties)
	}},
	{"the end of a transient session ends the will's delay", only5, func(t *tester) {
		will := t.message("will", "ended", 1, mqtt.Number(mqtt.WillDelay, 1000))
		c, watcher := t.connectWithWill(t.newID(), will)
		c.socket.Close()
		watcher.receiveLike(will)
	}},
	{"a clean start ends the will's delay", only5, func(t *tester) {
		id, will := t.newID(), t.message("will", "ended", 1, mqtt.Number(mqtt.WillDelay, 1000))
		_, watcher := t.connectWithWill(id, will, mqtt.Number(mqtt.SessionExpiry, sessionExpiry))
		t.connectWith(mqtt.Packet{ClientID: id, Clean: true})
		watcher.receiveLike(will)
	}},
	{"a takeover of the session cancels a delayed will", only5, func(t *tester) {
		id := t.newID()
		_, watcher := t.connectWithWill(id, t.message("will", "cancelled", 1, mqtt.Number(mqtt.WillDelay, 1000)), mqtt.Number(mqtt.SessionExpiry, sessionExpiry))
		t.resume(id).disconnect(mqtt.Number(mqtt.SessionExpiry, 0))
		watcher.expectOnly(t.connectWith(mqtt.Packet{ClientID: id, Clean: true}))
	}},
}
