package history

import (
	"fmt"
	"slices"
	"strings"

	"warren/test/sim/queue/ops"
	"warren/test/sim/timeline"
)

// Timeline lists all events, one per line, for a failure report.
func (h *History) Timeline() string {
	var t timeline.Lines
	for _, r := range h.Requests {
		t.Add(r.From, "%v: %s %s: %v after %v %s", r.Channel, r.Op, describeTarget(r), r.Outcome, min(r.To, Never)-r.From, r.Error)
	}
	for _, m := range h.Messages {
		t.Add(m.From, "%v: publish %d to %q %q: %v after %v, returned=%v", m.Channel, m.ID, m.Exchange, m.Key, m.Outcome, m.To-m.From, m.Returned)
	}
	for _, d := range h.Deliveries {
		t.Add(d.At, "%v: receive %d from %s %v, redelivered=%v", d.Request.Channel, d.Message, d.Request.Queue, d.Deaths, d.Redelivered)
		if d.Settlement != ops.Hold && !d.Request.NoAck {
			t.Add(d.SettledAt, "%v: %s %d", d.Request.Channel, d.Settlement, d.Message)
		}
	}
	for _, c := range h.Consumers {
		if c.Ending == Cancelled || c.Ending == Revoked {
			t.Add(c.End.To, "%v: consumer of %s %v", c.Start.Channel, c.Start.Queue, c.Ending)
		}
	}
	for _, c := range h.Channels {
		if c.Ending != Open {
			t.Add(c.End.To, "%v: %v %s", c, c.Ending, c.Error)
		}
	}
	for _, b := range h.Blocks {
		t.Add(b.From, "a connection at node%d is blocked until %v: %s", b.Node, b.To, b.Reason)
	}
	for _, f := range slices.Concat(h.Faults, h.Shortages) {
		t.Add(f.From, "fault %v until %v", f.Fault, f.To)
	}
	for _, d := range h.Depths {
		t.Add(d.From, "%s has %d ready and %d unacknowledged messages, and the counters %v", d.Queue, d.Ready, d.Unacked, d.Removals)
	}
	return t.String()
}

func describeTarget(r *Request) string {
	s := strings.Join(strings.Fields(fmt.Sprintln(r.Name, r.Queue, r.Exchange, r.ToQueue, r.ToExchange, r.Password)), " ")
	switch {
	case r.Empty || r.UnusedCredit:
		return s + " (empty)"
	case r.Group:
		return fmt.Sprintf("%s, the group %s %s as counted at %v", s, r.RetriedGroup.Queue, r.RetriedGroup.Reason, r.CountedAt)
	case r.AsUser:
		return fmt.Sprintf("%s as the user, accepted at %v, steps in %v", s, r.AcceptedAt, r.Progress)
	case r.Op == ops.ChangeQueue:
		return fmt.Sprintf("%s, set %v, unset %v, durable=%v", s, r.Args, r.Unset, r.Durable)
	case r.Op == ops.DeclareQueue:
		return fmt.Sprintf("%s %v, transient=%v", s, r.Args, r.Transient)
	case r.Op == ops.Backup:
		return fmt.Sprint(r.SavedMessages)
	}
	return s
}

// String names the channel and its node; a nil Channel stands for an operator.
func (c *Channel) String() string {
	if c == nil {
		return "operator"
	}
	if c.AMQP10 != "" {
		return fmt.Sprintf("AMQP 1.0 channel %d at node%d", c.ID, c.Node)
	}
	if c.STOMP {
		return fmt.Sprintf("STOMP channel %d at node%d", c.ID, c.Node)
	}
	return fmt.Sprintf("channel %d at node%d", c.ID, c.Node)
}

func (o Outcome) String() string { return [...]string{"unknown", "done", "refused"}[o] }

// String returns the name of the ending.
func (e Ending) String() string {
	return [...]string{"open", "cancelled", "cancelled by the broker", "closed", "crashed", "lost"}[e]
}
