package model

import (
	"slices"
	"testing"
	"time"

	"warren/test/sim/standby/ops"
	"warren/test/sim/timeline"
)

// at returns an action that begins at a second, and is confirmed soon afterwards.
func at(side int, second time.Duration) Action {
	return Action{Side: side, Span: timeline.Span{From: second * time.Second, To: second*time.Second + time.Millisecond}}
}

func (h *History) publish(queue string, a Action) *Message {
	m := &Message{Action: a, ID: len(h.Messages), Queue: queue}
	h.Messages = append(h.Messages, m)
	return m
}

func (h *History) settle(m *Message, s ops.Settlement, a Action, outputs ...*Message) *Delivery {
	d := &Delivery{Action: a, Message: m, Queue: m.Queue, Redelivered: true, Settlement: s, Settled: a, Outputs: outputs}
	h.Deliveries = append(h.Deliveries, d)
	return d
}

func (h *History) remain(m *Message) *Delivery {
	d := h.settle(m, ops.Read, at(1, 100))
	d.Final = true
	return d
}

// In each history, side 1 becomes the primary at second 20. A promotion reports second 10 as its point.
func TestCheck(t *testing.T) {
	for _, test := range []struct {
		name                        string
		afterPromote, afterHandover string
		build                       func(h *History)
	}{
		{"loss before the point", Conservation, Conservation, func(h *History) { h.publish(ops.Plain, at(0, 5)) }},
		{"loss after the point", "", Conservation, func(h *History) { h.publish(ops.Plain, at(0, 15)) }},
		{"loss before a message that remains", Conservation, Conservation, func(h *History) {
			h.publish(ops.Plain, at(0, 15))
			h.remain(h.publish(ops.Stream, at(0, 16)))
		}},
		{"ack before the point is undone", Uniqueness, Uniqueness, func(h *History) {
			h.remain(h.settle(h.publish(ops.Plain, at(0, 1)), ops.Ack, at(0, 5)).Message)
		}},
		{"ack after the point is undone", "", Uniqueness, func(h *History) {
			h.remain(h.settle(h.publish(ops.Plain, at(0, 1)), ops.Ack, at(0, 15)).Message)
		}},
		{"redelivery is not marked", Uniqueness, Uniqueness, func(h *History) {
			h.remain(h.settle(h.publish(ops.Plain, at(0, 1)), ops.Requeue, at(0, 15)).Message).Redelivered = false
		}},
		{"dead letter is in both queues", Uniqueness, Uniqueness, func(h *History) {
			h.remain(h.remain(h.publish(ops.Limited, at(0, 1))).Message).Queue = ops.Dead
		}},
		{"worker's input and output are gone", Conservation, Conservation, func(h *History) {
			h.settle(h.publish(ops.Plain, at(0, 1)), ops.Work, at(0, 16), h.publish(ops.Output, at(0, 15)))
		}},
		{"transaction's input and output remain", Atomicity, Atomicity, func(h *History) {
			d := h.settle(h.publish(ops.Atomic, at(0, 1)), ops.Transact, at(0, 15), h.publish(ops.Output, at(0, 15)))
			h.remain(d.Message)
			h.remain(d.Outputs[0])
		}},
		{"key is out of order", Order, Order, func(h *History) {
			first := h.publish(ops.Keyed, at(0, 1))
			h.settle(h.publish(ops.Keyed, at(0, 2)), ops.Ack, at(1, 30))
			h.remain(first)
		}},
		{"old primary's later message remains", Origin, Roles, func(h *History) { h.remain(h.publish(ops.Plain, at(0, 30))) }},
	} {
		for op, want := range map[ops.Op]string{ops.Promote: test.afterPromote, ops.Handover: test.afterHandover} {
			h := &History{Changes: []*Change{{Span: at(1, 20).Span, Op: op, Primary: 1, Point: 10 * time.Second}}}
			test.build(h)
			violations := Check(h)
			if first := slices.Concat(violations, []Violation{{}})[0]; first.Property != want {
				t.Errorf("%s, with %s: got %v, want the property %q", test.name, op, violations, want)
			}
		}
	}
}
