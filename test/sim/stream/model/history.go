// Package model checks the history of one stream, as its clients and operators observed it. It imports no
// engine code.
package model

import (
	"fmt"
	"time"

	"warren/test/sim/stream/ops"
	"warren/test/sim/timeline"
)

// Never is timeline.Never.
const Never = timeline.Never

// Span is timeline.Span.
type Span = timeline.Span

// History is the record of one program.
type History struct {
	Program  ops.Program
	Messages []*Message // by ID
	Readings []*Reading
	// Members are the subscriptions of single active consumers. Their active periods are in Readings.
	Members  []*Reading
	Numbers  []*Number
	Policies []*Policy
	Breaks   []*Break
	Failures []Failure
	// Absences are the periods in which the stream may have been in the trash.
	Absences []*Span
	// Faults last until the cluster is healthy again.
	Faults []Span
	Clocks timeline.Clocks
	// Complete is set if readers reached the end of the final stream, after all dead letters had time to
	// arrive.
	Complete bool
}

// Message is a published message. Its span ends with its first confirm.
type Message struct {
	Span
	ID, Bytes int
	Route     ops.Route
	Filter    string
	// Publisher is the ID of the first message of its step.
	Publisher int
	// Reference and Sequence are the name of its publisher, if there is one, and its publishing ID.
	Reference string
	Sequence  uint64
	// Resent is set if it was sent more than once.
	Resent bool
	// RolledBack is set if its transaction was rolled back, or its entry in the trash was erased.
	RolledBack bool
	// Queued is set if a message of the route Fanout was found in the queue.
	Queued bool
}

// storedBy returns a time at which the message was certainly in the stream.
func (m *Message) storedBy() time.Duration {
	if m.Route == ops.DeadLetter {
		return Never
	}
	return m.To
}

// Reading is one subscription, or one active period of a single active consumer. Its span covers only its
// start: the span ends when the broker accepts the subscription, or at the first delivery of the active
// period.
type Reading struct {
	Span
	Step ops.Step
	// StartTimestamp is the timestamp of a reader that starts at ops.Time.
	StartTimestamp time.Duration
	Deliveries     []Delivery
	// Redeliveries have the redelivered flag. They are not in Deliveries.
	Redeliveries []Redelivery
	// ActivatedAt is when a single active consumer became active.
	ActivatedAt time.Duration
	// Deactivated is set if the broker ended the active period.
	Deactivated bool
	// EndedAt is when the client closed or lost the subscription, or Never.
	EndedAt time.Duration
}

// Delivery is a message that a reader has received.
type Delivery struct {
	At     time.Duration
	Offset int
	// ID is the message's ID, or -1 if the content matches no published message.
	ID int
	// Requeued is set if the reader has requeued it. Finished is set if the reader has settled it, or its
	// redelivery, without the requeue flag.
	Requeued, Finished bool
}

// Redelivery is a message that a reader has received again.
type Redelivery struct {
	Delivery
	// After is the number of Reading.Deliveries that preceded it.
	After int
}

// NumberOp is an operation on a consumer's stored offset or a publisher's sequence number.
type NumberOp string

// The operations. Each Store writes a unique value, and counts as complete when a query has returned that
// value.
const (
	Store         NumberOp = "store"
	Reset         NumberOp = "reset"      // stores 0
	StoreMany     NumberOp = "store many" // under as many new names as its value says
	QueryOffset   NumberOp = "query offset"
	QuerySequence NumberOp = "query sequence"
)

// Number records one NumberOp and its value. The value is 0 if nothing is stored under Name.
type Number struct {
	Span
	Op    NumberOp
	Name  string
	Value uint64
}

// Policy is a request that sets the policy, or clears it with the zero Retention.
type Policy struct {
	Span
	ops.Retention
}

// Break is a period in which the stream was deleted and recreated, restored, or recovered. It separates two
// generations of the stream, each with its own offsets.
type Break struct {
	Span
	// Recovery is set if the cluster lost data. The next generation may continue any earlier one from any
	// point.
	Recovery bool
	// Backup is the span of the backup that the next generation is restored from.
	Backup *Span
	// Abandoned is set if a publisher ended the restore before its last piece.
	Abandoned bool
}

// Failure is an operation that was refused, was aborted or timed out.
type Failure struct {
	Span
	Text string
}

// Timeline lists the history in chronological order.
func (h *History) Timeline() string {
	var lines timeline.Lines
	for _, m := range h.Messages {
		lines.Add(m.From, "message %+v", *m)
	}
	for i, r := range h.Readings {
		lines.Add(r.From, "%s, accepted %v, ended %v, acknowledged below %d", r.describe(i), r.To, r.EndedAt, r.finishedBelow(nil))
		for _, d := range r.Deliveries {
			lines.Add(d.At, "reader %d gets message %d at offset %d, requeued %v", i, d.ID, d.Offset, d.Requeued)
		}
		for _, d := range r.Redeliveries {
			lines.Add(d.At, "reader %d gets message %d at offset %d again", i, d.ID, d.Offset)
		}
	}
	for _, m := range h.Members {
		lines.Add(m.From, "a consumer joins %q, accepted %v, ended %v", m.Step.Name, m.To, m.EndedAt)
	}
	for _, n := range h.Numbers {
		lines.Add(n.From, "%+v", *n)
	}
	for _, p := range h.Policies {
		lines.Add(p.From, "policy %+v", *p)
	}
	for _, b := range h.Breaks {
		lines.Add(b.From, "break %+v", *b)
	}
	for _, a := range h.Absences {
		lines.Add(a.From, "in the trash until %v", a.To)
	}
	for _, f := range h.Failures {
		lines.Add(f.To, "failure since %v: %s", f.From, f.Text)
	}
	return lines.String()
}

func (r *Reading) describe(index int) string {
	s := r.Step
	return fmt.Sprintf("reader %d (%s, member %d, start %s, offset %d, filter %q, name %q)", index, s.Route, s.Node, s.Start, s.Offset, s.Filter, s.Name)
}
