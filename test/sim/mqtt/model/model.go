// Package model checks the history of an MQTT program against the specification and the broker's guarantees.
//
// A request without a response has an unknown outcome. It may take effect until the cluster has been calm, that
// is, without a fault, for the grace period. That includes a CONNECT, which can then replace a later connection.
package model

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"warren/test/sim/timeline"
)

// Grace is how long a healthy cluster may take for anything that is due. It exceeds the stalls of devices, and the
// delay with which the broker answers a client that reconnects too often.
const Grace = 2500 * time.Millisecond

// Violation is an observation that the model does not allow.
type Violation struct{ Property, Text string }

type checker struct {
	*History
	sessions   []*session
	sessionOf  map[*Connection]*session // for accepted connections
	violations []Violation
}

// Check returns the violations in a history.
func Check(h *History) []Violation {
	c := &checker{History: h, sessionOf: map[*Connection]*session{}}
	c.findSessions()
	c.checkConnections()
	c.checkStored()
	for _, s := range c.sessions {
		c.checkOrigins(s)
		c.checkDuplicates(s)
		c.checkDeliveryOrder(s)
		c.checkArrivals(s)
	}
	c.checkRetained()
	if h.Audit != nil {
		c.checkAudit()
		c.checkWills()
	}
	return c.violations
}

func (c *checker) report(property, format string, args ...any) {
	c.violations = append(c.violations, Violation{property, fmt.Sprintf(format, args...)})
}

// isCalm reports whether no fault has affected the given period. A fault has effects for the grace period.
func (c *checker) isCalm(from, to time.Duration) bool {
	return !slices.ContainsFunc(c.Faults, timeline.Span{From: from - Grace, To: to}.Overlaps)
}

// settled returns the time by which the cluster has finished what was due at t.
func (c *checker) settled(t time.Duration) time.Duration {
	for {
		i := slices.IndexFunc(c.Faults, func(f timeline.Span) bool { return f.From <= t+Grace && f.To > t })
		if i < 0 {
			return min(t+Grace, Never)
		}
		t = c.Faults[i].To
	}
}

// matches reports whether a filter matches a topic.
func matches(filter, topic string) bool {
	levels, names := strings.Split(filter, "/"), strings.Split(topic, "/")
	if isShared(filter) {
		levels = levels[2:]
	}
	for i, level := range levels {
		switch {
		case level == "#":
			return true
		case i == len(names), level != "+" && level != names[i]:
			return false
		}
	}
	return len(levels) == len(names)
}

func isShared(filter string) bool { return strings.HasPrefix(filter, "$share/") }

// selects reports whether a subscription asks for a message.
func (s *Subscription) selects(m *Message) bool {
	return !s.Remove && m.matches(s.Filter) && !(s.NoLocal && m.Device == s.Connection.Device)
}

// isOrderedBefore reports whether a's first copy must precede b's. That holds for the messages of one publisher,
// topic and QoS, unless a was given up before b was sent.
func isOrderedBefore(a, b *Message) bool {
	switch {
	case a.ID >= b.ID || a.Device != b.Device || a.Topic != b.Topic || a.QoS != b.QoS || a.Refused || a.IsWill || b.IsWill:
		return false
	case a.Device == NoDevice:
		return a.Acked <= b.Sent
	}
	return a.Acked != Never || a.Connections[0] == b.Connections[0]
}

// checkOrder checks the order of the first arrivals in a list. It ignores a late message that exempt selects.
func (c *checker) checkOrder(where any, arrivals []*Message, exempt func(*Message) bool) {
	for i, late := range arrivals {
		if slices.Contains(arrivals[:i], late) || exempt(late) {
			continue
		}
		if k := slices.IndexFunc(arrivals[:i], func(m *Message) bool { return isOrderedBefore(late, m) }); k >= 0 {
			c.report("order", "%v has overtaken %v at %v", arrivals[k], late, where)
			return
		}
	}
}

// checkAudit checks the publishes by what an AMQP consumer has received.
func (c *checker) checkAudit() {
	copies := map[*Message]int{}
	for _, m := range c.Audit {
		copies[m]++
	}
	for _, m := range c.Messages {
		if copies[m] == 0 && !m.Empty && c.acceptedAt(m) != Never {
			c.report("conservation", "%v was accepted, and has not reached the AMQP queue", m)
		}
		if copies[m] > c.copiesMax(m) {
			c.report("uniqueness", "%v has QoS %d, and has reached the AMQP queue %d times", m, m.QoS, copies[m])
		}
		if len(m.Connections) == 0 || m.IsWill || m.QoS == 0 || m.Acked != Never {
			continue
		}
		last := m.Connections[len(m.Connections)-1]
		if from := max(m.Sent, last.Accepted); m.Refused && c.isCalm(m.Sent, last.Ended) || !m.Refused && c.idleAt(last, from) != Never {
			c.report("progress", "%v has got no positive response on %v", m, last)
		}
	}
	c.checkOrder("the AMQP queue", c.Audit, func(*Message) bool { return false })
}

// copiesMax returns how often the broker may route a message.
func (c *checker) copiesMax(m *Message) int {
	if m.QoS == 2 && !c.sessionMayBeLost(m) {
		return 1
	}
	return max(1, len(m.Connections))
}

// acceptedAt returns the time from which the broker is responsible for a message, or Never.
func (c *checker) acceptedAt(m *Message) time.Duration {
	switch {
	case m.IsWill, m.QoS == 2 && c.sessionMayBeLost(m): // PUBCOMP is also the response for an unknown packet id
		return Never
	case m.QoS == 0 && m.Connections[0].LastHeard > m.Sent+Grace && c.isCalm(m.Sent, m.Sent+Grace):
		return m.Sent
	}
	return m.Acked
}

// sessionMayBeLost reports whether the broker may have forgotten a message's packet id between two connections.
func (c *checker) sessionMayBeLost(m *Message) bool {
	return len(m.Connections) > 1 && c.sessionOf[m.Connections[0]].mayBeLost
}
