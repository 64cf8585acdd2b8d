package scenarios

import (
	"testing"

	"warren/frontend/mqtt/wire"
	"warren/node/settings"
)

func TestRoutingKeyReachesDottedFiltersOnAllNodes(t *testing.T) {
	simulateMQTT(t, 3, func(f *mqttFixture) {
		f.resume(2, "offline").subscribe("+/10.0.7/#", 1).leave()
		clients := []*mqttClient{
			f.connect(1).subscribe("h/10.0.7/cmd", 1),
			f.connect(2).subscribe("h/10.0.7/+", 1),
			f.connect(3).subscribe("$share/g/h/10.0.7/+", 1),
		}
		plain := f.connect(2).subscribe("h/#", 1)
		f.publishAMQP("amq.topic", "h.10.0.7.cmd", "m", 2)
		for _, c := range append(clients, f.resume(3, "offline")) {
			c.expectOnly("h/10.0.7/cmd=m q1")
		}
		plain.expectOnly("h/10/0/7/cmd=m q1")
	})
}

func TestDottedFilterGetsNoOtherMQTTTopic(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		p := f.connect(1, func(p *wire.Connect) { p.Will = &wire.Will{Topic: "a/b", Payload: []byte("will"), QoS: 1} })
		p.publish(message("a/b", "before", 1)) // its route is cached
		dotted, plain := open().subscribe("a.b", 1).subscribe("$share/g/a.b", 1), f.connect(1).subscribe("a/b", 1)
		p.publish(message("a/b", "1", 1), message("a/b", "2", 1))
		p.leave()
		plain.expectOnly("a/b=1 q1", "a/b=2 q1", "a/b=will q1")
		dotted.expectOnly()
	})
}

func TestOverlappingFiltersShareOneSpelling(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		c := open()
		c.trySubscribe(1, wire.Subscription{Filter: "a/b.c", QoS: 1})
		c.trySubscribe(2, wire.Subscription{Filter: "a/#"})
		f.publishAMQP("amq.topic", "a.b.c", "m", 2)
		c.expectOnly("a/b.c=m q1 [1 2]")
		c.trySubscribe(3, wire.Subscription{Filter: "a/b/+"})
		f.publishAMQP("amq.topic", "a.b.c", "m", 2)
		c.expectOnly("a/b/c=m q1 [1 2 3]")
	})
}

func TestDeadLetterReachesDottedFilter(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		c := open().subscribe("dead/v1.0", 1)
		f.mustRequest("PUT", queuePath("q"), `{"durable":true,"arguments":{"x-message-ttl":0,"x-dead-letter-exchange":"amq.topic","x-dead-letter-routing-key":"dead.v1.0"}}`)
		f.mustRequest("POST", "bindings/%2f/e/amq.topic/q/q", `{"routing_key":"a"}`)
		f.connect(1).publish(message("a", "m", 2))
		c.expect("dead/v1.0=m q1")
	})
}

func TestDottedFilterGetsOnlyTheKeyThatWasAuthorized(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		f.addUser("ann", ".*", `^spBv1___0\.`)
		c := open(as("ann")).subscribe("spBv1.0/g.1/#", 1).subscribe("$share/g/spBv1.0/g.1/#", 1)
		f.publishAMQP("amq.topic", "spBv1.0.g.1", "secret", 2)
		f.publishAMQP("amq.topic", "spBv1___0.g.1", "m", 2)
		c.expectOnly("spBv1.0/g.1=m q1", "spBv1.0/g.1=m q1")
	}, func(c *settings.Config) { c.MQTT.Sparkplug = true })
}

func TestForbiddenDottedFilterGetsNothing(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		f.addUser("ann", ".*", `^open\.`)
		f.resume(1, "c").subscribe("secret.a", 1).subscribe("open.a", 1).leave()
		f.publishAMQP("amq.topic", "secret.a", "m", 2)
		f.publishAMQP("amq.topic", "open.a", "m", 2)
		f.resume(1, "c", as("ann")).expectOnly("open.a=m q1")
	}, keepUnauthorized)
}

func TestImportedSubscriptionMatchesDottedTopic(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		f.mustRequest("PUT", queuePath("mqtt-subscription-cqos1"), `{"durable":true}`)
		f.mustRequest("POST", "bindings/%2f/e/amq.topic/q/mqtt-subscription-cqos1", `{"routing_key":"h.10.0.7.*"}`)
		f.connect(1).publish(message("h/10.0.7/cmd", "m", 1))
		f.resume(1, "c").expectOnly("h/10.0.7/cmd=m q1")
	})
}
