package conform

import (
	"fmt"
	"time"

	"warren/test/harness/mqtt"
)

var sessionCases = []testCase{
	{"a session without subscriptions is present", since311, func(t *tester) {
		id := t.newID()
		t.resume(id).expectSession(false).disconnect()
		t.resume(id).expectSession(true)
	}},
	{"a session queues messages of every QoS", allVersions, func(t *tester) {
		id := t.newID()
		t.resume(id).subscribe(t.topic("+"), 2).disconnect()
		publisher := t.connect()
		publisher.publish(t.message("a", "0", 0), t.message("b", "1", 1), t.message("c", "2", 2))
		c := t.resume(id).expectSession(true)
		for qos, suffix := range []string{"a", "b", "c"} {
			t.equal("DUP of a first delivery", c.receiveLike(t.message(suffix, fmt.Sprint(qos), byte(qos))).Dup, false)
		}
		c.disconnect()
		t.resume(id).expectOnly(publisher)
	}},
	{"a session can be resumed in another version", before5, func(t *tester) {
		id, m := t.newID(), t.message("a", "queued", 2)
		t.resume(id).subscribe(m.Topic, 2).disconnect()
		t.connect().publish(m)
		newTester(t.T, mqtt.V5, t.addresses).resume(id).expectSession(true).receiveLike(m)
	}},
	{"a session keeps the order of a backlog", since311, func(t *tester) {
		id := t.newID()
		t.resume(id).subscribe(t.topic("a"), 1).socket.Close()
		publisher := t.connect()
		for i := range 50 {
			publisher.publish(t.message("a", fmt.Sprint(i), 1))
		}
		c := t.resume(id)
		for i := range 50 {
			c.receiveLike(t.message("a", fmt.Sprint(i), 1))
		}
	}},
	{"a clean start discards the session", allVersions, func(t *tester) {
		id, publisher := t.newID(), t.connect()
		t.resume(id).subscribe(t.topic("a"), 1).disconnect()
		publisher.publish(t.message("a", "queued", 1))
		c := t.connectWith(mqtt.Packet{ClientID: id, Clean: true}).expectSession(false)
		publisher.publish(t.message("a", "live", 1))
		c.expectOnly(publisher)
		c.disconnect()
		c = t.resume(id).expectSession(false)
		publisher.publish(t.message("a", "later", 1))
		c.expectOnly(publisher)
	}},
	{"a clean start can begin a persistent session", only5, func(t *tester) {
		id, publisher := t.newID(), t.connect()
		t.resume(id).subscribe(t.topic("old"), 1).disconnect()
		publisher.publish(t.message("old", "queued", 1))
		c := t.connectWith(mqtt.Packet{ClientID: id, Clean: true, Properties: mqtt.Properties{mqtt.Number(mqtt.SessionExpiry, 1<<32-1)}})
		c.expectSession(false).subscribe(t.topic("new"), 1).disconnect()
		publisher.publish(t.message("old", "old", 1), t.message("new", "new", 1))
		t.resume(id).expectSession(true).expectOnly(publisher, "new")
	}},
	{"a client ID can be reused in quick succession", since311, func(t *tester) {
		id, publisher := t.newID(), t.connect()
		for i := range 4 {
			c := t.connectWith(mqtt.Packet{ClientID: id, Clean: true}).expectSession(false)
			c.send(mqtt.Packet{Type: mqtt.Disconnect})
			c.socket.Close()
			c = t.resume(id).expectSession(false).subscribe(t.topic("a"), 1)
			c.send(mqtt.Packet{Type: mqtt.Disconnect})
			c.socket.Close()
			publisher.publish(t.message("a", fmt.Sprint(i), 1))
			t.resume(id).expectSession(true).expectOnly(publisher, fmt.Sprint(i))
		}
	}},
	{"a takeover keeps subscriptions and deliveries", allVersions, func(t *tester) {
		id, publisher, m := t.newID(), t.connect(), t.message("a", "held", 1)
		first := t.resume(id).subscribe(m.Topic, 1)
		publisher.publish(m)
		held := first.expect(mqtt.Publish)
		second := t.resume(id).expectSession(true)
		first.expectClose(0x8e)
		t.equal("the packet ID", second.receiveLike(m).ID, held.ID)
		publisher.publish(t.message("a", "live", 1))
		second.expectOnly(publisher, "live")
	}},
	{"an UNSUBSCRIBE outlives the connection", since311, func(t *tester) {
		id, publisher := t.newID(), t.connect()
		t.resume(id).subscribe(t.topic("a"), 1).subscribe(t.topic("b"), 1).disconnect()
		c := t.resume(id)
		c.unsubscribe(t.topic("a"))
		c.disconnect()
		publisher.publish(t.message("a", "a", 1), t.message("b", "b", 1))
		t.resume(id).expectOnly(publisher, "b")
	}},
	{"options and identifiers outlive the connection", only5, func(t *tester) {
		id := t.newID()
		t.resume(id).subscribe(t.topic("a"), 1|mqtt.NoLocal|mqtt.RetainAsPublished, mqtt.Number(mqtt.SubscriptionID, 7)).disconnect()
		t.retain(t.message("a", "other", 2))
		c := t.resume(id)
		t.equal("the identifier", c.receiveLike(retained(t.message("a", "other", 1))).Properties.Number(mqtt.SubscriptionID, 0), int64(7))
		c.publish(t.message("a", "own", 1))
		c.expectOnly(c)
	}},
	{"unacknowledged messages are sent again", allVersions, func(t *tester) {
		id, messages := t.newID(), []mqtt.Packet{t.message("a", "1", 1), t.message("a", "2", 2), t.message("a", "3", 1)}
		c, publisher := t.resume(id).subscribe(t.topic("a"), 2), t.connect()
		publisher.publish(messages...)
		first := []mqtt.Packet{c.expect(mqtt.Publish), c.expect(mqtt.Publish), c.expect(mqtt.Publish)}
		c.socket.Close()
		c = t.resume(id)
		for i, m := range messages {
			again := c.receiveLike(m)
			t.equal("DUP, before and after", []bool{first[i].Dup, again.Dup}, []bool{false, true})
			t.equal("the packet ID", again.ID, first[i].ID)
		}
		c.expectOnly(publisher)
	}},
	{"a message at QoS 0 is not sent again", since311, func(t *tester) {
		id, m := t.newID(), t.message("a", "once", 0)
		c, publisher := t.resume(id).subscribe(m.Topic, 1), t.connect()
		publisher.publish(m)
		c.receiveLike(m)
		c.disconnect()
		t.resume(id).expectOnly(publisher)
	}},
	{"an unacknowledged retained message is sent again", since311, func(t *tester) {
		id, m := t.newID(), retained(t.message("a", "kept", 1))
		t.retain(m)
		c := t.resume(id).subscribe(m.Topic, 1)
		first := c.expect(mqtt.Publish)
		c.socket.Close()
		t.equal("the packet ID", t.resume(id).receiveLike(m).ID, first.ID)
	}},
	{"PUBREL is sent again in place of its message", allVersions, func(t *tester) {
		id := t.newID()
		c, publisher := t.resume(id).subscribe(t.topic("a"), 2), t.connect()
		publisher.publish(t.message("a", "once", 2))
		released := c.call(mqtt.Packet{Type: mqtt.PubRec, ID: c.expect(mqtt.Publish).ID}, mqtt.PubRel)
		c.socket.Close()
		c = t.resume(id)
		t.equal("the packet ID", c.expect(mqtt.PubRel).ID, released.ID)
		c.send(mqtt.Packet{Type: mqtt.PubComp, ID: released.ID})
		c.expectOnly(publisher)
	}},
	{"a QoS 2 publish continues on the next connection", allVersions, func(t *tester) {
		id, m := t.newID(), t.message("a", "once", 2)
		subscriber, c := t.connect().subscribe(m.Topic, 2), t.resume(id)
		m.ID = c.call(m, mqtt.PubRec).ID
		c.socket.Close()
		c, m.Dup = t.resume(id), true
		c.call(m, mqtt.PubRec)
		c.socket.Close()
		c = t.resume(id)
		t.equal("the reason", c.call(mqtt.Packet{Type: mqtt.PubRel, ID: m.ID}, mqtt.PubComp).Reason, byte(0))
		subscriber.receiveLike(m)
		subscriber.expectOnly(c)
	}},
	{"a clean start frees the IDs of QoS 2 publishes", since311, func(t *tester) {
		id, m := t.newID(), t.message("b", "new", 2)
		subscriber := t.connect().subscribe(m.Topic, 2)
		m.ID = t.resume(id).call(t.message("a", "old", 2), mqtt.PubRec).ID
		t.connectWith(mqtt.Packet{ClientID: id, Clean: true}).disconnect()
		t.resume(id).publish(m)
		subscriber.receiveLike(m)
	}},
	{"a session without an expiry ends with its connection", only5, func(t *tester) {
		id := t.newID()
		t.connectWith(mqtt.Packet{ClientID: id}).subscribe(t.topic("a"), 1).disconnect()
		t.resume(id).expectSession(false)
	}},
	{"a session can be resumed without an expiry", only5, func(t *tester) {
		id, m := t.newID(), t.message("a", "queued", 1)
		t.resume(id).subscribe(m.Topic, 1).disconnect()
		t.connect().publish(m)
		c := t.connectWith(mqtt.Packet{ClientID: id}).expectSession(true)
		c.receiveLike(m)
		c.disconnect()
		t.resume(id).expectSession(false)
	}},
	{"DISCONNECT can end the session", only5, func(t *tester) {
		id := t.newID()
		t.resume(id).subscribe(t.topic("a"), 1).disconnect(mqtt.Number(mqtt.SessionExpiry, 0))
		t.resume(id).expectSession(false)
	}},
}

// timedCases wait for the protocol's intervals. They check only lower bounds, which hold on a slow machine too.
var timedCases = []testCase{
	{"a silent client is disconnected, and its will published", allVersions, func(t *tester) {
		will := t.message("will", "silent", 1)
		watcher, start := t.connect().subscribe(will.Topic, 1), time.Now()
		t.connectWith(mqtt.Packet{ClientID: t.newID(), Clean: true, KeepAlive: 2, Will: &will}).expectClose(0x8d)
		t.equal("the keep-alive has passed", time.Since(start) >= 2*time.Second, true)
		watcher.receiveLike(will)
	}},
	{"any packet keeps a connection alive", only311, func(t *tester) {
		c := t.connectWith(mqtt.Packet{ClientID: t.newID(), Clean: true, KeepAlive: 4})
		for range 32 { // twice the keep-alive
			pass(250 * time.Millisecond)
			c.send(t.message("a", "", 0))
		}
		c.ping()
	}},
	{"a session expires", only5, func(t *tester) {
		connect := mqtt.Packet{ClientID: t.newID(), Properties: mqtt.Properties{mqtt.Number(mqtt.SessionExpiry, 1)}}
		c := t.connectWith(connect).subscribe(t.topic("a"), 1)
		for wait := 2 * time.Second; ; wait *= 2 {
			c.disconnect()
			pass(wait)
			if c = t.connectWith(connect); !c.connAck.SessionPresent {
				break
			}
			t.equal("the session has expired in time", wait < patience/2, true)
		}
		c.publish(t.message("a", "for the old session", 1))
		c.expectOnly(c)
	}},
	{"a session does not expire while connected, and DISCONNECT extends it", only5, func(t *tester) {
		id, m := t.newID(), t.message("a", "kept", 1)
		c := t.connectWith(mqtt.Packet{ClientID: id, Properties: mqtt.Properties{mqtt.Number(mqtt.SessionExpiry, 1)}}).subscribe(m.Topic, 1)
		pass(2 * time.Second)
		c.disconnect(mqtt.Number(mqtt.SessionExpiry, sessionExpiry))
		t.connect().publish(m)
		pass(2 * time.Second)
		t.resume(id).expectSession(true).receiveLike(m)
	}},
	{"a queued message expires or ages", only5, func(t *tester) {
		id, publisher := t.newID(), t.connect()
		t.resume(id).subscribe(t.topic("a"), 2).disconnect()
		for qos := range byte(2) {
			publisher.publish(t.message("a", "long", 1+qos, mqtt.Number(mqtt.MessageExpiry, 100)), t.message("a", "short", 1+qos, mqtt.Number(mqtt.MessageExpiry, 1)))
		}
		pass(2500 * time.Millisecond)
		t.expectAged(t.resume(id).drain(publisher), 2)
	}},
	{"a retained message expires or ages", only5, func(t *tester) {
		publisher := t.retain(t.message("r/a", "long", 1, mqtt.Number(mqtt.MessageExpiry, 100)), t.message("r/b", "short", 1, mqtt.Number(mqtt.MessageExpiry, 1)))
		pass(2500 * time.Millisecond)
		t.expectAged(t.connect().subscribe(t.topic("r/+"), 1).drain(publisher), 1)
		t.expectAged(t.resume(t.newID()).subscribe(t.topic("r/+"), 1).drain(publisher), 1)
	}},
	{"a will waits for its delay", only5, func(t *tester) {
		will := t.message("will", "late", 1, mqtt.Number(mqtt.WillDelay, 2))
		watcher := t.connect().subscribe(will.Topic, 1)
		c := t.connectWith(mqtt.Packet{ClientID: t.newID(), Will: &will, Properties: mqtt.Properties{mqtt.Number(mqtt.SessionExpiry, sessionExpiry)}})
		start := time.Now()
		c.socket.Close()
		watcher.receiveLike(will)
		t.equal("the delay has passed, in whole seconds", time.Since(start) > time.Second, true)
	}},
	{"a will's expiry starts with its publication", only5, func(t *tester) {
		will := t.message("will", "fresh", 1, mqtt.Number(mqtt.MessageExpiry, 7))
		c, watcher := t.connectWithWill(t.newID(), will)
		pass(8 * time.Second)
		c.socket.Close()
		watcher.receiveLike(will)
	}},
	{"a will is published when its session expires", only5, func(t *tester) {
		id, will := t.newID(), t.message("will", "expired", 1, mqtt.Number(mqtt.WillDelay, 1000))
		watcher := t.connect().subscribe(will.Topic, 1)
		t.connectWith(mqtt.Packet{ClientID: id, Will: &will, Properties: mqtt.Properties{mqtt.Number(mqtt.SessionExpiry, 1)}}).socket.Close()
		watcher.receiveLike(will)
		t.resume(id).expectSession(false)
	}},
	{"a reconnect within the delay cancels the will", only5, func(t *tester) {
		const delay = 3 * time.Second
		id, will := t.newID(), t.message("will", "cancelled", 1, mqtt.Number(mqtt.WillDelay, int64(delay.Seconds())))
		watcher := t.connect().subscribe(will.Topic, 1)
		c := t.connectWith(mqtt.Packet{ClientID: id, Will: &will, Properties: mqtt.Properties{mqtt.Number(mqtt.SessionExpiry, sessionExpiry)}})
		start := time.Now()
		c.socket.Close()
		c = t.resume(id)
		if time.Since(start) < delay-time.Second { // otherwise the will may be due
			pass(delay + time.Second)
			watcher.expectOnly(c)
		}
	}},
}

// expectAged requires count messages whose expiry of 100 s has been reduced by at least 2 s.
func (t *tester) expectAged(deliveries []mqtt.Packet, count int) {
	t.Helper()
	for _, p := range deliveries {
		if left := p.Properties.Number(mqtt.MessageExpiry, 0); string(p.Payload) != "long" || left < 1 || left > 98 {
			t.Fatalf("received %v, want only messages with 1 to 98 s left", p)
		}
	}
	t.equal("the number of messages", len(deliveries), count)
}
