package scenarios

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"warren/frontend/mqtt/wire"
)

func TestDeliveriesContinueAfterKillOfAnyNode(t *testing.T) {
	for home := 1; home <= 3; home++ {
		simulateMQTT(t, 3, func(f *mqttFixture) {
			other := home%3 + 1
			c := f.resume(home, "c").subscribe("a", 2)
			f.connect(other).publish(message("a", "done", 2), message("a", "released", 2), message("a", "one", 1), message("a", "two", 2))
			done, released, one, two := c.expect("a=done q2"), c.expect("a=released q2"), c.expect("a=one q1"), c.expect("a=two q2")
			c.answer(done)
			c.answer(receive[*wire.Ack](c))
			c.answer(released)
			c.expectPubrel(released.ID)
			f.Kill(home)

			c = f.resume(other, "c")
			checkEqual(t, "Session Present", c.connack.SessionPresent, true)
			c.expectPubrel(released.ID)
			checkEqual(t, "packet ids", []uint16{c.expect("a=one q1 dup").ID, c.expect("a=two q2 dup").ID}, []uint16{one.ID, two.ID})
			c.expectNothing()
		})
	}
}

// A client that follows the protocol gets each message once, wherever its connection or a node fails.
func TestExactlyOnceUnderFailures(t *testing.T) {
	simulateMQTT(t, 3, func(f *mqttFixture) {
		const count = 300
		random := rand.New(rand.NewPCG(1, 2))
		f.resume(1, "c").subscribe("a", 2).leave()
		var messages []*wire.Publish
		var got, want []string
		for i := range count {
			messages, want = append(messages, message("a", fmt.Sprint(i), 2)), append(want, fmt.Sprint(i))
		}
		f.connect(1).publish(messages...)
		remembered := map[uint16]bool{}
		for round, home := 1, 1; len(got) < count || len(remembered) > 0; round++ {
			c := f.resume(home, "c", with(wire.ReceiveMaximum, 1+random.Uint32N(20)))
			for range 1 + random.IntN(60) {
				p := c.next(10 * time.Second)
				if p == nil {
					checkEqual(t, "messages before the silence", len(got), count)
					checkEqual(t, "unreleased ids", len(remembered), 0)
					break
				}
				if m, ok := p.(*wire.Publish); !ok {
					delete(remembered, p.(*wire.Ack).ID)
				} else if !remembered[m.ID] {
					remembered[m.ID], got = true, append(got, string(m.Payload))
				}
				c.answer(p)
			}
			if home = random.IntN(3) + 1; round%6 == 0 {
				f.Kill(round/6%3 + 1)()
			} else if random.IntN(2) == 0 { // otherwise the next connection takes over
				c.Conn.Close()
			}
		}
		checkEqual(t, "messages", got, want)
	})
}

func TestQoSOfBegunDeliverySurvivesChangeOfSubscription(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		c := f.resume(1, "c").subscribe("down", 2).subscribe("up", 1).subscribe("gone", 2)
		f.connect(1).publish(message("down", "m", 2), message("up", "m", 2), message("gone", "m", 2))
		c.expect("down=m q2")
		c.expect("up=m q1")
		c.expect("gone=m q2")
		f.Kill(1)() // a connection that closes would note them

		c = f.resume(1, "c", with(wire.ReceiveMaximum, 1)) // two deliveries have begun, but are not in the window
		c.expect("down=m q2 dup")
		c.subscribe("down", 0).subscribe("up", 2).unsubscribe("gone")
		c.leave()
		f.resume(1, "c").expectOnly("down=m q2 dup", "up=m q1 dup", "gone=m q2 dup")
	})
}

// Link credit withholds the later redeliveries, so the connection that changes the subscription cannot note them.
func TestQoSOfLargeBegunDeliveriesSurvivesChangeOfSubscription(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		const count = 12
		c, p := f.resume(1, "c").subscribe("a", 2), f.connect(1)
		for range count {
			p.publish(message("a", strings.Repeat("x", 2<<20), 2))
			receive[*wire.Publish](c)
		}
		c.leave()

		c = f.resume(1, "c", with(wire.ReceiveMaximum, 1))
		receive[*wire.Publish](c)
		c.subscribe("a", 1).leave()
		c = f.resume(1, "c")
		for range count {
			checkEqual(t, "QoS", receive[*wire.Publish](c).QoS, 2)
		}
	})
}

func TestOnlyBegunDeliveriesOutliveTheirExpiry(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		c := f.resume(1, "c", with(wire.ReceiveMaximum, 1)).subscribe("a", 2)
		f.connect(1).publish(expiring(message("a", "begun", 2), 5), expiring(message("a", "expired", 2), 5), message("a", "waiting", 1), message("a", "zero", 0))
		c.expect("a=begun q2")
		c.leave()
		<-time.After(10 * time.Second)
		f.resume(1, "c").expectOnly("a=begun q2 dup", "a=waiting q1", "a=zero q0")
	})
}

func TestBegunDeliveryThatBecameTooLargeIsReleased(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		c := f.resume(1, "c").subscribe("a", 2)
		f.connect(1).publish(message("a", strings.Repeat("x", 200), 2))
		id := receive[*wire.Publish](c).ID
		f.resume(1, "c", with(wire.MaximumPacketSize, 100)).expectPubrel(id)
	})
}

func TestPacketIDIsNotReusedWhileInFlight(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		const derivedIDs = 49152
		c, p := f.resume(1, "c").subscribe("a", 2), f.connect(1)
		p.publish(message("a", "first", 2))
		first := c.expect("a=first q2")
		c.leave()
		fillers := make([]*wire.Publish, derivedIDs-1)
		for i := range fillers {
			fillers[i] = message("a", "", 0)
		}
		p.publish(append(fillers, message("a", "second", 2))...)

		c = f.resume(1, "c")
		c.expect("a=first q2 dup")
		checkEqual(t, "messages before the id is free", len(c.drain()), len(fillers))
		c.answer(first)
		c.answer(receive[*wire.Ack](c))
		checkEqual(t, "packet id", c.expect("a=second q2").ID, first.ID)
	})
}

func (f *mqttFixture) metadataIndex() uint64 {
	var groups []struct {
		ID          uint64
		CommitIndex uint64 `json:"commit_index"`
	}
	must(0, json.Unmarshal(f.mustRequest("GET", "warren/groups", ""), &groups))
	checkEqual(f.t, "first group", groups[0].ID, 0)
	return groups[0].CommitIndex
}

func TestManySubscriptionsAreStored(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		var subscriptions []wire.Subscription
		var filters []string
		for i := range 1000 {
			filters = append(filters, fmt.Sprint("a/", i))
			subscriptions = append(subscriptions, wire.Subscription{Filter: filters[i], RetainHandling: 2})
		}
		c := f.resume(1, "c")
		c.trySubscribe(0, append(subscriptions, wire.Subscription{Filter: "a/0", QoS: 1})...)
		c.unsubscribe(filters[1:999]...)
		c.leave()
		f.connect(1).publish(message("a/0", "m", 1), message("a/1", "m", 1), message("a/999", "m", 1))
		f.resume(1, "c").expectOnly("a/0=m q1", "a/999=m q0")
		checkEqual(t, "bindings", f.list("exchanges/%2f/amq.topic/bindings/source", "routing_key"), []string{"a.0", "a.999"})
	})
}

func TestResumeAndRepeatedSubscribeChangeNoMetadata(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		subscriptions := []wire.Subscription{{Filter: "a.b/+", QoS: 2, NoLocal: true, RetainHandling: 1}, {Filter: "$share/g/a", QoS: 1}}
		c := f.resume(1, "c")
		c.trySubscribe(7, subscriptions...)
		c.leave()
		before := f.metadataIndex()
		f.resume(1, "c").trySubscribe(7, subscriptions...)
		checkEqual(t, "metadata index", f.metadataIndex(), before)
		checkEqual(t, "bindings", f.list("exchanges/%2f/amq.topic/bindings/source", "routing_key"), []string{"$share.g.a", "a", "a.b.*"})
	})
}

func TestLongClientIDsHaveTheirOwnQueues(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		prefix := strings.Repeat("é", 200)
		f.resume(1, prefix+"a").subscribe("a", 1).leave()
		f.resume(1, prefix+"b").subscribe("b", 1).leave()
		f.connect(1).publish(message("a", "m", 1), message("b", "m", 1))
		f.resume(1, prefix+"b").expectOnly("b=m q1")
		f.resume(1, prefix+"a", cleanStart).expectNothing()
		checkEqual(t, "queues", len(f.list("queues", "name")), 1)
	})
}

func TestDeletionOfQueueEndsSession(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		c := f.resume(1, "c").subscribe("a", 1)
		f.mustRequest("DELETE", queuePath("mqtt-subscription-cqos1"), "")
		c.expectDisconnect(wire.AdministrativeAction)
		c = f.resume(1, "c")
		checkEqual(t, "Session Present", c.connack.SessionPresent, false)
		c.subscribe("a", 1)
		f.connect(1).publish(message("a", "m", 1))
		c.expectOnly("a=m q1")
		c.leave()
		f.mustRequest("DELETE", queuePath("mqtt-subscription-cqos1"), "")
		checkEqual(t, "Session Present", f.resume(1, "c").connack.SessionPresent, false)
	})
}

// publishAMQP publishes a message without MQTT's header.
func (f *mqttFixture) publishAMQP(exchange, key, payload string, deliveryMode int) {
	f.mustRequest("POST", "exchanges/%2f/"+exchange+"/publish",
		fmt.Sprintf(`{"routing_key":%q,"payload":%q,"payload_encoding":"string","properties":{"delivery_mode":%d}}`, key, payload, deliveryMode))
}

func TestImportedSession(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		for qos, key := range []string{"zero.*", "one.#"} {
			name := fmt.Sprint("mqtt-subscription-cqos", qos)
			f.mustRequest("PUT", queuePath(name), `{"durable":true,"arguments":{"x-expires":86400000}}`)
			f.mustRequest("POST", "bindings/%2f/e/amq.topic/q/"+name,
				fmt.Sprintf(`{"routing_key":%[1]q,"arguments":{"x-binding-key":%[1]q,"x-mqtt-subscription-opts":{"qos":%d}}}`, key, qos))
		}
		f.publishAMQP("amq.topic", "zero.a", "old", 2)
		c := f.resume(1, "c")
		checkEqual(t, "Session Present", c.connack.SessionPresent, true)
		c.expectOnly("zero/a=old q0")
		f.publishAMQP("amq.topic", "one.a", "new", 2)
		f.publishAMQP("amq.topic", "zero.a", "new", 2)
		f.publishAMQP("amq.default", "mqtt-subscription-cqos1", "direct", 2)
		c.expectOnly("one/a=new q1", "zero/a=new q0", "mqtt-subscription-cqos1=direct q1")
		c.unsubscribe("zero/+")
		c.leave()
		checkEqual(t, "Session Present", f.resume(1, "c").connack.SessionPresent, true)
		f.expectQueues("mqtt-subscription-cqos1")
		checkEqual(t, "bindings", f.list("exchanges/%2f/amq.topic/bindings/source", "routing_key"), []string{"one.#"})
	})
}

// leaveSecret leaves a session that has a message for each of two subscriptions.
func (f *mqttFixture) leaveSecret() {
	f.resume(1, "c").subscribe("secret/a", 1).subscribe("open/a", 1).leave()
	f.connect(1).publish(message("secret/a", "m", 1), message("open/a", "m", 1))
}

func TestResumeWithoutPermissionIsRefused(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		f.addUser("topics", ".*", `^open\.`)
		f.addUser("queues", "^$", ".*")
		f.leaveSecret()
		for _, user := range []string{"topics", "queues"} {
			checkEqual(t, "CONNACK", must(f.tryResume(1, "c", as(user))).connack.Reason, wire.NotAuthorized)
		}
		f.resume(1, "c").expectOnly("secret/a=m q1", "open/a=m q1")
	})
}

func TestResumeWithoutPermissionGetsOnlyPermittedMessages(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		f.addUser("ann", ".*", `^open\.`)
		f.leaveSecret()
		f.resume(1, "c", as("ann")).expectOnly("open/a=m q1")
	}, keepUnauthorized)
}

func TestRefusedResumeKeepsExpiry(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		f.addUser("ann", ".*", `^open\.`)
		f.leaveSecret()
		withoutExpiry := func(p *wire.Connect) { p.Properties = nil }
		checkEqual(t, "CONNACK", must(f.tryResume(1, "c", as("ann"), withoutExpiry)).connack.Reason, wire.NotAuthorized)
		f.resume(1, "c").expectOnly("secret/a=m q1", "open/a=m q1")
	})
}
