package broker

import (
	"context"
	"testing"
	"time"

	"warren/mq"
)

// Requests without ack whose time runs out, while no node and no link fails.

func briefly(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	t.Cleanup(cancel)
	return ctx
}

func TestAGetWithoutAckThatTimesOutLosesNothing(t *testing.T) {
	for name, stall := range map[string]func(t *testing.T, h *testCluster){
		"it waits for a commit": func(t *testing.T, h *testCluster) { time.AfterFunc(10*time.Second, h.delayCommit(t, 1)) },
		"the response is late":  func(_ *testing.T, h *testCluster) { time.AfterFunc(1100*time.Millisecond, h.nodes[1].pause()) },
	} {
		t.Run(name, func(t *testing.T) {
			atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				p := h.stock(t, mq.QueueDeclare{})
				h.lead(1, h.nodes[1])
				pass(time.Second)
				stall(t, h)
				want := uint32(stocked)
				if _, ok, _ := p.Get(briefly(t), "q", true); ok {
					want--
				}
				pass(time.Minute)
				p.wantReady(t, "q", want)
			})
		})
	}
}

func TestAConsumeWithoutAckThatTimesOutLosesNothing(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		p := h.stock(t, mq.QueueDeclare{})
		h.lead(1, h.nodes[1])
		p.settle(t, mq.Requeue, p.mustGet(t, "q")) // the delivered mark is committed
		pass(time.Second)
		time.AfterFunc(1100*time.Millisecond, h.nodes[1].pause())
		if _, err := p.Consume(briefly(t), mq.ConsumeSpec{Queue: "q", NoAck: true}, newInbox()); err == nil {
			t.Fatal("the leader has responded")
		}
		pass(time.Minute)
		p.wantReady(t, "q", stocked)
	})
}

func TestAGetWithoutAckFetchesItsBodyAfterItsTimeout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, lead, home := largePair(t, 2)
		lead.open(t).publishTo(t, "", "q", large("1"), -1)
		time.AfterFunc(1100*time.Millisecond, home.holdFetches(t, lead))
		if _, ok, err := home.open(t).Get(briefly(t), "q", true); !ok {
			t.Errorf("the message has left its queue, and did not arrive: %v", err)
		}
	})
}
