// Package model checks the history of one link, as its clients and operators observed it. It imports no
// engine code.
package model

import (
	"fmt"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/link/ops"
	"warren/test/sim/timeline"
)

// Never is timeline.Never.
const Never = timeline.Never

// Span is timeline.Span.
type Span = timeline.Span

// History is the record of one program.
type History struct {
	Program     ops.Program
	Messages    []*Message // by ID
	Deliveries  []*Delivery
	Requests    []*Request
	Connections []*Connection
	Faults      []Fault
	// HealedAt is the time by which all faults had ended and the operator had retried every request whose
	// outcome was unknown.
	HealedAt time.Duration
}

// Message is a published message. Its span lasts from the publish to the confirm.
type Message struct {
	Span
	ID, Side, Priority, Bytes int
	Key                       string
	// ConnectionID identifies the publishing connection, by the ID of the first message published on it.
	ConnectionID int
}

func (m *Message) isConfirmed() bool { return m.To != Never }

// Delivery is a message that a client has received. A queue has at most one consuming client at a time.
type Delivery struct {
	ops.Place
	At time.Duration
	// ID is the message's ID, or -1 if the content matches no published message.
	ID          int
	Redelivered bool
	// Hops is the length of the header x-received-from.
	Hops int
	// ConsumerStart is when the consumer that received the delivery started.
	ConsumerStart time.Duration
	// Acked is set if an acknowledgement was sent. CommittedAt is when tx.commit-ok confirmed it, or Never.
	Acked       bool
	CommittedAt time.Duration
	// Leftover is set if the message was still in the source after the final removal of the link.
	Leftover bool
}

// Request is a step that changes the link, a binding or a queue. Its span ends when it succeeds. The span of
// a failed request never ends, because the request may still take effect.
type Request struct {
	Span
	ops.Step
	Error string
	// Scheduled is set for steps of the schedule, and false for requests made during set-up and verification.
	Scheduled bool
}

// Connection is a connection that a node has opened for the link.
type Connection struct {
	Span
	Side int
	Node string
}

// Fault is a fault in a cluster, or between the clusters.
type Fault struct {
	Span
	Fault     fault.Fault
	Side      int
	Between   bool
	LosesData bool
}

// Timeline lists the events in chronological order.
func (h *History) Timeline() string {
	var lines timeline.Lines
	add := func(s Span, format string, args ...any) {
		lines.Add(s.From, "%s, until %v", fmt.Sprintf(format, args...), s.To)
	}
	for _, m := range h.Messages {
		add(m.Span, "publish m%d side=%d key=%s priority=%d stream=%d", m.ID, m.Side, m.Key, m.Priority, m.ConnectionID)
	}
	for _, d := range h.Deliveries {
		add(Span{From: d.At, To: d.CommittedAt}, "deliver m%d %v redelivered=%t hops=%d acked=%t leftover=%t", d.ID, d.Place, d.Redelivered, d.Hops, d.Acked, d.Leftover)
	}
	for _, r := range h.Requests {
		add(r.Span, "%s side=%d queue=%s key=%s prefetch=%d %s", r.Op, r.Side, r.Queue, r.Key, r.Prefetch, r.Error)
	}
	for _, c := range h.Connections {
		add(c.Span, "the link connects from %s of side %d", c.Node, c.Side)
	}
	for _, f := range h.Faults {
		add(f.Span, "fault %v side=%d between=%t", f.Fault, f.Side, f.Between)
	}
	add(Span{From: h.HealedAt, To: h.HealedAt}, "healed")
	return lines.String()
}
