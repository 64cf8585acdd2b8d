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

func seconds(from, to time.Duration) timeline.Span {
	return timeline.Span{From: from * time.Second, To: to * time.Second}
}

// expect checks the property of a history's first violation.
func expect(t *testing.T, name string, h *History, want string) {
	t.Helper()
	violations := Check(h)
	if first := slices.Concat(violations, []Violation{{}})[0]; first.Property != want {
		t.Errorf("%s: got %v, want the property %q", name, violations, want)
	}
}

// onBranch puts the actions of side 1 on the last branch.
func (h *History) onBranch(a Action) Action {
	if a.Side == 1 {
		a.Branch = h.Last
	}
	return a
}

func (h *History) publish(queue string, a Action) *Message {
	m := &Message{Action: h.onBranch(a), ID: len(h.Messages), Queue: queue}
	h.Messages = append(h.Messages, m)
	return m
}

func (h *History) settle(m *Message, s ops.Settlement, a Action, outputs ...*Message) *Delivery {
	a = h.onBranch(a)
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
		{"retained message is outdated", "", Values, func(h *History) {
			h.Writes = []*Write{{at(0, 5), "topic", "old"}, {at(0, 15), "topic", "new"}}
			h.Values = map[string]string{"topic": "old"}
		}},
		{"reader skips a new message at a reused offset", Offsets, Conservation, func(h *History) {
			lost := h.settle(h.publish(ops.Stream, at(0, 15)), ops.Read, at(0, 16))
			h.Readings = []*Reading{{Action: h.remain(h.publish(ops.Stream, at(1, 30))).Action, After: lost, Complete: true}}
		}},
		{"retention removes the oldest message", "", "", func(h *History) {
			h.RetainedBytes = 1
			h.publish(ops.Stream, at(0, 1))
			h.remain(h.publish(ops.Stream, at(0, 2)))
		}},
		{"retention leaves a hole", Conservation, Conservation, func(h *History) {
			h.RetainedBytes = 1
			h.remain(h.publish(ops.Stream, at(0, 1)))
			h.publish(ops.Stream, at(0, 2))
		}},
		{"old primary's later message remains", Origin, Roles, func(h *History) { h.remain(h.publish(ops.Plain, at(0, 30))) }},
	} {
		for op, want := range map[ops.Op]string{ops.Promote: test.afterPromote, ops.Handover: test.afterHandover} {
			h := &History{Changes: []*Change{{Span: at(1, 20).Span, Op: op, Primary: 1}}}
			if op == ops.Promote {
				h.Last = &Branch{Side: 1, Instant: seconds(10, 20)}
			}
			test.build(h)
			expect(t, test.name+", with "+string(op), h, want)
		}
	}
}

// In each history, three disks are copied from second 10 to 14, and restored at second 20. Side 1 stands for the
// restored cluster.
func TestCheckRestore(t *testing.T) {
	repair := func(h *History) { h.Last.Repaired, h.Last.Restore.RepairedAt = true, 25*time.Second }
	for _, test := range []struct {
		name               string
		healthy, withFault string
		build              func(h *History)
	}{
		{"loss before the first snapshot", Conservation, Conservation, func(h *History) { h.publish(ops.Plain, at(0, 5)) }},
		{"loss before the last snapshot", LastCopy, "", func(h *History) { h.publish(ops.Plain, at(0, 12)) }},
		{"loss after the last snapshot", "", "", func(h *History) { h.publish(ops.Plain, at(0, 15)) }},
		{"loss of what the standby had", LastCopy, LastCopy, func(h *History) {
			h.Last.Restore.OnStandby = 19 * time.Second
			h.publish(ops.Plain, at(0, 15))
		}},
		{"repair loses a dead letter", Recovery, "", func(h *History) {
			repair(h)
			h.publish(ops.Expiring, at(0, 5))
		}},
		{"repair loses another message", Conservation, Conservation, func(h *History) {
			repair(h)
			h.publish(ops.Plain, at(0, 5))
		}},
		{"client is served before the repair", Recovery, Recovery, func(h *History) {
			repair(h)
			h.remain(h.publish(ops.Plain, at(1, 22)))
		}},
	} {
		r := &Restore{Span: seconds(10, 25), Disks: 3, OnNewestDisk: 13 * time.Second}
		h := &History{Last: &Branch{Instant: seconds(10, 14), Restore: r}, Restores: []*Restore{r}, Faults: []Fault{{Span: seconds(20, 25)}}}
		test.build(h)
		expect(t, test.name, h, test.healthy)
		h.Faults = append(h.Faults, Fault{Span: seconds(9, 11)})
		expect(t, test.name+", with a fault", h, test.withFault)
	}
}

func TestCheckRescue(t *testing.T) {
	for copies, want := range []string{Conservation, "", Uniqueness} {
		h := &History{Last: &Branch{Side: 1, Instant: seconds(10, 20)}, Rescue: &Rescue{}}
		stranded := h.publish(ops.Plain, at(0, 15))
		for range copies {
			h.remain(stranded)
		}
		expect(t, "stranded message", h, want)
	}
}
