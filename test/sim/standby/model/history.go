package model

import (
	"fmt"
	"time"

	"warren/test/sim/standby/ops"
	"warren/test/sim/timeline"
)

// History is what the clients and the operator observed. Each list is in the order in which its items began.
type History struct {
	Messages    []*Message // indexed by ID
	Deliveries  []*Delivery
	Recreations []*Action
	Changes     []*Change
	Faults      []Fault
}

// Action is a request to one cluster. To is the time of its confirmation, or timeline.Never.
type Action struct {
	timeline.Span
	Side int
}

// Message is a publish.
type Message struct {
	Action
	ID         int
	Connection int
	Queue      string
	Key        string
	Priority   int
	Bytes      int
	Due        time.Duration // the delay or the TTL
}

func (m *Message) String() string { return fmt.Sprintf("message %d for %s", m.ID, m.Queue) }

// Delivery is a message that a consumer received. Its Action lasts from the consumer's start to the receipt.
type Delivery struct {
	Action
	Message     *Message
	Queue       string
	Redelivered bool
	Offset      int64 // in a stream
	// Final is set for the consumers that empty the last primary.
	Final bool
	// Settlement is empty if the consumer sent none.
	Settlement ops.Settlement
	Settled    Action
	Outputs    []*Message
}

// Change is a Follow, Promote or Handover, from its first attempt until it is known to have succeeded.
type Change struct {
	timeline.Span
	Op ops.Op
	// Primary is the side that is the primary afterwards.
	Primary int
	// Point is the replication point that a promoted standby reported.
	Point time.Duration
	// Unforced is set if a promotion succeeded without force.
	Unforced bool
}

// Fault is a fault in a cluster, or between the clusters.
type Fault struct {
	Action
	Name       string
	ClockShift time.Duration
}

// Timeline lists the events in chronological order.
func (h *History) Timeline() string {
	var lines timeline.Lines
	for _, m := range h.Messages {
		lines.Add(m.From, "side %d: publish %v, key %q, priority %d, %d bytes, due in %v, confirmed %v", m.Side, m, m.Key, m.Priority, m.Bytes, m.Due, m.To)
	}
	for _, d := range h.Deliveries {
		lines.Add(d.To, "side %d: %s delivers %v, redelivered=%t, final=%t", d.Side, d.Queue, d.Message, d.Redelivered, d.Final)
		if d.Settlement != "" && !d.Final {
			lines.Add(d.Settled.From, "side %d: %s %v, outputs %v, confirmed %v", d.Side, d.Settlement, d.Message, d.Outputs, d.Settled.To)
		}
	}
	for _, r := range h.Recreations {
		lines.Add(r.From, "side %d: recreate the queue, confirmed %v", r.Side, r.To)
	}
	for _, c := range h.Changes {
		lines.Add(c.From, "operator: %s until %v, primary %d, point %v", c.Op, c.To, c.Primary, c.Point)
	}
	for _, f := range h.Faults {
		lines.Add(f.From, "side %d: fault %s until %v", f.Side, f.Name, f.To)
	}
	return lines.String()
}
