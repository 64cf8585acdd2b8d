package outbox

import (
	"testing"

	"warren/broker/peer/peertest"
	"warren/fsm/queue"
	"warren/mq"
)

func TestOutcomeOfRefusals(t *testing.T) {
	for result, want := range map[queue.EnqueueResult]mq.Outcome{
		queue.Closed: mq.Confirmed, queue.Unspecified: mq.Refused, queue.Full: mq.Refused, queue.Buried: mq.Refused,
		queue.Fenced: mq.Refused, queue.Moved: mq.Rejected, queue.Incomplete: mq.Rejected,
	} {
		acks := newConfirmRecorder()
		Waiter{Confirm: acks}.Refuse([]queue.Span{{Queue: 1, Result: queue.Closed}, {Queue: 2, Result: result}}, nil)
		if got := acks.outcome(0); got != want {
			t.Errorf("result %v: outcome = %v, want %v", result, got, want)
		}
	}
}

// A node that a move has omitted may still have messages for the queue when the old group ends.
func TestMessageForQueueThatLeftIsRejectedWhenGroupEnds(t *testing.T) {
	for name, c := range map[string]struct {
		left, drained bool
		want          mq.Outcome
	}{
		"no queue has left":             {false, false, mq.Gone},
		"the queue has left":            {true, false, mq.Rejected},
		"sent after a queue's messages": {true, true, mq.Gone},
	} {
		b, acks := New(1, Origin{1, 1}, &peertest.Counting{}), newConfirmRecorder()
		send := func(q mq.QueueID, w Waiter) {
			if err := b.Forward(&Message{Queues: []mq.QueueID{q}, Content: mq.NewContent("", "q", nil, 0)}, w); err != nil {
				t.Fatal(err)
			}
			b.Flush()
		}
		send(1, Waiter{Confirm: acks, Tag: 0})
		if c.left {
			b.QueueLeft(1)
		}
		tag := uint64(0)
		if c.drained {
			b.Result(1, queue.Applied, nil)
			tag++
			send(2, Waiter{Confirm: acks, Tag: tag})
		}
		b.End(mq.Gone)
		if got := acks.outcome(tag); got != c.want {
			t.Errorf("%s: outcome = %v, want %v", name, got, c.want)
		}
	}
}
