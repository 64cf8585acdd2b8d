package scenarios

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"warren/frontend/mqtt/wire"
)

const (
	sharedFilter = "$share/g/a/+"
	sharedQueue  = "mqtt-subscription-g/a/+-shared"
	sweepPeriod  = 2 * time.Minute // covers at least one sweep
)

func TestSharedSubscriptionIsFairAcrossNodes(t *testing.T) {
	simulateMQTT(t, 3, func(f *mqttFixture) {
		members := []*mqttClient{f.connect(1), f.connect(2, version311), f.resume(3, "c")}
		for _, c := range members {
			checkEqual(t, "SUBACK", c.trySubscribe(0, wire.Subscription{Filter: sharedFilter, QoS: 2}), []wire.Reason{wire.GrantedQoS1})
		}
		otherGroup := f.connect(1).subscribe("$share/h/a/+", 1)
		var all, want []string
		p := f.connect(2)
		for i := range 30 {
			p.publish(message("a/b.c", fmt.Sprintf("%02d", i), 2))
			want = append(want, fmt.Sprintf("a/b.c=%02d q1", i))
		}
		for _, c := range members {
			got := c.drain()
			checkEqual(t, "share", len(got), 10)
			all = append(all, got...)
		}
		checkEqual(t, "messages", slices.Sorted(slices.Values(all)), want)
		otherGroup.expectOnly(want...)
	})
}

func TestSharedMessagesPassToRemainingMember(t *testing.T) {
	simulateMQTT(t, 3, func(f *mqttFixture) {
		first := f.resume(1, "c").subscribe(sharedFilter, 1)
		f.connect(2).publish(message("a/b", "m", 1))
		first.expect("a/b=m q1")
		second := f.connect(3).subscribe(sharedFilter, 1)
		first.leave()
		second.expect("a/b=m q1")
		third := f.connect(2).subscribe(sharedFilter, 0)
		f.Kill(3)
		third.expect("a/b=m q0")
	})
}

func TestSharedAndOrdinarySubscriptionsAreIndependent(t *testing.T) {
	forEachKind(t, func(f *mqttFixture, open func(...option) *mqttClient) {
		c, p := open(), f.connect(1)
		c.trySubscribe(1, wire.Subscription{Filter: sharedFilter, QoS: 1})
		c.trySubscribe(2, wire.Subscription{Filter: "a/+", QoS: 1})
		p.publish(message("a/b", "m", 1))
		one, other := receive[*wire.Publish](c), receive[*wire.Publish](c)
		checkEqual(f.t, "copies", slices.Sorted(slices.Values([]string{describe(one), describe(other)})), []string{"a/b=m q1 [1]", "a/b=m q1 [2]"})
		c.unsubscribe(sharedFilter)
		c.answer(one)
		c.answer(other)
		p.publish(message("a/b", "n", 1))
		c.expectOnly("a/b=n q1 [2]")
		checkEqual(f.t, "has shared queue", slices.Contains(f.list("queues", "name"), sharedQueue), false)
	})
}

func TestSharedQueueLastsAsLongAsItsSessions(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		p := f.connect(1)
		f.connect(1).subscribe(sharedFilter, 1).leave()
		f.expectQueues()

		f.resume(1, "c").subscribe(sharedFilter, 1).leave()
		f.connect(1).subscribe(sharedFilter, 1).leave()
		p.publish(message("a/b", "kept", 1))
		<-time.After(sweepPeriod)
		c := f.resume(1, "c")
		c.expectOnly("a/b=kept q1")
		c.leave()

		p.publish(message("a/b", "ends with the session", 1))
		f.resume(1, "c", cleanStart).subscribe(sharedFilter, 1).expectNothing()
	})
}

func TestSharedQueueOfEndedSessionsIsSwept(t *testing.T) {
	simulateMQTT(t, 3, func(f *mqttFixture) {
		f.connect(3).subscribe(sharedFilter, 1)
		f.resume(3, "c").subscribe(sharedFilter, 1)
		f.Kill(3)
		<-time.After(sweepPeriod)
		f.expectQueues("mqtt-subscription-cqos1", sharedQueue)
		f.resume(2, "c", cleanStart)
		<-time.After(sweepPeriod)
		f.expectQueues()
	})
}

// Each client that finds no member deletes the queue, possibly while another is about to consume from it.
func TestConcurrentFirstMembersShareOneQueue(t *testing.T) {
	simulateMQTT(t, 3, func(f *mqttFixture) {
		var members []*mqttClient
		for i := range 12 {
			members = append(members, f.connect(i%3+1))
		}
		for _, c := range members {
			c.send(&wire.Subscribe{ID: 1, Subscriptions: []wire.Subscription{{Filter: sharedFilter, QoS: 1}}})
			<-time.After(time.Millisecond)
		}
		for _, c := range members {
			checkEqual(t, "SUBACK", receive[*wire.Suback](c).Reasons, []wire.Reason{wire.GrantedQoS1})
		}
		p := f.connect(1)
		for range members {
			p.publish(message("a/b", "m", 1))
		}
		for _, c := range members {
			c.expectOnly("a/b=m q1")
		}
	})
}
