package broker

import (
	"errors"
	"slices"
	"testing"

	"warren/mq"
)

// selectCalls returns a selector that accepts its calls with the given numbers, counted from 0.
func selectCalls(calls *int, accepted ...int) func(mq.Content) bool {
	return func(mq.Content) bool {
		*calls++
		return slices.Contains(accepted, *calls-1)
	}
}

func TestSkippedMessagesUseNoCredit(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 500, 1)
		h.appendMessages(500, 500, 1)
		calls := 0
		in := h.nodes[1].open(t).consumeGranted(t, mq.ConsumeSpec{Queue: "s", Args: mq.Table{offsetFirst}, Selector: selectCalls(&calls, 3, 700, 701)}, 2)
		wantDeliveredOffsets(t, in.inbox, 3, 700)
		in.grant(mq.Grant{Limit: 10, Drain: true})
		in.expectDrained(t, 3, 0)
		if calls != 1000 {
			t.Errorf("the selector was called %d times for 1000 messages", calls)
		}
	})
}

// A selector that reads the clock can reject a message that it has selected before.
func TestSelectorRejectsReturnedMessage(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 3, 1)
		s, calls := h.nodes[1].open(t), 0
		in := s.consumeGranted(t, mq.ConsumeSpec{Queue: "s", Args: mq.Table{offsetFirst}, Selector: selectCalls(&calls, 0, 1, 4)}, 10)
		got := wantDeliveredOffsets(t, in.inbox, 0, 1)
		s.settle(t, mq.Unsent, got[0])
		wantDeliveredOffsets(t, in.inbox, 0, 1)
		h.appendMessages(3, 1, 1)
		wantDeliveredOffsets(t, in.inbox, 0, 1, 3)
	})
}

func TestQueueRefusesFilteredConsumer(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		s := newCluster(t, 1, 1).nodes[0].open(t)
		s.mustDeclare(t, durableQueue)
		_, err := s.Consume(t.Context(), mq.ConsumeSpec{Queue: "q", Filtered: true}, newInbox())
		if e, ok := errors.AsType[*mq.Error](err); !ok || e.Code != mq.NotImplemented {
			t.Errorf("got %v", err)
		}
	})
}
