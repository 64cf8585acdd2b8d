package delivery

import (
	"fmt"
	"testing"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// consumeTraces binds a queue to the trace exchange of "/" and consumes from it.
func consumeTraces(t *testing.T, h *brokertest.Cluster, n *brokertest.Node) *brokertest.Inbox {
	t.Helper()
	s := n.Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "traces", Durable: true})
	s.MustChange(t, mq.QueueBind{Queue: "traces", Exchange: "amq.rabbitmq.trace", RoutingKey: "#"})
	in := brokertest.NewInbox()
	s.MustConsume(t, mq.ConsumeSpec{Queue: "traces", NoAck: true}, in)
	return in
}

func traceOf(t *testing.T, d mq.Delivery) (key string, headers mq.Table, body string) {
	t.Helper()
	p, err := format.Decode(d.Content)
	if err != nil {
		t.Fatal(err)
	}
	return string(d.Content.RoutingKey()), p.Headers, string(d.Content.Body())
}

func TestFirehoseTracesPublishAndDeliver(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 2)
	in := consumeTraces(t, h, h.Nodes[2])
	earlyClient := h.Nodes[1].Connect(t) // before tracing is on
	earlyClient.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	earlyClient.PublishTo(t, "", "q", "before", -1)
	earlyClient.MustGet(t, "q")
	h.Administer(meta.TracingSet{VHost: "/", On: true})
	properties := basic.Append(nil, basic.Properties{Present: basic.HasDeliveryMode | basic.HasCorrelationID, DeliveryMode: 2, CorrelationID: "c"})
	message := &mq.Publish{Content: append(mq.NewContent("", "q", properties, 3), "one"...), ExpirationMs: -1}
	if _, err := earlyClient.Publish(t.Context(), message); err != nil {
		t.Fatal(err)
	}
	earlyClient.Flush()
	testwait.For(t, "the publish trace", func() bool { return len(in.All()) == 1 })
	lateClient := h.Nodes[0].Connect(t)
	testwait.For(t, "the published message", func() bool { return lateClient.ReadyCount(t, "q") == 1 })
	d := lateClient.MustGet(t, "q")
	lateClient.MustSettle(t, mq.Requeue, d)
	got := brokertest.NewInbox()
	lateClient.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, got)
	testwait.For(t, "all traces", func() bool { return len(in.All()) == 3 })
	for i, want := range []struct{ key, headers string }{
		{"publish.", "[{exchange_name } {routing_keys [q]} {properties [{delivery_mode 2} {correlation_id c}]} {node node2} {vhost /} {user guest} {routed_queues [q]}]"},
		{"deliver.q", "[{exchange_name } {routing_keys [q]} {properties [{delivery_mode 2} {correlation_id c}]} {node node1} {vhost /} {user guest} {redelivered 0}]"},
		{"deliver.q", "[{exchange_name } {routing_keys [q]} {properties [{delivery_mode 2} {correlation_id c}]} {node node1} {vhost /} {user guest} {redelivered 1}]"},
	} {
		key, headers, body := traceOf(t, in.All()[i])
		if key != want.key || fmt.Sprint(headers) != want.headers || body != "one" {
			t.Errorf("%d: got  %s %v %s\nwant %s %s", i, key, headers, body, want.key, want.headers)
		}
	}
	h.Administer(meta.TracingSet{VHost: "/"})
	earlyClient.PublishTo(t, "", "q", "after", -1)
	lateClient.MustGet(t, "q")
	h.Nodes[1].DrainInbox()
	if n := len(in.All()); n != 3 {
		t.Errorf("%d traces after tracing was disabled, want 3", n)
	}
}
