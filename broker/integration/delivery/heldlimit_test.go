package delivery

import (
	"strings"
	"testing"
	"time"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/internal/budget"
	"warren/mq"
)

// withUnlimitedConsumer runs a test on a consumer without a prefetch, whose queue has heldBacklog messages. prepare
// runs before the consumer starts.
func withUnlimitedConsumer(t *testing.T, prepare func(*budget.Budget), test func(q *keyedQueue, memory *budget.Budget)) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		memory := budget.New(1 << 30)
		h := brokertest.BuildCluster(t, 1, 1, 0, func(_ int, o *broker.Options) { o.Budget = memory })
		h.AwaitLeaders(t)
		q := newKeyedQueue(t, h)
		q.send(strings.Repeat("- ", heldBacklog)) // without keys
		prepare(memory)
		q.consume()
		test(q, memory)
	})
}

const heldBacklog = 2100

func (q *keyedQueue) wantCount(deliveries int) {
	q.t.Helper()
	brokertest.AdvanceTime(2 * time.Second)
	q.Drained(q.in.All()[0].Consumer, heldBacklog, 0) // so that link credit is no limit
	brokertest.AdvanceTime(time.Second)
	if got := len(q.in.All()); got != deliveries {
		q.t.Errorf("%d deliveries, want %d", got, deliveries)
	}
}

func TestPrefetchIsLoweredWhileRecordsFillTheirAccount(t *testing.T) {
	const ofOtherQueues = 1 << 30
	fill := func(memory *budget.Budget) { memory.Account(budget.Unacknowledged).Add(ofOtherQueues) }
	withUnlimitedConsumer(t, fill, func(q *keyedQueue, memory *budget.Budget) {
		q.wantCount(100)
		q.answer(mq.Ack, "-")
		q.wantCount(101)
		memory.Account(budget.Unacknowledged).Release(ofOtherQueues)
		q.wantCount(heldBacklog)
	})
}

func TestPressureLimitsConsumerOnlyOnceItsRecordsDoNotFit(t *testing.T) {
	for percent, deliveries := range map[int64]int{76: heldBacklog, 90: 2000} {
		fill := func(memory *budget.Budget) {
			account := memory.Account(budget.Unacknowledged)
			account.Add(account.Limit() / 100 * percent)
		}
		withUnlimitedConsumer(t, fill, func(q *keyedQueue, _ *budget.Budget) { q.wantCount(deliveries) })
	}
}

func TestBackstopLowersPrefetch(t *testing.T) {
	engage := func(memory *budget.Budget) { memory.Backstop().Engage() }
	withUnlimitedConsumer(t, engage, func(q *keyedQueue, memory *budget.Budget) {
		q.wantCount(2000)
		memory.Backstop().Release()
		q.wantCount(heldBacklog)
	})
}

func TestHeldMessagesAreChargedUntilTheyAreGone(t *testing.T) {
	for name, remove := range map[string]func(q *keyedQueue){
		"acknowledged": func(q *keyedQueue) { q.MustSettle(q.t, mq.Ack, q.in.All()...) },
		"deleted":      func(q *keyedQueue) { q.MustChange(q.t, mq.QueueDelete{Name: "q"}) },
		"requeued":     func(q *keyedQueue) { q.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			withUnlimitedConsumer(t, func(*budget.Budget) {}, func(q *keyedQueue, memory *budget.Budget) {
				q.wantCount(heldBacklog)
				account := memory.Account(budget.Unacknowledged)
				held := account.Used()
				remove(q)
				brokertest.AdvanceTime(time.Second)
				if held == 0 || account.Used() != 0 {
					q.t.Errorf("%d bytes were charged, and %d still are", held, account.Used())
				}
			})
		})
	}
}

func TestWaitingDeadLettersAreNotChargedAsHeld(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		memory := budget.New(1 << 30)
		h := brokertest.BuildCluster(t, 1, 1, 0, func(_ int, o *broker.Options) { o.Budget = memory })
		h.AwaitLeaders(t)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "source", Durable: true, Args: brokertest.DeadLetterArgs()})
		s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.RejectPublishArgs(1)})
		for range s.PublishNumbers(t, "source", 200) {
			s.MustSettle(t, mq.Discard, s.MustGet(t, "source"))
		}
		brokertest.AdvanceTime(time.Second)
		used := memory.Account(budget.Unacknowledged).Used()
		if used != 0 {
			t.Errorf("%d bytes are charged, although no client holds a message", used)
		}
	})
}
