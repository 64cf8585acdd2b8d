package broker

import (
	"fmt"
	"testing"

	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

// consumeTraces binds a queue to the trace exchange of "/" and consumes from it.
func (h *testCluster) consumeTraces(t *testing.T, n *testNode) *inbox {
	t.Helper()
	s := n.open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "traces", Durable: true})
	s.mustDo(t, mq.QueueBind{Queue: "traces", Exchange: "amq.rabbitmq.trace", RoutingKey: "#"})
	in := newInbox()
	s.mustConsume(t, mq.ConsumeSpec{Queue: "traces", NoAck: true}, in)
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
	h := newCluster(t, 3, 2)
	in := h.consumeTraces(t, h.nodes[2])
	earlyClient := h.nodes[1].open(t) // before tracing is on
	earlyClient.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	earlyClient.publishTo(t, "", "q", "before", -1)
	earlyClient.mustGet(t, "q")
	h.administer(meta.TracingSet{VHost: "/", On: true})
	properties := format.AppendProperties(nil, format.Properties{Present: format.HasDeliveryMode | format.HasCorrelationID, DeliveryMode: 2, CorrelationID: "c"})
	message := &mq.Publish{Content: append(mq.NewContent("", "q", properties, 3), "one"...), ExpirationMs: -1}
	if _, err := earlyClient.Publish(t.Context(), message); err != nil {
		t.Fatal(err)
	}
	earlyClient.Flush()
	testwait.For(t, "the publish trace", func() bool { return len(in.all()) == 1 })
	lateClient := h.nodes[0].open(t)
	testwait.For(t, "the published message", func() bool { return lateClient.readyCount(t, "q") == 1 })
	d := lateClient.mustGet(t, "q")
	lateClient.settle(t, mq.Requeue, d)
	got := newInbox()
	lateClient.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, got)
	testwait.For(t, "all traces", func() bool { return len(in.all()) == 3 })
	for i, want := range []struct{ key, headers string }{
		{"publish.", "[{exchange_name } {routing_keys [q]} {properties [{delivery_mode 2} {correlation_id c}]} {node node2} {vhost /} {user guest} {routed_queues [q]}]"},
		{"deliver.q", "[{exchange_name } {routing_keys [q]} {properties [{delivery_mode 2} {correlation_id c}]} {node node1} {vhost /} {user guest} {redelivered 0}]"},
		{"deliver.q", "[{exchange_name } {routing_keys [q]} {properties [{delivery_mode 2} {correlation_id c}]} {node node1} {vhost /} {user guest} {redelivered 1}]"},
	} {
		key, headers, body := traceOf(t, in.all()[i])
		if key != want.key || fmt.Sprint(headers) != want.headers || body != "one" {
			t.Errorf("%d: got  %s %v %s\nwant %s %s", i, key, headers, body, want.key, want.headers)
		}
	}
	h.administer(meta.TracingSet{VHost: "/"})
	earlyClient.publishTo(t, "", "q", "after", -1)
	lateClient.mustGet(t, "q")
	h.nodes[1].drainInbox()
	if n := len(in.all()); n != 3 {
		t.Errorf("%d traces after tracing was disabled, want 3", n)
	}
}
