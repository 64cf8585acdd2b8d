package broker

import (
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

// publishInOneBatch publishes a message of each priority to "q". Its body is the priority.
func (s *client) publishInOneBatch(t *testing.T, priorities ...uint8) {
	t.Helper()
	for _, p := range priorities {
		content := format.Encode("", "q", format.Properties{Present: format.HasPriority, Priority: p}, []byte(strconv.Itoa(int(p))))
		if _, err := s.Publish(t.Context(), &mq.Publish{Content: content, Priority: p, ExpirationMs: -1}); err != nil {
			t.Fatal(err)
		}
	}
	s.Flush()
	time.Sleep(5 * slowCommit)
	synctest.Wait()
}

func (in *inbox) wantInOrder(t *testing.T, want ...string) {
	t.Helper()
	testwait.For(t, "the deliveries", func() bool { return len(in.all()) >= len(want) })
	var got []string
	for _, d := range in.all() {
		got = append(got, string(d.Content.Body()))
	}
	if !slices.Equal(got, want) {
		t.Errorf("delivered %q, want %q", got, want)
	}
}

func TestWaitingConsumerGetsBatchInPublishOrder(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		_, s := newSlowQueue(t, "x-max-priority", int32(9))
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		s.publishInOneBatch(t, 1, 2, 3, 4)
		s.settle(t, mq.Ack, in.all()...)
		in.wantInOrder(t, "1", "2", "4", "3")
	})
}

func TestLengthLimitAppliesAfterEachMessageOfBatch(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		_, s := newSlowQueue(t, "x-max-priority", int32(9), "x-max-length", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")
		s.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		s.publishInOneBatch(t, 1, 2, 3)
		time.Sleep(10 * slowCommit)
		synctest.Wait()
		if got, want := s.getAll(t, "dead"), []string{"2", "3"}; !slices.Equal(got, want) {
			t.Errorf("the dead letters are %q, want %q", got, want)
		}
	})
}

func TestRequeueOfSeveralHoldersKeepsPriorities(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		_, s := newSlowQueue(t, "x-max-priority", int32(9))
		s.publishInOneBatch(t, 1, 5)
		first := newInbox()
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, first)
		first.wantInOrder(t, "5")
		if err := s.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		held := append(first.all(), s.mustGet(t, "q"))
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		s.settle(t, mq.Requeue, held...)
		in.wantInOrder(t, "5", "1")
	})
}

func TestGetDoesNotOvertakeWaitingConsumer(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		_, s := newSlowQueue(t)
		s.publishAll(t, "", "q", "first", "second")
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.mustGet(t, "q")
		in.wantInOrder(t, "first")
	})
}
