package broker

import (
	"context"
	"testing"
	"time"

	"warren/mq"
)

// These tests cover no-ack requests that time out although no node or connection has failed.

func shortContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	t.Cleanup(cancel)
	return ctx
}

func TestNoAckGetTimeoutLosesNothing(t *testing.T) {
	for name, stall := range map[string]func(t *testing.T, h *testCluster){
		"slow commit":   func(t *testing.T, h *testCluster) { time.AfterFunc(10*time.Second, h.delayCommit(t, 1)) },
		"late response": func(_ *testing.T, h *testCluster) { time.AfterFunc(1100*time.Millisecond, h.nodes[1].pause()) },
	} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				p := h.declareWithMessages(t, mq.QueueDeclare{})
				h.setLeader(1, h.nodes[1])
				advanceTime(time.Second)
				stall(t, h)
				want := uint32(initialMessageCount)
				if _, ok, _ := p.Get(shortContext(t), "q", true); ok {
					want--
				}
				advanceTime(time.Minute)
				p.wantReady(t, "q", want)
			})
		})
	}
}

func TestNoAckConsumeTimeoutLosesNothing(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		p := h.declareWithMessages(t, mq.QueueDeclare{})
		h.setLeader(1, h.nodes[1])
		p.settle(t, mq.Requeue, p.mustGet(t, "q")) // commits the delivered high-water mark
		advanceTime(time.Second)
		time.AfterFunc(1100*time.Millisecond, h.nodes[1].pause())
		if _, err := p.Consume(shortContext(t), mq.ConsumeSpec{Queue: "q", NoAck: true}, newInbox()); err == nil {
			t.Fatal("Consume succeeded, want a timeout")
		}
		advanceTime(time.Minute)
		p.wantReady(t, "q", initialMessageCount)
	})
}

func TestNoAckGetFetchesBodyAfterTimeout(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		_, lead, home := newLendingPair(t, 2)
		lead.open(t).publishTo(t, "", "q", lentBody("1"), -1)
		time.AfterFunc(1100*time.Millisecond, home.holdFetches(t, lead))
		if _, ok, err := home.open(t).Get(shortContext(t), "q", true); !ok {
			t.Errorf("the message was removed from its queue but not received: %v", err)
		}
	})
}
