// Package model checks the history of the job workload.
package model

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"warren/test/sim/job/ops"
	"warren/test/sim/timeline"
)

// Never is later than all events.
const Never = time.Duration(1 << 61)

// History is what the clients of one program have seen.
type History struct {
	ops.Program
	Messages   []*Message
	Deliveries []*Delivery // from the queue of jobs, in the order of their arrival
	Deaths     []Death
	Copies     []*Message      // from replays, of which the last follows all deliveries
	Idle       []timeline.Span // a worker has waited for a job
	Faults     []timeline.Span // and moves
}

// Message is a publish. Its Span ends with the confirm, or Never.
type Message struct {
	timeline.Span
	Number  int
	Op      ops.Op
	ID, Key string
	Due     time.Duration // 0 if it is not scheduled, or recurs
	TTL     time.Duration
}

func (m *Message) isConfirmed() bool { return m.To != Never }

// Job is a message, or one of its occurrences.
type Job struct {
	Message *Message      // nil for an occurrence, which has the body of any declaration
	Due     time.Duration // of an occurrence
}

// String names the job in a violation.
func (j Job) String() string {
	if j.Message == nil {
		return fmt.Sprint("the occurrence of ", j.Due)
	}
	return fmt.Sprint("m", j.Message.Number)
}

// Delivery is one attempt at a job.
type Delivery struct {
	Job
	Key         string
	Worker      int
	At          time.Duration
	Redelivered bool
	Failures    int // its x-delivery-count

	// Settled spans the commit of its settlement. Either end is Never if the worker has not got so far.
	Settled        timeline.Span
	Fails, Reports bool
}

func (d *Delivery) isCommitted() bool { return d.Settled.To != Never }

// Death is the expiry of a message. At is rounded down to a second.
type Death struct {
	Message *Message
	At      time.Duration
}

const (
	// latency bounds a step of a cluster without faults.
	latency = 300 * time.Millisecond
	// recovery is how long a fault may have effects after its end.
	recovery = 15 * time.Second
)

func (h *History) isUndisturbed(from, to time.Duration) bool {
	return !slices.ContainsFunc(h.Faults, func(f timeline.Span) bool { return f.From <= to && from-recovery <= f.To })
}

// String lists all messages and deliveries.
func (h *History) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%+v, with faults during %v\n", h.Program, h.Faults)
	for _, m := range h.Messages {
		fmt.Fprintf(&b, "m%d: %s from %v to %v, ID %q, key %q, due %v, TTL %v\n", m.Number, m.Op, m.From, m.To, m.ID, m.Key, m.Due, m.TTL)
	}
	for _, d := range h.Deliveries {
		fmt.Fprintf(&b, "%v: worker %d at %v, redelivered %t, settled %v, fails %t\n", d.Job, d.Worker, d.At, d.Redelivered, d.Settled, d.Fails)
	}
	return b.String()
}
