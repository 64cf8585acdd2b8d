package scenarios

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"warren/frontend/mqtt/wire"
	"warren/management/api"
)

func TestRetainHandling(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		f.connect(1).publish(retained("a/1", "x", 2), retained("a/2", "y", 0), retained("b", "z", 1), retained("$a/1", "hidden", 1))
		c := open()
		c.trySubscribe(0, wire.Subscription{Filter: "#", QoS: 2, RetainHandling: 2})
		c.expectNothing()
		ifNew := wire.Subscription{Filter: "+/+", QoS: 1, RetainHandling: 1}
		c.trySubscribe(5, ifNew)
		c.expectOnly("a/1=x q1 retain [5]", "a/2=y q0 retain [5]")
		c.trySubscribe(5, ifNew)
		c.expectNothing()
		for range 2 {
			c.subscribe("a/1", 2).expectOnly("a/1=x q2 retain")
		}
		c.subscribe("$share/g/b", 1).expectNothing()
	})
}

func TestRetainedMessageSurvivesKill(t *testing.T) {
	simulateMQTT(t, 3, func(f *mqttFixture) {
		f.connect(2).publish(retained("a", "m", 2))
		id := f.resume(1, "c").subscribe("a", 2).expect("a=m q2 retain").ID
		f.Kill(1)
		checkEqual(t, "packet id", f.resume(2, "c").expect("a=m q2 dup retain").ID, id)
	})
}

// The values change while a slow reader gets several pages.
func TestRetainedMessagesOfManyPagesAreNeverStale(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		const count = 3000
		topic := func(i int) string { return fmt.Sprintf("a/%04d", i) }
		p, c := f.connect(1), open(with(wire.ReceiveMaximum, 50))
		var messages []*wire.Publish
		for i := range count {
			messages = append(messages, retained(topic(i), "0", 1))
		}
		p.publish(messages...)
		want := slices.Repeat([]int{0}, count)
		c.send(&wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: "#", QoS: 1}}})
		for version := 1; version <= 200; version++ {
			i := version * 1021 % count
			p.publish(retained(topic(i), fmt.Sprint(version), 0))
			want[i] = version
			<-time.After(500 * time.Microsecond)
		}
		receive[*wire.Suback](c)
		<-time.After(10 * time.Second)
		got := slices.Repeat([]int{-1}, count)
		for packet := c.next(quietPeriod); packet != nil; packet = c.next(quietPeriod) {
			m := packet.(*wire.Publish)
			i, version := must(strconv.Atoi(string(m.Topic[2:]))), must(strconv.Atoi(string(m.Payload)))
			if version < got[i] {
				f.t.Fatalf("%s after version %d", describe(m), got[i])
			}
			got[i] = version
			c.answer(m)
		}
		checkEqual(f.t, "versions", got, want)
	})
}

func TestSupersededCopyIsDropped(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		p, c := f.connect(1), f.resume(1, "c", with(wire.ReceiveMaximum, 1)).subscribe("block", 1)
		p.publish(retained("a/1", "old", 1), retained("a/2", "old", 1), retained("a/3", "old", 1), message("block", "1", 1), message("block", "2", 1))
		c.expect("block=1 q1")
		c.subscribe("a/+", 1).leave()
		p.publish(retained("a/1", "new", 1), retained("a/3", "", 1))
		f.resume(1, "c").expectOnly("block=1 q1 dup", "block=2 q1", "a/2=old q1 retain", "a/1=new q1", "a/3= q1")
	})
}

func TestSubscriptionIsRefusedIfQueueCannotTakeRetainedMessages(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		f.mustRequest("PUT", "policies/%2f/full", `{"pattern":"^mqtt-subscription-","definition":{"max-length":0,"overflow":"reject-publish"}}`)
		p := f.connect(1)
		for i := range 200 { // more than the consumer takes at once
			p.publish(retained(fmt.Sprint("a/", i), "m", 1))
		}
		c := f.resume(1, "c")
		checkEqual(t, "SUBACK", c.trySubscribe(0, wire.Subscription{Filter: "a/+"}, wire.Subscription{Filter: "b"}), []wire.Reason{wire.QuotaExceeded, wire.Success})
		c.expectNothing()
		checkEqual(t, "bindings", f.list("exchanges/%2f/amq.topic/bindings/source", "routing_key"), []string{"b"})
	})
}

func TestAlarmDelaysRetainedMessagesOfPersistentSession(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		setDiskLimit := func(size string) {
			request := api.Request{Verb: "set_disk_free_limit", VHost: "/", Args: []string{size}}
			f.mustRequest("POST", strings.TrimPrefix(api.ControlPath, "/api/"), string(must(json.Marshal(request))))
		}
		f.connect(1).publish(retained("a", "m", 1))
		c := f.resume(1, "c").subscribe("b", 1)
		setDiskLimit("1000000000000000000")
		<-time.After(time.Minute)
		checkEqual(t, "SUBACK during a lasting alarm", c.trySubscribe(0, wire.Subscription{Filter: "a"}), []wire.Reason{wire.QuotaExceeded})

		c.send(&wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: "a", QoS: 1}}})
		c.expectNothing()
		setDiskLimit("1")
		checkEqual(t, "SUBACK after the alarm", receive[*wire.Suback](c).Reasons, []wire.Reason{wire.GrantedQoS1})
		c.expectOnly("a=m q1 retain")
	})
}

// A node copies one large message at a time, so all sessions but one wait and read it again.
func TestPersistentSessionsGetLargeRetainedMessageInTurn(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		payload := strings.Repeat("x", 300<<10)
		f.connect(1).publish(retained("a", payload, 1))
		var clients []*mqttClient
		for i := range 4 {
			clients = append(clients, f.resume(1, fmt.Sprint("c", i)).subscribe("a", 1))
			clients[i].drain()
		}
		for _, c := range clients {
			c.send(&wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: "a", QoS: 1}}})
		}
		for _, c := range clients {
			checkEqual(t, "SUBACK", receive[*wire.Suback](c).Reasons, []wire.Reason{wire.GrantedQoS1})
			checkEqual(t, "the payload is intact", string(receive[*wire.Publish](c).Payload) == payload, true)
		}
	})
}

// After a failure, all copies count as redelivered, also those that were never compared with the store.
func TestSupersededCopyIsDroppedAfterKill(t *testing.T) {
	simulateMQTT(t, 3, func(f *mqttFixture) {
		p, c := f.connect(2), f.resume(1, "c", with(wire.ReceiveMaximum, 1)).subscribe("block", 1)
		p.publish(retained("a/1", "old", 1), retained("a/2", "old", 2), retained("a/3", "old", 1), message("block", "1", 1), message("block", "2", 1))
		c.expect("block=1 q1")
		c.subscribe("a/+", 2).expectNothing()
		p.publish(retained("a/1", "new", 1), retained("a/2", "new", 2))
		f.Kill(1)
		c = f.resume(2, "c")
		c.answer(c.expect("block=1 q1 dup"))
		c.expectOnly("block=2 q1 dup", "a/3=old q1 dup retain", "a/1=new q1 dup", "a/2=new q2 dup")
	})
}

func TestBegunDeliveryOfSupersededCopyIsReleasedAfterKill(t *testing.T) {
	simulateMQTT(t, 3, func(f *mqttFixture) {
		p := f.connect(2)
		p.publish(retained("a", "old", 2))
		id := f.resume(1, "c").subscribe("a", 2).expect("a=old q2 retain").ID
		f.Kill(1)
		p.publish(retained("a", "new", 2))
		f.resume(2, "c").expectPubrel(id)
	})
}

func TestBegunDeliveryOfSupersededCopyIsRepeated(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		p := f.connect(1)
		p.publish(retained("a", "old", 1))
		c := f.resume(1, "c").subscribe("a", 1)
		c.expect("a=old q1 retain")
		c.leave()
		p.publish(retained("a", "new", 1))
		f.resume(1, "c").expectOnly("a=old q1 dup retain", "a=new q1")
	})
}
