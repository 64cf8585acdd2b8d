package broker

import (
	"errors"
	"testing"

	"warren/internal/budget"
	"warren/mq"
)

func TestNodeWithoutMemoryRefusesOnlyNewQueues(t *testing.T) {
	for code, restrict := range map[mq.Code]func(*budget.Backstop){
		mq.PreconditionFailed: func(b *budget.Backstop) { b.SetTotal(1) },
		mq.ResourceError:      func(b *budget.Backstop) { b.SetExhausted(true) },
	} {
		runSimulated(t, func(t *testing.T) {
			memory := budget.New(1 << 30)
			h := buildCluster(t, 1, 1, 0, func(_ int, o *Options) { o.Budget = memory }).withNewestLevel(t)
			h.awaitLeaders(t)
			s := h.nodes[0].open(t)
			s.mustDeclare(t, durableQueue)
			restrict(memory.Backstop())

			_, err := s.Change(t.Context(), mq.QueueDeclare{Name: "new", Durable: true})
			refusal, isRefusal := errors.AsType[*mq.Error](err)
			if !isRefusal || refusal.Code != code {
				t.Errorf("a new queue: got %v, want %v", err, code)
			}
			s.mustDeclare(t, durableQueue)
			if _, err := s.Change(t.Context(), mq.QueueDelete{Name: durableQueue.Name}); err != nil {
				t.Errorf("a deletion: %v", err)
			}
		})
	}
}
