package conform

import (
	"fmt"
	"slices"
	"strings"

	"warren/test/harness/mqtt"
)

var (
	longLevel = strings.Repeat("x", 300)
	// matchTopics and the keys of matches follow the case's prefix, so they start at the slash.
	matchTopics = []string{"", "/", "/a", "/A", "/a/", "/a/b", "/a.b", "/a//b", "/a/b/c", "/*", "/$a", "/" + longLevel + "1", "/" + longLevel + "2"}
	matches     = map[string][]string{
		"/#":                  matchTopics,
		"/+":                  {"/", "/a", "/A", "/a.b", "/*", "/$a", "/" + longLevel + "1", "/" + longLevel + "2"},
		"/a":                  {"/a"},
		"/a/#":                {"/a", "/a/", "/a/b", "/a//b", "/a/b/c"},
		"/a/+":                {"/a/", "/a/b"},
		"/a/b":                {"/a/b"},
		"/a.b":                {"/a.b"},
		"/+/+/b":              {"/a//b"},
		"/+/b/#":              {"/a/b", "/a/b/c"},
		"/*":                  {"/*"},
		"/" + longLevel + "1": {"/" + longLevel + "1"},
	}
)

func (t *tester) matchMessages() (messages []mqtt.Packet) {
	for _, topic := range matchTopics {
		messages = append(messages, mqtt.Packet{Type: mqtt.Publish, Topic: t.name + topic, Payload: []byte("to " + topic), QoS: 1})
	}
	return messages
}

func (c *client) expectMatches(publisher *client, filter string) {
	c.Helper()
	var want []string
	for _, topic := range matches[filter] {
		want = append(want, "to "+topic)
	}
	c.expectOnly(publisher, want...)
}

var subscribeCases = []testCase{
	{"filters match topics", only311, bothSessions(func(t *tester, connect connector) {
		subscribers := map[string]*client{}
		for filter := range matches {
			subscribers[filter] = connect().subscribe(t.name+filter, 1)
		}
		publisher := t.connect()
		publisher.publish(t.matchMessages()...)
		for filter, c := range subscribers {
			c.expectMatches(publisher, filter)
		}
	})},
	{"SUBACK answers each filter", allVersions, bothSessions(func(t *tester, connect connector) {
		filters := []mqtt.Filter{{Text: t.topic("a"), Options: 2}, {Text: t.topic("b")}, {Text: t.topic("c/#"), Options: 1}, {Text: t.topic("a"), Options: 1}}
		c := connect()
		t.equal("the granted QoS", c.call(mqtt.Packet{Type: mqtt.Subscribe, ID: 65535, Filters: filters, Properties: mqtt.Properties{mqtt.User("a", "b")}}, mqtt.SubAck).Reasons, []byte{2, 0, 1, 1})
		c.publish(t.message("a", "m", 2))
		c.receiveLike(t.message("a", "m", 1))
	})},
	{"SUBSCRIBE may have many filters", only311, bothSessions(func(t *tester, connect connector) {
		c, request := connect(), mqtt.Packet{Type: mqtt.Subscribe}
		for i := range 130 { // SUBACK needs two bytes for its length
			request.Filters = append(request.Filters, mqtt.Filter{Text: t.topic(fmt.Sprint(i)), Options: 1})
		}
		t.equal("the granted QoS", c.call(request, mqtt.SubAck).Reasons, slices.Repeat([]byte{1}, len(request.Filters)))
		c.publish(t.message("129", "m", 1))
		c.expectOnly(c, "m")
	})},
	{"a subscription replaces one with the same filter", allVersions, bothSessions(func(t *tester, connect connector) {
		c, publisher := connect(), t.connect()
		for _, qos := range []byte{0, 2, 1} {
			c.subscribe(t.topic("a"), qos)
			publisher.publish(t.message("a", "m", 2))
			c.receiveLike(t.message("a", "m", qos))
		}
		c.expectOnly(publisher)
	})},
	{"overlapping subscriptions deliver at the highest QoS", since311, bothSessions(func(t *tester, connect connector) {
		c, publisher := connect().subscribe(t.topic("#"), 2).subscribe(t.topic("+"), 1), t.connect()
		publisher.publish(t.message("a", "m", 2))
		var levels []byte
		for _, p := range c.drain(publisher) {
			levels = append(levels, p.QoS)
		}
		if slices.Sort(levels); !slices.Equal(levels, []byte{2}) && !slices.Equal(levels, []byte{1, 2}) {
			t.Fatalf("the deliveries have QoS %v, want one at 2, or one for each subscription", levels)
		}
	})},
	{"UNSUBSCRIBE removes exactly its filters", allVersions, bothSessions(func(t *tester, connect connector) {
		c, publisher := connect().subscribe(t.topic("a"), 1).subscribe(t.topic("b/c"), 1).subscribe(t.topic("b.c"), 1).subscribe(t.topic("d"), 1), t.connect()
		if reasons := c.unsubscribe(t.topic("a"), t.topic("+"), t.topic("b.c")); t.version == mqtt.V5 {
			t.equal("the reasons", reasons, []byte{0, 0x11, 0})
		}
		publisher.publish(t.message("a", "a", 1), t.message("b/c", "b/c", 1), t.message("b.c", "b.c", 1), t.message("d", "d", 1))
		c.expectOnly(publisher, "b/c", "d")
	})},
	{"a delivery completes after UNSUBSCRIBE", since311, bothSessions(func(t *tester, connect connector) {
		c, publisher := connect().subscribe(t.topic("a"), 2), t.connect()
		publisher.publish(t.message("a", "m", 2))
		p := c.expect(mqtt.Publish)
		c.unsubscribe(t.topic("a"))
		c.acknowledge(p)
	})},
	{"no-local omits a client's own messages", only5, bothSessions(func(t *tester, connect connector) {
		c, other := connect().subscribe(t.topic("a"), 2|mqtt.NoLocal), connect().subscribe(t.topic("a"), 2|mqtt.NoLocal)
		c.publish(t.message("a", "0", 0), t.message("a", "1", 1), t.message("a", "2", 2))
		c.expectOnly(c)
		other.expectOnly(c, "0", "1", "2")
		c.subscribe(t.topic("+"), 1).publish(t.message("a", "overlap", 2))
		c.receiveLike(t.message("a", "overlap", 1))
	})},
	{"a delivery has the identifiers of its subscriptions", only5, bothSessions(func(t *tester, connect connector) {
		const highest = 1<<28 - 1
		c, publisher := connect(), t.connect()
		identifiers := func() (ids []int64) {
			publisher.publish(t.message("a", "m", 1))
			for _, p := range c.drain(publisher) {
				for _, id := range p.Properties.All(mqtt.SubscriptionID) {
					ids = append(ids, id.Number)
				}
			}
			return slices.Sorted(slices.Values(ids))
		}
		c.subscribe(t.topic("a"), 1, mqtt.Number(mqtt.SubscriptionID, 1)).subscribe(t.topic("+"), 1, mqtt.Number(mqtt.SubscriptionID, highest))
		t.equal("the identifiers", identifiers(), []int64{1, highest})
		c.subscribe(t.topic("a"), 1, mqtt.Number(mqtt.SubscriptionID, 2)).subscribe(t.topic("+"), 1)
		t.equal("the replaced identifiers", identifiers(), []int64{2})
	})},
}

// exclusiveCases use filters that match the messages of other cases, so they run alone.
var exclusiveCases = []testCase{
	{"a leading wildcard does not match a dollar topic", only311, bothSessions(func(t *tester, connect connector) {
		topic := "$" + t.topic("a")
		wildcards, exact := connect().subscribe("#", 1).subscribe("+/a", 1), connect().subscribe("$"+t.topic("+"), 1)
		publisher, m := t.connect(), mqtt.Packet{Type: mqtt.Publish, Topic: topic, Payload: []byte("m"), QoS: 1}
		publisher.publish(m)
		exact.receiveLike(m)
		t.retain(m)
		for _, p := range wildcards.subscribe("#", 1).drain(publisher) {
			t.equal("a wildcard matches "+p.Topic, p.Topic == topic, false)
		}
		wildcards.unsubscribe("#", "+/a")
	})},
	{"wildcards match an empty first level", only311, bothSessions(func(t *tester, connect connector) {
		publisher, m := t.connect(), mqtt.Packet{Type: mqtt.Publish, Topic: "/" + t.name, Payload: []byte("m"), QoS: 1}
		for filter, want := range map[string]bool{"+/+": true, "/+": true, "/#": true, "#": true, "+": false} {
			c := connect().subscribe(filter, 1)
			publisher.publish(m)
			t.equal(filter+" matches", slices.ContainsFunc(c.drain(publisher), func(p mqtt.Packet) bool { return p.Topic == m.Topic }), want)
			c.unsubscribe(filter)
		}
	})},
	{"retained messages can be found and cleared through #", since311, func(t *tester) {
		publisher := t.retain(t.message("a", "0", 0), t.message("b/c", "1", 1), t.message("d", "2", 2))
		for _, want := range []int{3, 0} {
			c := t.connect().subscribe("#", 0)
			found := slices.DeleteFunc(c.drain(publisher), func(p mqtt.Packet) bool { return !p.Retain || !strings.HasPrefix(p.Topic, t.name) })
			t.equal("the number of retained messages", len(found), want)
			for _, p := range found {
				c.publish(mqtt.Packet{Type: mqtt.Publish, Topic: p.Topic, Retain: true})
			}
			c.disconnect()
		}
	}},
}

func (t *tester) shared(group, suffix string) string {
	return "$share/" + t.name + group + "/" + t.topic(suffix)
}

// collect reads count deliveries from several clients, and returns their sorted payloads.
func collect(t *tester, count int, clients ...*client) (payloads []string) {
	t.Helper()
	for round := 0; len(payloads) < count; round++ {
		if round == 1000 {
			t.Fatalf("received %q, want %d messages", payloads, count)
		}
		for _, c := range clients {
			for _, p := range c.drain(c) {
				payloads = append(payloads, string(p.Payload))
			}
		}
	}
	return slices.Sorted(slices.Values(payloads))
}

var sharedCases = []testCase{
	{"each group receives a message once", since311, bothSessions(func(t *tester, connect connector) {
		first, second := connect().subscribe(t.shared("g", "+"), 1), connect().subscribe(t.shared("g", "+"), 1)
		otherGroup, unshared := connect().subscribe(t.shared("h", "+"), 0), connect().subscribe(t.topic("+"), 1)
		publisher := t.connect()
		var want []string
		for i := range 10 {
			want = append(want, fmt.Sprint(i))
			publisher.publish(t.message("a", want[i], byte(i%3)))
		}
		t.equal("the payloads of the group", collect(t, len(want), first, second), want)
		t.equal("the payloads of the other group", collect(t, len(want), otherGroup), want)
		unshared.expectOnly(publisher, want...)
	})},
	{"a shared subscription delivers at the granted QoS", only5, bothSessions(func(t *tester, connect connector) {
		c, m := connect(), t.message("a", "m", 2)
		granted := c.call(mqtt.Packet{Type: mqtt.Subscribe, Filters: []mqtt.Filter{{Text: t.shared("g", "a"), Options: 2}}}, mqtt.SubAck).Reasons[0]
		t.connect().publish(m)
		t.equal("the granted QoS is 1 or 2", granted == 1 || granted == 2, true)
		c.receiveLike(t.message("a", "m", granted))
	})},
	{"a shared and an ordinary subscription each deliver", only5, bothSessions(func(t *tester, connect connector) {
		c := connect().subscribe(t.shared("g", "a"), 1, mqtt.Number(mqtt.SubscriptionID, 1)).subscribe(t.topic("a"), 1, mqtt.Number(mqtt.SubscriptionID, 2))
		m := t.message("a", "m", 1)
		t.connect().publish(m)
		t.equal("the sum of the identifiers", c.receiveLike(m).Properties.Number(mqtt.SubscriptionID, 0)+c.receiveLike(m).Properties.Number(mqtt.SubscriptionID, 0), int64(3))
	})},
	{"a shared subscription gets no retained messages", only5, bothSessions(func(t *tester, connect connector) {
		publisher := t.retain(t.message("a", "retained", 1))
		c, live := connect().subscribe(t.shared("g", "a"), 1), t.message("a", "live", 1)
		publisher.publish(live)
		c.receiveLike(live)
		c.expectOnly(publisher)
	})},
	{"a member that has unsubscribed gets nothing", only5, bothSessions(func(t *tester, connect connector) {
		left, stays, publisher := connect().subscribe(t.shared("g", "a"), 1), connect().subscribe(t.shared("g", "a"), 1), t.connect()
		t.equal("the reasons", left.unsubscribe(t.shared("g", "a"), t.shared("h", "a")), []byte{0, 0x11})
		for i := range 4 {
			publisher.publish(t.message("a", fmt.Sprint(i), 1))
			stays.receiveLike(t.message("a", fmt.Sprint(i), 1))
		}
	})},
	{"a group ends with its last member", only5, bothSessions(func(t *tester, connect connector) {
		c, publisher := connect().subscribe(t.shared("g", "a"), 1), t.connect()
		c.unsubscribe(t.shared("g", "a"))
		publisher.publish(t.message("a", "without members", 1))
		c.subscribe(t.shared("g", "a"), 1)
		publisher.publish(t.message("a", "live", 1))
		c.receiveLike(t.message("a", "live", 1))
	})},
	{"another member gets what an ended session has not acknowledged", only5, func(t *tester) {
		first, m := t.connect().subscribe(t.shared("g", "a"), 1), t.message("a", "m", 1)
		t.connect().publish(m)
		first.expect(mqtt.Publish)
		second := t.connect().subscribe(t.shared("g", "a"), 1)
		first.socket.Close()
		second.receiveLike(m)
	}},
	{"a group ends with its last session", only5, bothSessions(func(t *tester, connect connector) {
		connect().subscribe(t.shared("g", "a"), 1).disconnect(mqtt.Number(mqtt.SessionExpiry, 0))
		publisher := t.connect()
		publisher.publish(t.message("a", "without members", 1))
		c := connect().subscribe(t.shared("g", "a"), 1)
		publisher.publish(t.message("a", "live", 1))
		c.receiveLike(t.message("a", "live", 1))
	})},
	{"a group keeps messages for an offline member", only5, func(t *tester) {
		id, m := t.newID(), t.message("a", "queued", 1)
		t.resume(id).subscribe(t.shared("g", "a"), 1).disconnect()
		t.connect().publish(m)
		c := t.resume(id)
		t.equal("the payload", string(c.expect(mqtt.Publish).Payload), "queued")
		c.socket.Close()
		t.resume(id).receiveLike(m)
	}},
}
