package delivery

import (
	"errors"
	"slices"
	"testing"

	"warren/broker/brokertest"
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
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 500, 1)
		h.AppendMessages(500, 500, 1)
		calls := 0
		in := consumeGranted(t, h.Nodes[1].Connect(t), mq.ConsumeSpec{Queue: "s", Args: mq.Table{brokertest.OffsetFirst}, Selector: selectCalls(&calls, 3, 700, 701)}, 2)
		brokertest.WantDeliveredOffsets(t, in.Inbox, 3, 700)
		in.grant(mq.Grant{Limit: 10, Drain: true})
		in.expectDrained(t, 3, 0)
		if calls != 1000 {
			t.Errorf("the selector was called %d times for 1000 messages", calls)
		}
	})
}

// A selector that reads the clock can reject a message that it has selected before.
func TestSelectorRejectsReturnedMessage(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 3, 1)
		s, calls := h.Nodes[1].Connect(t), 0
		in := consumeGranted(t, s, mq.ConsumeSpec{Queue: "s", Args: mq.Table{brokertest.OffsetFirst}, Selector: selectCalls(&calls, 0, 1, 4)}, 10)
		got := brokertest.WantDeliveredOffsets(t, in.Inbox, 0, 1)
		s.MustSettle(t, mq.Unsent, got[0])
		brokertest.WantDeliveredOffsets(t, in.Inbox, 0, 1)
		h.AppendMessages(3, 1, 1)
		brokertest.WantDeliveredOffsets(t, in.Inbox, 0, 1, 3)
	})
}

func TestQueueRefusesFilteredConsumer(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		s := brokertest.NewCluster(t, 1, 1).Nodes[0].Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		_, err := s.Consume(t.Context(), mq.ConsumeSpec{Queue: "q", Filtered: true}, brokertest.NewInbox())
		if e, ok := errors.AsType[*mq.Error](err); !ok || e.Code != mq.NotImplemented {
			t.Errorf("got %v", err)
		}
	})
}
