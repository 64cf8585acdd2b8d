package route

import (
	"fmt"
	"slices"
	"testing"

	"warren/fsm/meta"
	"warren/internal/costtest"
	"warren/mq"
	"warren/mq/mqtt"
)

func (r *fixture) bindQueue(queue, key string, args mq.Table) meta.Binding {
	b := meta.Binding{VHost: "/", Source: "amq.topic", Destination: queue, Key: key, Args: args}
	r.apply(meta.QueueDeclare{VHost: "/", Name: queue, Durable: true, Group: 1}, meta.Bind{Binding: b})
	return b
}

func (r *fixture) subscribe(client string, s mqtt.Subscription) meta.Binding {
	key, args := s.Binding(client)
	return r.bindQueue(client, key, args)
}

func (r *fixture) routeMQTT(m mqtt.Message) (queues []string) {
	v, c := r.state.View(), m.Encode("amq.topic")
	result, _, err := r.router.Route(v, v.Exchange("/", "amq.topic"), c, [][]byte{c.RoutingKey()})
	if err != nil {
		r.t.Fatal(err)
	}
	for _, id := range (&Parcel{Targets: result.Targets}).Queues() {
		queues = append(queues, v.QueueByID(id).Name)
	}
	slices.Sort(queues)
	return queues
}

func TestSubscriptionsMatchTheExactTopic(t *testing.T) {
	r := newFixture(t)
	all := r.subscribe("all", mqtt.Subscription{Filter: "#", NoLocal: true})
	r.subscribe("plus", mqtt.Subscription{Filter: "+/c"})
	r.subscribe("member", mqtt.Subscription{Filter: "$share/g/#"})
	r.bindQueue("imported", "a.*.c", nil)
	r.bindQueue("forged", "allowed", all.Args)
	check := func(m mqtt.Message, want ...string) {
		t.Helper()
		if got := r.routeMQTT(m); !slices.Equal(got, want) {
			t.Errorf("%q from %q reaches %q, want %q", m.Topic, m.Publisher, got, want)
		}
	}
	check(mqtt.Message{Topic: "a.b/c"}, "all", "imported", "plus")
	check(mqtt.Message{Topic: "a/b/c"}, "all", "imported")
	check(mqtt.Message{Topic: "$SYS/c"})
	check(mqtt.Message{Topic: "$share/g/c"})
	check(mqtt.Message{Topic: "x/c", Publisher: "all"}, "plus")
	check(mqtt.Message{Topic: "x/c", Publisher: "plus"}, "all", "plus")
	r.apply(meta.Unbind{Binding: all})
	check(mqtt.Message{Topic: "x/c"}, "plus")
}

func TestSubscribingAndRoutingCostIsIndependentOfSubscriptions(t *testing.T) {
	costtest.Linear(t, 4000, func(n int) func() {
		r := newFixture(t)
		return func() {
			for i := range n {
				client := fmt.Sprint(i)
				r.subscribe(client, mqtt.Subscription{Filter: "devices/" + client + "/+"})
				if got := r.routeMQTT(mqtt.Message{Topic: "devices/" + client + "/set"}); len(got) != 1 {
					t.Fatalf("the message reaches %q", got)
				}
			}
		}
	})
}
