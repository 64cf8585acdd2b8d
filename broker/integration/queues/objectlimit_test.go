package queues

import (
	"errors"
	"testing"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/internal/budget"
	"warren/mq"
)

func TestNodeWithoutMemoryRefusesOnlyNewQueues(t *testing.T) {
	for code, restrict := range map[mq.Code]func(*budget.Backstop){
		mq.PreconditionFailed: func(b *budget.Backstop) { b.SetTotal(1) },
		mq.ResourceError:      func(b *budget.Backstop) { b.SetExhausted(true) },
	} {
		brokertest.RunSimulated(t, func(t *testing.T) {
			memory := budget.New(1 << 30)
			h := brokertest.BuildCluster(t, 1, 1, 0, func(_ int, o *broker.Options) { o.Budget = memory })
			h.AwaitLeaders(t)
			s := h.Nodes[0].Connect(t)
			s.MustDeclare(t, brokertest.DurableQueue)
			restrict(memory.Backstop())

			_, err := s.Change(t.Context(), mq.QueueDeclare{Name: "new", Durable: true})
			refusal, isRefusal := errors.AsType[*mq.Error](err)
			if !isRefusal || refusal.Code != code {
				t.Errorf("a new queue: got %v, want %v", err, code)
			}
			s.MustDeclare(t, brokertest.DurableQueue)
			if _, err := s.Change(t.Context(), mq.QueueDelete{Name: brokertest.DurableQueue.Name}); err != nil {
				t.Errorf("a deletion: %v", err)
			}
		})
	}
}
