package model

import (
	"fmt"
	"time"

	"warren/test/sim/timeline"
	"warren/test/sim/undo/ops"
)

// Never is the end of an action with an unknown outcome.
const Never = timeline.Never

// History is what the clients and operators of one program have seen.
type History struct {
	Program    ops.Program
	Messages   []*Message // by ID
	Consumers  []*Consumer
	Deliveries []*Delivery // in the order of their arrival
	Commands   []*Command
	Entries    []*Entry // all that a listing has shown
	Faults     []timeline.Span
	Clocks     timeline.Clocks
	// IsComplete is set once everything has been undone and consumed.
	IsComplete bool
}

// Message is a published message. Its span ends with its confirm.
type Message struct {
	timeline.Span
	ID, Priority, Bytes int
	Queue               string
	Delay               time.Duration
	First               *Message // of its connection
	IsReturned          bool
}

// Consumer is a subscription, from before its start until after its connection has ended.
type Consumer struct {
	timeline.Span
	Queue string
}

// Delivery is the arrival of a message, or of a copy that a replay has marked.
type Delivery struct {
	Message     *Message
	Consumer    *Consumer
	At          time.Duration
	IsCopy      bool
	Redelivered bool
	Settlement  ops.Settlement
	Settled     timeline.Span // ends with the commit of the settlement
}

// Outcome is what is known about the effect of a command.
type Outcome string

// The values of Outcome.
const (
	Done    Outcome = "done"
	Failed  Outcome = "failed"  // it may have had an effect until its end
	Unknown Outcome = "unknown" // it may have one at any later time
)

// Command is a step other than a publish or a subscription.
type Command struct {
	timeline.Span
	Step    ops.Step
	Outcome Outcome
	Error   string

	Entry     *Entry        // of an undo or an erasure
	Period    timeline.Span // of a replay
	Continues bool          // an undo or a replay had messages left at its response
	// Effective is when a limit or a retention was certainly in force. The command's span includes its reversal.
	Effective timeline.Span
}

// Entry is an entry of the trash.
type Entry struct {
	ID, Kind, Name string
	At             time.Duration
	Messages       int // the most that a listing has shown
	// The last listings that showed it with messages, and with an undo in progress.
	LastKept, LastUndoing time.Duration
}

// The kinds of entry that no command causes.
const (
	expiredQueue     = "expired_queue"
	autoDeletedQueue = "auto_deleted_queue"
	deliveryLimit    = "delivery_limit"
	noDestination    = "no_destination"
	noRoom           = "no_room"
)

// DeletedVHost is the kind of entry that DeleteVHost causes.
const DeletedVHost = "deleted_vhost"

// String describes the entry for a report.
func (e *Entry) String() string {
	return fmt.Sprintf("%s (%s of %s at %v, %d messages)", e.ID, e.Kind, e.Name, e.At, e.Messages)
}

// String describes the delivery for a report.
func (d *Delivery) String() string {
	return fmt.Sprintf("%s from %s at %v", nameOf(d.Message, d.IsCopy), d.Consumer.Queue, d.At)
}

func nameOf(m *Message, isCopy bool) string {
	if isCopy {
		return fmt.Sprint("a copy of m", m.ID)
	}
	return fmt.Sprint("m", m.ID)
}

// String lists the events in chronological order.
func (h *History) String() string {
	var lines timeline.Lines
	for _, m := range h.Messages {
		lines.Add(m.From, "publish m%d to %s, priority %d, confirmed %v, returned %v", m.ID, m.Queue, m.Priority, m.To, m.IsReturned)
	}
	for _, c := range h.Consumers {
		lines.Add(c.From, "consume %s until %v", c.Queue, c.To)
	}
	for _, d := range h.Deliveries {
		lines.Add(d.At, "%v, redelivered %v, %s %v", d, d.Redelivered, d.Settlement, d.Settled)
	}
	for _, c := range h.Commands {
		lines.Add(c.From, "%s: %s at %v %s", describe(c), c.Outcome, c.To, c.Error)
	}
	for _, e := range h.Entries {
		lines.Add(e.At, "entry %v", e)
	}
	for _, f := range h.Faults {
		lines.Add(f.From, "a fault until %v", f.To)
	}
	return lines.String()
}

func describe(c *Command) string {
	text := fmt.Sprintf("%s %s", c.Step.Op, c.Step.Queue)
	if c.Entry != nil {
		text += c.Entry.String()
	}
	if c.Step.Op == ops.Replay {
		text += fmt.Sprint(" ", c.Period)
	}
	if c.Step.ToQueue != "" {
		text += " to " + c.Step.ToQueue
	}
	if c.Step.Permanent {
		text += ", permanent"
	}
	if c.Continues {
		text += ", continues"
	}
	return text
}
