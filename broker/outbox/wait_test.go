package outbox

import (
	"context"
	"testing"

	"warren/fsm/queue"
	"warren/mq"
)

func TestAwaitPublishes(t *testing.T) {
	lane := &countingLane{}
	b := New(1, Origin{1, 1}, lane, noParts)
	b.Lead("node", 1)
	ended, cancel := context.WithCancel(t.Context())
	cancel() // so that who has to wait is told at once
	wantWait := func(what string, wait bool, sent int) {
		t.Helper()
		if err := b.Published(ended); (err != nil) != wait || lane.sent != sent {
			t.Fatalf("%s: %v, %d batches sent", what, err, lane.sent)
		}
	}
	to := Message{Queues: []mq.QueueID{1}, Content: mq.NewContent("", "q", nil, 0)}
	wantWait("nothing", false, 0)
	b.Settle(1, 1, 1, Waiter{})
	wantWait("a settlement", false, 1)
	if err := b.Enqueue(t.Context(), &to, Waiter{}); err != nil {
		t.Fatal(err)
	}
	wantWait("a message", true, 2)
	b.Result(1, queue.Applied, nil)
	wantWait("a message, and the settlement is answered", true, 2)
	b.Result(2, queue.Applied, nil)
	wantWait("all is answered", false, 2)
	for i := range maxBatchesInFlight {
		b.Settle(1, mq.Seq(i), mq.Seq(i), Waiter{})
		wantWait("settlements", false, 3+i)
	}
	b.Settle(1, 1, 1, Waiter{})
	wantWait("more than may be in flight", true, 2+maxBatchesInFlight)
	b.Result(3, queue.Applied, nil) // which sends it
	wantWait("room again", false, 3+maxBatchesInFlight)
}
