package scenarios

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/frontend/mqtt/wire"
	"warren/node/settings"
)

func TestQoSIsTheLowerOfMessageAndSubscription(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		c, p := open(), f.connect(1)
		for granted := range uint8(3) {
			c.subscribe("a", granted) // replaces the previous one
			p.publish(message("a", "0", 0), message("a", "1", 1), message("a", "2", 2))
			c.expectOnly("a=0 q0", fmt.Sprint("a=1 q", min(granted, 1)), fmt.Sprint("a=2 q", granted))
		}
		checkEqual(f.t, "UNSUBACK", c.unsubscribe("a", "b"), []wire.Reason{wire.Success, wire.NoSubscriptionExisted})
		p.publish(message("a", "late", 1))
		c.expectNothing()
	})
}

func TestOverlappingFiltersGiveOneCopy(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		c := open()
		c.trySubscribe(1, wire.Subscription{Filter: "#"})
		c.trySubscribe(2, wire.Subscription{Filter: "+/c", QoS: 1, RetainAsPublished: true})
		c.trySubscribe(3, wire.Subscription{Filter: "x/c", QoS: 1, NoLocal: true})
		f.connect(1).publish(retained("a.b/c", "1", 1), retained("b", "2", 1), message("$SYS/c", "3", 1), message("x/c", "4", 1))
		c.expectOnly("a.b/c=1 q1 retain [1 2]", "b=2 q0 [1]", "x/c=4 q1 [1 2 3]")
		c.publish(message("x/c", "own", 0))
		c.expectOnly("x/c=own q0 [1 2]")
		c.unsubscribe("#", "+/c")
		c.publish(message("x/c", "own", 0))
		c.expectNothing()
	})
}

func TestReplacingSubscriptionLosesNoMessage(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		c, p := open().subscribe("a", 1), f.connect(1)
		const count = 100
		for i := range count {
			m := message("a", fmt.Sprint(i), 1)
			m.ID = uint16(i + 1)
			p.send(m)
			c.send(&wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: "a", QoS: uint8(1 + i%2)}}})
			<-time.After(time.Duration(i%7) * time.Millisecond)
		}
		for want := 0; want < count; {
			if m, ok := receive[wire.Packet](c).(*wire.Publish); ok {
				checkEqual(f.t, "message", describe(m), fmt.Sprintf("a=%d q1", want))
				c.answer(m)
				want++
			}
		}
	})
}

func TestInvalidSubscriptionEndsConnection(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		for s, want := range map[wire.Subscription]wire.Reason{
			{Filter: "a/#/b"}: wire.MalformedPacket, {Filter: "a+"}: wire.MalformedPacket, {Filter: "$share/g/a", NoLocal: true}: wire.ProtocolError,
		} {
			c := f.connect(1)
			c.send(&wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{s}})
			c.expectDisconnect(want)
		}
	})
}

func TestSizeOfFiltersIsLimited(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		c := f.connect(1)
		var subscriptions []wire.Subscription
		for i := range 65 {
			subscriptions = append(subscriptions, wire.Subscription{Filter: fmt.Sprintf("%065535d", i)})
		}
		reasons := c.trySubscribe(0, subscriptions...)
		checkEqual(t, "last reason", reasons[64], wire.QuotaExceeded)
		c.unsubscribe(subscriptions[0].Filter)
		c.subscribe(subscriptions[64].Filter, 0)
	})
}

func TestWindow(t *testing.T) {
	prefetch3 := func(c *settings.Config) { c.MQTT.Prefetch = 3 }
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		p := f.connect(1)
		for receiveMaximum, window := range map[uint32]int{2: 2, 100: 3} {
			c := open(with(wire.ReceiveMaximum, receiveMaximum)).subscribe("a", 2)
			var ids []uint16
			for range window {
				p.publish(message("a", "first", 2))
				ids = append(ids, c.expect("a=first q2").ID)
			}
			p.publish(message("a", "second", 2), message("a", "third", 2))
			c.ack(wire.TypePubrec, ids[0])
			c.expectPubrel(ids[0])
			c.expectNothing()
			c.ack(wire.TypePubcomp, ids[0])
			ids[0] = c.expect("a=second q2").ID
			for _, id := range ids { // a failure ends a delivery without PUBREL
				c.send(&wire.Ack{Kind: wire.TypePubrec, ID: id, Reason: wire.UnspecifiedError})
			}
			c.answer(c.expect("a=third q2"))
			c.answer(receive[*wire.Ack](c))
			c.expectNothing()
			c.leave()
		}
	}, prefetch3)
}

func TestUnexpectedAcknowledgements(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		c := open().subscribe("a", 2)
		c.ack(wire.TypePuback, 7)
		c.ack(wire.TypePubcomp, 7)
		c.ack(wire.TypePubrec, 7)
		checkEqual(f.t, "PUBREL", receive[*wire.Ack](c).Reason, wire.PacketIdentifierNotFound)
		f.connect(1).publish(message("a", "m", 2))
		c.ack(wire.TypePuback, c.expect("a=m q2").ID)
		c.expectDisconnect(wire.ProtocolError)
	})
}

func expiring(p *wire.Publish, seconds uint32) *wire.Publish {
	p.Properties = p.Properties.WithInt(wire.MessageExpiryInterval, seconds)
	return p
}

func TestUndeliverableMessagesAreSkipped(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		c := open(with(wire.ReceiveMaximum, 1), with(wire.MaximumPacketSize, 100)).subscribe("a", 1)
		f.connect(1).publish(message("a", "first", 1), expiring(message("a", "expired", 1), 5), message("a", strings.Repeat("x", 100), 1),
			expiring(message("a", "last", 1), 60))
		first := c.expect("a=first q1")
		<-time.After(10 * time.Second)
		c.answer(first)
		remaining, _ := c.expect("a=last q1").Properties.Int(wire.MessageExpiryInterval)
		checkEqual(f.t, "expiry interval", remaining, 50)
	})
}

func TestStalledSubscriberDelaysNoOther(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		stalled, reader, p := open().subscribe("a", 0), f.connect(1).subscribe("a", 0), f.connect(1)
		payload := strings.Repeat("x", 20<<10)
		for range 100 {
			p.publish(message("a", payload, 1))
			reader.expect("a=" + payload + " q0")
		}
		checkEqual(f.t, "late messages", len(stalled.drain()), 100)
	})
}

// addUser adds a user who may use the queues that match a pattern, and read the topics that match another.
func (f *mqttFixture) addUser(name, queues, topics string) {
	f.mustRequest("PUT", "users/"+name, fmt.Sprintf(`{"password":%q,"tags":""}`, name))
	f.mustRequest("PUT", "permissions/%2f/"+name, fmt.Sprintf(`{"configure":%[1]q,"write":%[1]q,"read":%[1]q}`, queues+"|^amq.topic$"))
	f.mustRequest("PUT", "topic-permissions/%2f/"+name, fmt.Sprintf(`{"exchange":"amq.topic","write":".*","read":%q}`, topics))
}

func keepUnauthorized(c *settings.Config) { c.MQTT.KeepUnauthorized = true }

func TestPermissionsApplyToEachFilter(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		f.addUser("ann", "qos1$|^mqtt-subscription-mine/", `^open\.`)
		p := f.connect(1)
		p.publish(retained("secret/a", "s", 0), retained("open/a", "o", 1))
		c := open(as("ann"))
		reasons := c.trySubscribe(0, []wire.Subscription{
			{Filter: "#"}, {Filter: "open/#"}, {Filter: "$share/mine/secret/#"}, {Filter: "$share/other/open/#"}, {Filter: "$share/mine/open/#"},
		}...)
		checkEqual(f.t, "SUBACK", reasons, []wire.Reason{wire.NotAuthorized, wire.Success, wire.NotAuthorized, wire.NotAuthorized, wire.Success})
		p.publish(message("secret/a", "s", 1))
		c.expectOnly("open/a=o q0 retain")
		checkEqual(f.t, "UNSUBACK", c.unsubscribe("#"), []wire.Reason{wire.NoSubscriptionExisted})
	}, keepUnauthorized)
}

func TestRefusalFollowsSuback(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		f.addUser("ann", "^$", ".*")
		c := open(as("ann"))
		checkEqual(f.t, "SUBACK", c.trySubscribe(0, wire.Subscription{Filter: "a"}), []wire.Reason{wire.NotAuthorized})
		c.expectDisconnect(wire.NotAuthorized)
		f.expectQueues()
	})
}

func asBridge(p *wire.Connect) { p.IsBridge = true }

func TestBridgeGetsRetainFlagsAndNoEcho(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		bridge := open(version311, asBridge).subscribe("a", 1).subscribe("$share/g/b", 1)
		bridge.publish(message("a", "own", 0), message("a", "own", 1), message("a", "own", 2))
		f.connect(1).publish(retained("a", "1", 1), message("a", "2", 1), retained("a", "", 1))
		bridge.expectOnly("a=1 q1 retain", "a=2 q1", "a= q1 retain")
	})
}

func TestBridgeHasTwentyDeliveriesInFlight(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		bridge, p := f.resume(1, "edge", version311, asBridge).subscribe("a", 2), f.connect(1)
		for range 20 {
			p.publish(message("a", "m", 2), message("a", "m", 2))
			bridge.expect("a=m q2")
		}
		bridge.expectNothing()
	})
}
