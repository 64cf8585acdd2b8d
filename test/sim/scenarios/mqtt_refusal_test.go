package scenarios

import (
	"testing"

	"warren/frontend/mqtt/wire"
)

func TestRefusedConnectLeavesTheOwnerAlone(t *testing.T) {
	simulateMQTT(t, 3, func(f *mqttFixture) {
		f.addUser("topics", ".*", `^open\.`)
		f.addUser("queues", "^$", ".*")
		f.addUser("unshared", "qos1$", ".*")
		f.addUser("configurer", ".*", ".*")
		f.mustRequest("PUT", "permissions/%2f/configurer", `{"configure":".*","write":"^$","read":"^amq.topic$"}`)
		f.addUser("limited", ".*", ".*")
		f.mustRequest("PUT", "user-limits/limited/max-connections", `{"value":0}`)
		observer := f.connect(3).subscribe("state", 1)
		owner := f.resume(1, "c", withWill).subscribe("secret/a", 1).subscribe("$share/g/open/a", 1)
		withoutExpiry := func(p *wire.Connect) { p.Properties = nil }
		for name, options := range map[string][]option{
			"login":              {as("unknown"), cleanStart},
			"topic":              {as("topics")},
			"topic in 3.1.1":     {as("topics"), version311},
			"queue":              {as("queues")},
			"deleting the queue": {as("queues"), cleanStart},
			"reading the queue":  {as("configurer"), withoutExpiry},
			"shared queue":       {as("unshared")},
			"will":               {as("configurer"), cleanStart, withWill},
			"connection limit":   {as("limited"), cleanStart},
			"packet size":        {with(wire.MaximumPacketSize, 4), cleanStart},
		} {
			if c, err := f.tryResume(2, "c", options...); err == nil && !c.connack.Reason.Failed() {
				t.Fatalf("%s: the CONNECT was accepted", name)
			}
			observer.expectNothing()
			observer.publish(message("secret/a", name, 1))
			owner.expectOnly("secret/a=" + name + " q1")
		}
	})
}

func TestRefusedConnectKeepsDelayedWill(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		observer := f.connect(1).subscribe("state", 1)
		delayed := func(p *wire.Connect) { p.Will.Properties = p.Will.Properties.WithInt(wire.WillDelayInterval, 10) }
		f.resume(1, "c", withWill, delayed).subscribe("$share/g/a", 1).leave()
		f.mustRequest("DELETE", queuePath("mqtt-subscription-g/a-shared"), "")
		f.mustRequest("PUT", "vhost-limits/%2f/max-queues", `{"value":1}`)
		checkEqual(t, "CONNACK", must(f.tryResume(1, "c")).connack.Reason, wire.QuotaExceeded)
		observer.expectNothing()
		observer.expect("state=offline q1")
	})
}

func TestMalformedShareFailsOnlyItsFilter(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		reasons := open().trySubscribe(0, []wire.Subscription{{Filter: "$share/g"}, {Filter: "a"}, {Filter: "$share/+/a"}}...)
		checkEqual(f.t, "SUBACK", reasons, []wire.Reason{wire.TopicFilterInvalid, wire.Success, wire.TopicFilterInvalid})
	})
}

func TestControlCharactersReachOnlyClientsThatUseThem(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		m := retained("a\n", "m", 1)
		m.Properties = m.Properties.WithUser("trace", "1\n2").WithUser("k", "v")
		strict := open().subscribe("#", 1)
		f.connect(1).publish(m)
		checkEqual(f.t, "properties", strict.expect("a%0A=m q1").Properties, wire.Properties(nil).WithUser("k", "v"))
		f.resume(1, "id\r\n").subscribe("a\n", 1).expectOnly("a\n=m q1 retain")
	})
}
