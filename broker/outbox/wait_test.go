package outbox

import (
	"context"
	"testing"

	"warren/broker/peer/peertest"
	"warren/fsm/queue"
	"warren/mq"
)

func TestAwaitPublishesAndRejects(t *testing.T) {
	b := New(1, Origin{1, 1}, &peertest.Counting{})
	b.Lead("node", 1)
	canceledCtx, cancel := context.WithCancel(t.Context())
	cancel() // a call that would block fails immediately
	for i, rejected := range []bool{false, true, false} {
		b.Add(1, Settled{First: mq.Seq(i + 1), Last: mq.Seq(i + 1), Rejected: rejected})
		blocks := b.AwaitPublishesAndRejects(canceledCtx) != nil
		if blocks != rejected {
			t.Errorf("settlement %d: blocks = %v, want %v", i, blocks, rejected)
		}
		b.Result(uint64(i+1), queue.Applied, nil)
	}
}

func TestAwaitPublishes(t *testing.T) {
	lane := &peertest.Counting{}
	b := New(1, Origin{1, 1}, lane)
	b.Lead("node", 1)
	canceledCtx, cancel := context.WithCancel(t.Context())
	cancel() // a call that would block fails immediately
	check := func(what string, wantBlock bool, wantSent int) {
		t.Helper()
		if err := b.AwaitPublishes(canceledCtx); (err != nil) != wantBlock || lane.Sent != wantSent {
			t.Fatalf("%s: AwaitPublishes = %v with %d batches sent", what, err, lane.Sent)
		}
	}
	msg := Message{Queues: []mq.QueueID{1}, Content: mq.NewContent("", "q", nil, 0)}
	check("empty outbox", false, 0)
	b.Settle(1, 1, 1, Waiter{})
	check("only a settlement is pending", false, 1)
	if err := b.Enqueue(t.Context(), &msg, Waiter{}); err != nil {
		t.Fatal(err)
	}
	check("a message is pending", true, 2)
	b.Result(1, queue.Applied, nil)
	check("the settlement is committed but the message is pending", true, 2)
	b.Result(2, queue.Applied, nil)
	check("all batches are committed", false, 2)
	const window = windowFactor * maxBatchesInFlight
	for i := range window {
		b.Settle(1, mq.Seq(i), mq.Seq(i), Waiter{})
		check("settlements within the in-flight limit", false, 3+i)
	}
	b.Settle(1, 1, 1, Waiter{})
	check("a settlement exceeds the in-flight limit", true, 2+window)
	b.Result(3, queue.Applied, nil) // sends the last settlement
	check("below the limit again", false, 3+window)
}
