package delivery

import (
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// publishInOneBatch publishes a message of each priority to "q". Its body is the priority.
func publishInOneBatch(t *testing.T, s *brokertest.Client, priorities ...uint8) {
	t.Helper()
	for _, p := range priorities {
		content := format.Encode("", "q", basic.Properties{Present: basic.HasPriority, Priority: p}, []byte(strconv.Itoa(int(p))))
		if _, err := s.Publish(t.Context(), &mq.Publish{Content: content, Priority: p, ExpirationMs: -1}); err != nil {
			t.Fatal(err)
		}
	}
	s.Flush()
	time.Sleep(5 * brokertest.SlowCommit)
	synctest.Wait()
}

func TestWaitingConsumerGetsBatchInPublishOrder(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		_, s := brokertest.NewSlowQueue(t, "x-max-priority", int32(9))
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		publishInOneBatch(t, s, 1, 2, 3, 4)
		s.MustSettle(t, mq.Ack, in.All()...)
		in.WantInOrder(t, "1", "2", "4", "3")
	})
}

func TestLengthLimitAppliesAfterEachMessageOfBatch(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		_, s := brokertest.NewSlowQueue(t, "x-max-priority", int32(9), "x-max-length", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")
		s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		publishInOneBatch(t, s, 1, 2, 3)
		time.Sleep(10 * brokertest.SlowCommit)
		synctest.Wait()
		if got, want := s.GetAll(t, "dead"), []string{"2", "3"}; !slices.Equal(got, want) {
			t.Errorf("the dead letters are %q, want %q", got, want)
		}
	})
}

func TestRequeueOfSeveralHoldersKeepsPriorities(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		_, s := brokertest.NewSlowQueue(t, "x-max-priority", int32(9))
		publishInOneBatch(t, s, 1, 5)
		first := brokertest.NewInbox()
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, first)
		first.WantInOrder(t, "5")
		if err := s.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		held := append(first.All(), s.MustGet(t, "q"))
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		s.MustSettle(t, mq.Requeue, held...)
		in.WantInOrder(t, "5", "1")
	})
}

func TestGetDoesNotOvertakeWaitingConsumer(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		_, s := brokertest.NewSlowQueue(t)
		s.PublishAll(t, "", "q", "first", "second")
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.MustGet(t, "q")
		in.WantInOrder(t, "first")
	})
}
