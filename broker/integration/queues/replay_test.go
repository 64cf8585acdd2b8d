package queues

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/route"
	"warren/broker/topology/arguments"
	"warren/fsm/queue"
	"warren/mq"
)

func TestNewBindingGetsHistory(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 2)
	h.AwaitLeaders(t)
	s := h.Nodes[2].Connect(t)
	s.MustChange(t,
		mq.ExchangeDeclare{Name: "news", Type: arguments.HistoryExchange, Durable: true, Args: brokertest.Args(arguments.HistoryLength, int32(3))},
		mq.QueueDeclare{Name: "old", Durable: true},
		mq.QueueBind{Queue: "old", Exchange: "news"})
	for i := range 5 {
		s.PublishWithHeaders(t, "news", "k", strconv.Itoa(i), nil)
	}
	s.PublishWithHeaders(t, "news", "k", "not for later", brokertest.Args(route.HistoryNoStore, true))
	for i, n := range h.Nodes {
		queue := "new" + strconv.Itoa(i)
		lateClient := n.Connect(t)
		lateClient.MustChange(t, mq.QueueDeclare{Name: queue, Durable: true}, mq.QueueBind{Queue: queue, Exchange: "news"}, mq.QueueBind{Queue: queue, Exchange: "news"})
		if got := lateClient.GetAll(t, queue); !slices.Equal(got, []string{"2", "3", "4"}) {
			t.Errorf("a queue bound later has %q, want [2 3 4]", got)
		}
	}
	if got := s.GetAll(t, "old"); !slices.Equal(got, []string{"0", "1", "2", "3", "4", "not for later"}) {
		t.Errorf("the queue that was bound before has %q, want all messages", got)
	}
}

func TestHistoryDefaultLength(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustChange(t, mq.ExchangeDeclare{Name: "news", Type: arguments.HistoryExchange})
	for i := range 25 {
		s.PublishWithHeaders(t, "news", "k", strconv.Itoa(i), nil)
	}
	s.MustChange(t, mq.QueueDeclare{Name: "q"}, mq.QueueBind{Queue: "q", Exchange: "news"})
	if got := s.GetAll(t, "q"); len(got) != 20 || got[0] != "5" {
		t.Errorf("history = %q, want 20 messages starting at 5", got)
	}
}

func TestHistoryThroughExchangeBinding(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 2)
	s := h.Nodes[1].Connect(t)
	s.MustChange(t,
		mq.ExchangeDeclare{Name: "news", Type: arguments.HistoryExchange},
		mq.ExchangeDeclare{Name: "x", Type: "direct"},
		mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueBind{Queue: "q", Exchange: "x", RoutingKey: "k"})
	s.PublishWithHeaders(t, "news", "k", "yes", nil)
	s.PublishWithHeaders(t, "news", "other", "no", nil)
	s.MustChange(t, mq.ExchangeBind{Source: "news", Destination: "x"})
	if got := s.GetAll(t, "q"); !slices.Equal(got, []string{"yes"}) {
		t.Errorf("history = %q, want [yes]", got)
	}
}

func TestHistoryOnlyMessageIsUnroutable(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustChange(t, mq.ExchangeDeclare{Name: "news", Type: arguments.HistoryExchange})
	content := mq.NewContent("news", "k", []byte{0, 0}, 0)
	if o, err := s.Publish(t.Context(), &mq.Publish{Content: content, Mandatory: true, ExpirationMs: -1, Confirm: brokertest.NewConfirms()}); err != nil || o != mq.Unroutable {
		t.Errorf("Publish = %v, %v, want Unroutable", o, err)
	}
}

func TestHistorySurvivesLeaderChange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		s.MustChange(t, mq.ExchangeDeclare{Name: "news", Type: arguments.HistoryExchange, Args: brokertest.Args(arguments.HistoryLength, int32(2))})
		for i := range 5 {
			s.PublishWithHeaders(t, "news", "k", strconv.Itoa(i), nil)
		}
		h.SetLeader(1, h.Nodes[2])
		s.PublishWithHeaders(t, "news", "k", "5", nil)
		s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueBind{Queue: "q", Exchange: "news"})
		if got := s.GetAll(t, "q"); !slices.Equal(got, []string{"4", "5"}) {
			t.Errorf("history = %q, want [4 5]", got)
		}
	})
}

func TestHistoryArgumentValidation(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	for _, v := range []any{int32(0), int32(-1), "20"} {
		_, err := s.Change(t.Context(), mq.ExchangeDeclare{Name: "news", Type: arguments.HistoryExchange, Args: brokertest.Args(arguments.HistoryLength, v)})
		if e, ok := err.(*mq.Error); !ok || e.Code != mq.PreconditionFailed {
			t.Errorf("argument %v: err = %v, want PRECONDITION_FAILED", v, err)
		}
	}
}

func TestBindAwaitsHistoryDuringRelocation(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[0].Connect(t)
		s.MustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.ExchangeDeclare{Name: "news", Type: arguments.HistoryExchange, Durable: true})
		s.PublishWithHeaders(t, "news", "k", "old", nil)
		delayedStep := h.DelayStep(queue.StepActivate)
		relocationDone := h.StartRelocation(t, h.Nodes[0], 3-h.GroupOf("q"))
		time.AfterFunc(100*time.Millisecond, <-delayedStep)
		s.MustChange(t, mq.QueueBind{Queue: "q", Exchange: "news"})
		if err := <-relocationDone; err != nil {
			t.Fatal(err)
		}
		if got := h.Nodes[2].Connect(t).GetAll(t, "q"); !slices.Equal(got, []string{"old"}) {
			t.Errorf("a client of another node got %q, want [old]", got)
		}
	})
}
