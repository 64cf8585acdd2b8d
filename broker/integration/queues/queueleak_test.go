package queues

import (
	"fmt"
	"runtime"
	"testing"
	"time"
	"weak"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

// Most of these queues wait without a timer of their own.
func TestManyQueuesExpireOnTimeUnlessTheyAreUsed(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		var declarations []meta.Op
		for i := range 1500 {
			declarations = append(declarations, meta.QueueDeclare{VHost: "/", Name: fmt.Sprintf("q%04d", i), Durable: true, Group: 1})
		}
		h.MustPropose(t, declarations...)
		wantQueuesAfter := func(d time.Duration, want int) {
			t.Helper()
			brokertest.AdvanceTime(d)
			got := 0
			for range h.Nodes[0].View().EachQueue("/") {
				got++
			}
			if got != want {
				t.Fatalf("%d queues exist, want %d", got, want)
			}
		}
		policy := brokertest.PolicyOf("^q", "expires", int64(10_000))
		h.Administer(policy)
		wantQueuesAfter(5*time.Second, len(declarations))
		h.Administer(meta.PolicyClear{VHost: "/", Name: "p"})
		wantQueuesAfter(time.Second, len(declarations))
		h.Administer(policy) // a full period begins
		wantQueuesAfter(9*time.Second, len(declarations))

		s := h.Nodes[0].Connect(t)
		s.PublishTo(t, "", "q1497", "no use", -1)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q1498", Durable: true})
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q1499"}, brokertest.NewInbox())
		wantQueuesAfter(4*time.Second, 2)
		wantQueuesAfter(10*time.Second, 1)
	})
}

// A memory alarm makes the groups idle, and must end when the queues that caused it are deleted.
func TestIdleGroupDoesNotKeepOldMetadata(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 2)
		h.MustPropose(t, meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1}, meta.QueueDeclare{VHost: "/", Name: "leaked", Durable: true, Group: 2})
		h.Nodes[0].Connect(t).PublishTo(t, "", "q", "last", -1)
		brokertest.AdvanceTime(time.Minute)
		old := weak.Make(h.Nodes[0].View())
		h.MustPropose(t, meta.QueueDelete{VHost: "/", Name: "leaked"})
		brokertest.AdvanceTime(time.Minute)
		runtime.GC()
		if old.Value() != nil {
			t.Error("the View with the deleted queue is still in memory")
		}
	})
}
