package model

import (
	"slices"
	"testing"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/link/ops"
)

// validHistory returns the history of a shovel that has moved two messages of one connection.
func validHistory() *History {
	h := &History{Program: ops.Program{Kind: ops.Shovel, To: 1, AckMode: ops.OnConfirm}, HealedAt: time.Minute}
	for id := range 2 {
		h.Messages = append(h.Messages, &Message{Span: Span{From: time.Second, To: 2 * time.Second}, ID: id, Key: ops.FirstKey})
		deliver(h, id, h.Program.Destination())
	}
	return h
}

// deliver adds a delivery to the first consumer of a queue, which commits its acknowledgement.
func deliver(h *History, id int, q ops.Place) *Delivery {
	at := time.Duration(3+len(h.Deliveries)) * time.Second
	d := &Delivery{Place: q, ID: id, At: at, Acked: true, CommittedAt: at + time.Millisecond}
	h.Deliveries = append(h.Deliveries, d)
	return d
}

func loseLast(h *History) { h.Deliveries = h.Deliveries[:1] }

func swapDeliveries(h *History) { h.Deliveries[0].ID, h.Deliveries[1].ID = 1, 0 }

func duplicateFirst(h *History) { deliver(h, 0, h.Program.Destination()) }

func redeliverFirst(h *History) { deliver(h, 0, h.Program.Destination()).Redelivered = true }

func startConsumerLater(h *History) {
	h.Deliveries[len(h.Deliveries)-1].ConsumerStart = 4500 * time.Millisecond
}

func leaveInSource(h *History) {
	loseLast(h)
	deliver(h, 1, h.Program.Origin()).Leftover = true
}

func withNoAck(h *History) { h.Program.AckMode = ops.NoAck }

func withDeleteAfter(count int) func(*History) {
	return func(h *History) {
		h.Program.DeleteAfter, h.Requests = count, []*Request{{Step: ops.Step{Op: ops.SetLink}}}
	}
}

func withFault(kind fault.Kind) func(*History) {
	return func(h *History) {
		h.Faults = []Fault{{Span: Span{From: 0, To: 20 * time.Second}, Fault: fault.Fault{Kind: kind}, LosesData: kind == fault.Recover}}
	}
}

func withRequest(op ops.Op, at time.Duration) func(*History) {
	return func(h *History) {
		h.Requests = append(h.Requests, &Request{Span: Span{From: at, To: at}, Step: ops.Step{Op: op, Side: 1, Key: ops.FirstKey}, Scheduled: true})
	}
}

func deleteIfEmpty(h *History) {
	withRequest(ops.DeleteQueue, 3*time.Second)(h)
	h.Requests[0].IfEmpty, h.Requests[0].Side = true, 0
}

// federate makes the link a two-way federation of an exchange.
func federate(h *History) {
	h.Program.Kind, h.Program.TwoWay = ops.ExchangeFederation, true
	for _, d := range h.Deliveries {
		d.Hops = 1
	}
	deliver(h, 0, h.Program.Origin())
	deliver(h, 1, h.Program.Origin())
}

// withStreamSource makes the shovel's source a stream, and creates the shovel at the given time.
func withStreamSource(createdAt time.Duration) func(*History) {
	return func(h *History) {
		h.Program.FromStream, h.Program.Late = true, createdAt > 0
		withRequest(ops.SetLink, createdAt)(h)
	}
}

func loseFirst(h *History) { h.Deliveries = h.Deliveries[1:] }

func withLateSource(at time.Duration) func(*History) {
	return func(h *History) {
		h.Program.LateSource = true
		h.Requests = append(h.Requests, &Request{Span: Span{From: at, To: at}, Step: ops.Step{Op: ops.DeclareQueue, Queue: ops.In}})
	}
}

func withTwoHosts(h *History) {
	h.Connections = []*Connection{{Span: Span{From: 0, To: 15 * time.Second}, Node: "node1"}, {Span: Span{From: time.Second, To: Never}, Node: "node2"}}
}

func TestCheck(t *testing.T) {
	type changes = []func(*History)
	for name, c := range map[string]struct {
		changes changes
		want    string
	}{
		"a correct shovel":                                {},
		"a correct federation":                            {changes{federate}, ""},
		"a loss in a fault":                               {changes{loseLast, withFault(fault.Kill)}, Conservation},
		"a loss in a recovery":                            {changes{loseLast, withFault(fault.Recover)}, ""},
		"a loss with no-ack":                              {changes{loseLast, withNoAck}, Conservation},
		"a loss with no-ack in a fault":                   {changes{loseLast, withNoAck, withFault(fault.Kill)}, ""},
		"a loss after the queue's deletion":               {changes{loseLast, withRequest(ops.DeleteQueue, 0)}, Conservation},
		"a loss before the queue's deletion":              {changes{loseLast, withRequest(ops.DeleteQueue, 3*time.Second)}, ""},
		"a loss before a conditional deletion":            {changes{loseLast, deleteIfEmpty}, Conservation},
		"a loss before a conditional deletion in a fault": {changes{loseLast, deleteIfEmpty, withFault(fault.Kill)}, ""},
		"a loss in a federation that restarts":            {changes{loseLast, federate, withRequest(ops.RestartLink, 0)}, Conservation},
		"a loss in a federation after an unbind":          {changes{loseLast, federate, withRequest(ops.Unbind, 0)}, ""},
		"a message that stays in the source":              {changes{leaveInSource}, Progress},
		"a duplicate in a fault":                          {changes{duplicateFirst, withFault(fault.Kill)}, Uniqueness},
		"a redelivery":                                    {changes{redeliverFirst}, ""},
		"a redelivery after the commit":                   {changes{redeliverFirst, startConsumerLater}, Uniqueness},
		"reordered messages":                              {changes{swapDeliveries}, Order},
		"reordered messages in a fault":                   {changes{swapDeliveries, withFault(fault.Kill)}, ""},
		"a message that loops back to its cluster":        {changes{federate, func(h *History) { h.Deliveries[2].Hops = 2 }}, Loop},
		"a corrupt message":                               {changes{func(h *History) { deliver(h, -1, h.Program.Destination()) }}, Origin},
		"delete-after that is met":                        {changes{leaveInSource, withDeleteAfter(1)}, ""},
		"delete-after that is exceeded":                   {changes{withDeleteAfter(1)}, Count},
		"a stream's first message is skipped":             {changes{withStreamSource(0), loseFirst}, Conservation},
		"a late shovel omits an older message":            {changes{withStreamSource(time.Second), loseFirst}, ""},
		"a late shovel skips a message":                   {changes{withStreamSource(time.Second), loseLast}, Conservation},
		"a late shovel forwards older messages":           {changes{withStreamSource(3 * time.Second)}, Origin},
		"a loss from a late source":                       {changes{withStreamSource(0), withLateSource(time.Second), loseFirst}, Conservation},
		"a loss before the source is declared":            {changes{withStreamSource(0), withLateSource(2 * time.Second), loseFirst}, ""},
		"reordered stream messages in a fault":            {changes{withStreamSource(0), swapDeliveries, withFault(fault.Kill)}, Order},
		"two hosts in a partition":                        {changes{withTwoHosts, withFault(fault.Isolate)}, Hosts},
		"two hosts with lagging metadata":                 {changes{withTwoHosts, withFault(fault.LagMetadata)}, ""},
	} {
		h := validHistory()
		for _, change := range c.changes {
			change(h)
		}
		violations := Check(h)
		if (len(violations) == 0) != (c.want == "") || slices.ContainsFunc(violations, func(v Violation) bool { return v.Property != c.want }) {
			t.Errorf("%s: violations = %v, want property %q", name, violations, c.want)
		}
	}
}
