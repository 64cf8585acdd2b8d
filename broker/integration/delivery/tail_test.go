package delivery

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/broker/route/tail"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// openTail starts to tail a queue or exchange on every node. The returned function lists the messages seen
// since its last call, sorted.
func openTail(t *testing.T, h *brokertest.Cluster, s tail.Subject) func() []string {
	tokens := make([]uint64, len(h.Nodes))
	read := func() (all []string) {
		synctest.Wait()
		for i, n := range h.Nodes {
			b, err := n.Tails.Read(tail.Request{Owner: tail.Owner{User: fmt.Sprint(s)}, Subject: s, Token: tokens[i]})
			if err != nil {
				t.Fatal(err)
			}
			tokens[i] = b.Token
			for _, m := range b.Messages {
				all = append(all, fmt.Sprintf("%s %s", m.Content.Body(), m.State))
			}
		}
		slices.Sort(all)
		return all
	}
	read()
	return read
}

func wantTail(t *testing.T, read func() []string, want ...string) {
	t.Helper()
	if got := read(); !slices.Equal(got, want) {
		t.Errorf("the tail has %q, want %q", got, want)
	}
}

func TestQueueTailAcrossLeaderChange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s, in := h.Nodes[2].Connect(t), brokertest.NewInbox()
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		read := openTail(t, h, tail.Subject{Queue: h.Nodes[0].View().Queue("/", "q").ID})
		for i, n := range h.Nodes {
			h.SetLeader(h.GroupOf("q"), n)
			s.MustPublish(t, "q", fmt.Sprint(i), nil, 0)
			testwait.For(t, "the delivery", func() bool { return len(in.All()) > i })
		}
		wantTail(t, read, "0 enqueued", "1 enqueued", "2 enqueued")
	})
}

func TestExchangeTailShowsRoutingOutcome(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s := h.Nodes[1].Connect(t)
		for _, op := range []mq.Op{
			mq.QueueDeclare{Name: "q", Durable: true},
			mq.QueueDeclare{Name: "dying", Durable: true, Args: mq.Table{{Key: "x-message-ttl", Value: int32(1)}, {Key: "x-dead-letter-exchange", Value: "inner"}}},
			mq.ExchangeDeclare{Name: "inner", Type: "direct"},
			mq.ExchangeDeclare{Name: "outer", Type: "topic", Args: mq.Table{{Key: "alternate-exchange", Value: "inner"}}},
			mq.ExchangeDeclare{Name: "later", Type: "x-delayed-message", Args: mq.Table{{Key: "x-delayed-type", Value: "fanout"}}},
			mq.ExchangeBind{Source: "outer", Destination: "inner", RoutingKey: "bound"},
			mq.QueueBind{Queue: "q", Exchange: "inner", RoutingKey: "bound"},
			mq.QueueBind{Queue: "q", Exchange: "inner", RoutingKey: "other"},
			mq.QueueBind{Queue: "q", Exchange: "later"},
		} {
			s.MustChange(t, op)
		}
		exchangeTail := func(name string) func() []string { return openTail(t, h, tail.Subject{VHost: "/", Exchange: name}) }
		outer, inner, later := exchangeTail("outer"), exchangeTail("inner"), exchangeTail("later")
		otherVHost := openTail(t, h, tail.Subject{VHost: "other", Exchange: "outer"})
		queue := openTail(t, h, tail.Subject{Queue: h.Nodes[1].View().Queue("/", "q").ID})
		delay := basic.Properties{Present: basic.HasHeaders, Headers: mq.Table{{Key: "x-delay", Value: int32(10)}}}
		for i, to := range [][2]string{{"outer", "bound"}, {"outer", "bound"}, {"outer", "other"}, {"outer", "none"}, {"", "dying"}, {"later", ""}} {
			p := &mq.Publish{Content: format.Encode(to[0], to[1], delay, fmt.Append(nil, i)), ExpirationMs: -1}
			if _, err := s.Publish(t.Context(), p); err != nil {
				t.Fatal(err)
			}
			s.Flush()
		}
		time.Sleep(2 * time.Second)
		wantTail(t, outer, "0 routed", "1 routed", "2 alternate", "3 unroutable") // the second message uses a cached route
		wantTail(t, inner, "0 routed", "1 routed", "2 routed", "3 unroutable", "4 unroutable")
		wantTail(t, later, "5 delayed", "5 routed")
		wantTail(t, queue, "0 enqueued", "1 enqueued", "2 enqueued", "5 enqueued")
		wantTail(t, otherVHost)
	})
}
