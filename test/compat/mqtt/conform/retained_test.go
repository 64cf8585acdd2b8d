package conform

import (
	"fmt"

	"warren/test/harness/mqtt"
)

var retainedCases = []testCase{
	{"a retained message has the lower QoS", allVersions, bothSessions(func(t *tester, connect connector) {
		t.retain(t.message("0", "m", 0), t.message("1", "m", 1), t.message("2", "m", 2))
		c := connect()
		for granted := range byte(3) {
			for qos := range byte(3) {
				c.subscribe(t.topic(fmt.Sprint(qos)), granted).receiveLike(retained(t.message(fmt.Sprint(qos), "m", min(qos, granted))))
			}
		}
	})},
	{"filters match retained topics", only311, bothSessions(func(t *tester, connect connector) {
		publisher := t.retain(t.matchMessages()...)
		for filter := range matches {
			connect().subscribe(t.name+filter, 1).expectMatches(publisher, filter)
		}
	})},
	{"only a retained publish replaces a retained message", allVersions, func(t *tester) {
		publisher := t.retain(t.message("a", "old", 1), t.message("a", "new", 0))
		publisher.publish(t.message("a", "not retained", 1), t.message("a", "", 1))
		c := t.connect().subscribe(t.topic("a"), 1)
		c.receiveLike(retained(t.message("a", "new", 0)))
		c.expectOnly(publisher)
	}},
	{"an empty payload is delivered and removes the retained message", allVersions, bothSessions(func(t *tester, connect connector) {
		c := connect().subscribe(t.topic("a"), 1)
		publisher := t.retain(t.message("a", "m", 1), t.message("a", "", 1))
		c.receiveLike(t.message("a", "m", 1))
		c.receiveLike(t.message("a", "", 1))
		connect().subscribe(t.topic("a"), 1).expectOnly(publisher)
	})},
	{"a subscription finds its own connection's retained message", since311, bothSessions(func(t *tester, connect connector) {
		c, m := connect(), retained(t.message("a", "m", 0))
		c.publish(m)
		c.subscribe(m.Topic, 0).receiveLike(m)
		c.publish(retained(t.message("a", "", 1)))
	})},
	{"a QoS 2 publish of a persistent session is retained", since311, func(t *tester) {
		c, m := t.resume(t.newID()), retained(t.message("a", "m", 2))
		c.publish(m)
		t.connect().subscribe(m.Topic, 2).receiveLike(m)
		c.publish(retained(t.message("a", "", 2)))
		t.connect().subscribe(m.Topic, 2).expectOnly(c)
	}},
	{"a resumed session gets no retained message again", since311, func(t *tester) {
		id, publisher := t.newID(), t.retain(t.message("a", "m", 1))
		c := t.resume(id).subscribe(t.topic("a"), 1)
		c.receive()
		c.disconnect()
		t.resume(id).expectOnly(publisher)
	}},
	{"many retained messages pass a small window", only5, bothSessions(func(t *tester, connect connector) {
		var messages []mqtt.Packet
		var want []string
		for i := range 30 {
			messages, want = append(messages, t.message(fmt.Sprint("r/", i), fmt.Sprint(i), 1)), append(want, fmt.Sprint(i))
		}
		publisher := t.retain(messages...)
		connect(mqtt.Number(mqtt.ReceiveMaximum, 2)).subscribe(t.topic("r/#"), 1).expectOnly(publisher, want...)
	})},
	{"retain handling selects the subscriptions that get retained messages", only5, bothSessions(func(t *tester, connect connector) {
		publisher, c := t.retain(t.message("a", "m", 1)), connect()
		c.subscribe(t.topic("a"), 1|mqtt.RetainedIfNew).expectOnly(publisher, "m")
		c.subscribe(t.topic("a"), 2|mqtt.RetainedIfNew).expectOnly(publisher)
		c.subscribe(t.topic("a"), 1).expectOnly(publisher, "m")
		c.subscribe(t.topic("+"), 1|mqtt.RetainedNever).expectOnly(publisher)
		c.unsubscribe(t.topic("a"))
		c.subscribe(t.topic("a"), 1|mqtt.RetainedIfNew).expectOnly(publisher, "m")
	})},
	{"retain-as-published keeps the flag", only5, bothSessions(func(t *tester, connect connector) {
		c, m := connect().subscribe(t.topic("a"), 1|mqtt.RetainAsPublished), t.message("a", "m", 1)
		t.retain(m).publish(m)
		c.receiveLike(retained(m))
		c.receiveLike(m)
	})},
	{"a retained message has its properties and the subscription's identifier", only5, bothSessions(func(t *tester, connect connector) {
		m, id := retained(t.message("a", "text", 1, messageProperties...)), mqtt.Number(mqtt.SubscriptionID, 5)
		t.retain(m)
		t.expectProperties(connect().subscribe(m.Topic, 1, id).receiveLike(m), append(mqtt.Properties{id}, messageProperties...))
	})},
}
