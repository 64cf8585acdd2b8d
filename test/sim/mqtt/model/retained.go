package model

import (
	"slices"
	"time"
)

// The retained message of a topic is a register. A write takes effect at some time between its first copy and its
// response. A publish that was repeated or has no response may take effect until its connections have settled.

// write is a message with the retain flag.
type write struct {
	*Message
	doneBy  time.Duration // it has taken effect by then; Never if that is unknown
	lastsTo time.Duration // it cannot take effect later
}

func (c *checker) checkRetained() {
	byTopic := map[string][]*write{}
	var topics []string
	for _, m := range c.Messages {
		if !m.Retain {
			continue
		}
		if byTopic[m.Topic] == nil {
			topics = append(topics, m.Topic)
		}
		byTopic[m.Topic] = append(byTopic[m.Topic], c.newWrite(m))
	}
	for _, topic := range topics {
		c.checkReads(topic, byTopic[topic])
		for _, s := range c.sessions {
			c.checkLatest(s, byTopic[topic])
		}
	}
}

func (c *checker) newWrite(m *Message) *write {
	w := &write{Message: m, doneBy: Never, lastsTo: m.Acked}
	switch {
	case m.IsWill:
		if w.lastsTo = c.willDueBy(m.Connections[0]); slices.Contains(c.Audit, m) {
			w.doneBy = w.lastsTo
		}
		return w
	case m.QoS == 0 && c.acceptedAt(m) != Never:
		w.doneBy, w.lastsTo = m.Sent+Grace, m.Sent+Grace
		return w
	case m.Acked == Never:
		w.lastsTo = c.latestEnd(m.Connections[len(m.Connections)-1])
	case c.copiesMax(m) > 1:
		w.lastsTo = max(m.Acked, c.settled(m.Connections[len(m.Connections)-2].Ended))
	}
	w.doneBy = c.acceptedAt(m)
	return w
}

// precedes reports whether w cannot take effect after other.
func (w *write) precedes(other *write) bool {
	return w.lastsTo < other.Sent || len(w.Connections) == 1 && isOrderedBefore(w.Message, other.Message) && w.Connections[0] == other.Connections[0]
}

// checkReads checks that no read returns a value that a finished write has replaced. A write that a read has
// returned is finished.
func (c *checker) checkReads(topic string, writes []*write) {
	for _, r := range c.Reads {
		for _, w := range writes {
			if r.ByTopic[topic] == w.Message {
				w.doneBy = min(w.doneBy, r.To)
			}
		}
	}
	for _, r := range c.Reads {
		value := r.ByTopic[topic]
		explains := func(w *write) bool {
			isReplaced := slices.ContainsFunc(writes, func(other *write) bool { return other.doneBy < r.From && w.precedes(other) })
			return (w.Message == value || w.Empty && value == nil) && w.Sent <= r.To && !isReplaced
		}
		isInitial := value == nil && !slices.ContainsFunc(writes, func(w *write) bool { return w.doneBy < r.From })
		if !isInitial && !slices.ContainsFunc(writes, explains) {
			c.report("retained", "the read at %v has returned %v for %s, which is out of date", r.From, value, topic)
		}
	}
}

// checkLatest checks that a subscriber gets the final value of a topic, whenever it has subscribed, and that a
// retained message never follows a newer value.
func (c *checker) checkLatest(s *session, writes []*write) {
	writeOf := func(m *Message) *write {
		if i := slices.IndexFunc(writes, func(w *write) bool { return w.Message == m }); i >= 0 {
			return writes[i]
		}
		return nil
	}
	received := slices.DeleteFunc(slices.Clone(s.deliveries), func(d Delivery) bool { return !d.reachedApplication() || writeOf(d.Message) == nil })
	for at, d := range received {
		if d.Connection.IsBridge { // it cannot tell a retained message from a live one
			break
		}
		isRepeat := func(earlier Delivery) bool { return earlier.Retained && earlier.Message == d.Message }
		isNewer := func(earlier Delivery) bool {
			return earlier.QoS == d.QoS && writeOf(d.Message).precedes(writeOf(earlier.Message))
		}
		if i := slices.IndexFunc(received[:at], isNewer); i >= 0 && d.Retained && !slices.ContainsFunc(received[:at], isRepeat) {
			c.report("retained", "%v has received the retained %v after the newer %v", d.Connection, d.Message, received[i].Message)
		}
	}
	if c.Audit == nil {
		return
	}
	final := c.Reads[len(c.Reads)-1].ByTopic[writes[0].Topic]
	if final == nil || final.QoS == 0 || c.copiesMax(final) > 1 || slices.ContainsFunc(received, func(d Delivery) bool { return d.Message == final }) {
		return
	}
	for _, sub := range s.subscriptions {
		if sub.selects(final) && sub.QoS > 0 && c.effectiveAt(s, sub) == sub.Acked && c.mustReceive(s, sub, final) {
			c.report("retained", "%v has subscribed %s, and has not received the final value %v", s, sub.Filter, final)
			return
		}
	}
}
