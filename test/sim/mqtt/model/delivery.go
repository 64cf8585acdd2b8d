package model

import (
	"slices"
	"time"
)

// checkOrigins checks that each delivery has a subscription that allows it.
func (c *checker) checkOrigins(s *session) {
	for _, d := range s.deliveries {
		m := d.Message
		allows := func(sub *Subscription) bool {
			if sub.Sent > d.At || sub.Remove || !m.matches(sub.Filter) {
				return false
			}
			if d.Retained {
				return m.Retain && !isShared(sub.Filter)
			}
			return sub.selects(m) && s.replacedAt(sub) >= m.Sent
		}
		grantsQoS := func(sub *Subscription) bool {
			return sub.Sent <= d.At && m.matches(sub.Filter) && d.QoS <= min(sub.QoS, m.QoS)
		}
		isRemoval := func(sub *Subscription) bool { return sub.Remove && sub.Sent <= d.At }
		if d.Connection.IsBridge && m.Retain && !d.Retained && !slices.ContainsFunc(s.subscriptions, isRemoval) {
			c.report("retained", "the bridge %v has received %v without its retain flag", d.Connection, m)
		}
		if !slices.ContainsFunc(s.subscriptions, allows) {
			c.report("origin", "%v has received %v without a subscription", d.Connection, m)
		} else if !slices.ContainsFunc(s.subscriptions, grantsQoS) {
			c.report("origin", "%v has received %v with QoS %d", d.Connection, m, d.QoS)
		}
	}
}

// later returns the later requests of the session for the same filter.
func (s *session) later(sub *Subscription) []*Subscription {
	rest := slices.Clone(s.subscriptions[slices.Index(s.subscriptions, sub)+1:])
	return slices.DeleteFunc(rest, func(other *Subscription) bool { return other.Filter != sub.Filter })
}

// replacedAt returns the time from which a subscription is certainly not in effect, or Never.
func (s *session) replacedAt(sub *Subscription) time.Duration {
	t := Never
	for _, other := range s.later(sub) {
		t = min(t, other.Acked)
	}
	return t
}

// weakenedAt returns the time from which a subscription may ask for less, or Never.
func (s *session) weakenedAt(sub *Subscription) time.Duration {
	for _, other := range s.later(sub) {
		if other.Remove || other.QoS < sub.QoS || other.NoLocal && !sub.NoLocal {
			return other.Sent
		}
	}
	return Never
}

// checkDuplicates checks that no message follows its delivery with QoS 2, that a message with QoS 0 arrives at most
// once, and that the broker reuses no unfinished packet id.
func (c *checker) checkDuplicates(s *session) {
	if s.mayBeLost {
		return
	}
	isFinal, retainedCopies := map[*Message]bool{}, map[*Message]int{}
	for _, d := range s.deliveries {
		m := d.Message
		switch {
		case d.Repeats != nil && d.Repeats != m:
			c.report("conservation", "%v has discarded %v, because it had the packet id of %v", d.Connection, m, d.Repeats)
		case !d.reachedApplication():
		case d.Retained && d.QoS == 2:
			copiesMax := s.countSubscribes(m.Topic)
			if d.Connection.IsBridge {
				copiesMax += c.copiesMax(m)
			}
			retainedCopies[m]++
			if retainedCopies[m] > copiesMax {
				c.report("uniqueness", "%v has received the retained %v more often than it has subscribed", d.Connection, m)
			}
		case d.Retained:
		case isFinal[m]:
			c.report("uniqueness", "%v has received %v again, which has QoS %d", d.Connection, m, m.QoS)
		default:
			isFinal[m] = (d.QoS == 2 || m.QoS == 0) && c.copiesMax(m) == 1
		}
	}
}

func (s *session) countSubscribes(topic string) (n int) {
	for _, sub := range s.subscriptions {
		if !sub.Remove && matches(sub.Filter, topic) {
			n++
		}
	}
	return n
}

// checkDeliveryOrder checks the order of the live messages of each QoS. Shared subscriptions have no order.
func (c *checker) checkDeliveryOrder(s *session) {
	var byQoS [3][]*Message
	for _, d := range s.deliveries {
		shared := slices.ContainsFunc(s.subscriptions, func(sub *Subscription) bool { return isShared(sub.Filter) && sub.selects(d.Message) })
		if d.reachedApplication() && !d.Retained && !shared {
			byQoS[d.QoS] = append(byQoS[d.QoS], d.Message)
		}
	}
	first := map[*Message]uint8{}
	for _, d := range slices.Backward(s.deliveries) {
		if d.reachedApplication() && !d.Retained {
			first[d.Message] = d.QoS
		}
	}
	for qos, arrivals := range byQoS {
		// The first copy of a repeated publish may predate the subscription.
		c.checkOrder(s, arrivals, func(m *Message) bool { return c.copiesMax(m) > 1 || first[m] != uint8(qos) || s.mayBeLost })
	}
}

// checkArrivals checks that a session has received the accepted messages of its subscriptions.
func (c *checker) checkArrivals(s *session) {
	for _, sub := range s.subscriptions {
		for _, m := range c.Messages {
			if m.Empty || !sub.selects(m) || m.Sent < c.effectiveAt(s, sub) || !c.mustReceive(s, sub, m) {
				continue
			}
			deliveries, qos := s.deliveries, min(sub.QoS, m.QoS)
			if isShared(sub.Filter) {
				deliveries = c.Deliveries
			}
			if !slices.ContainsFunc(deliveries, func(d Delivery) bool { return d.Message == m && d.reachedApplication() && d.QoS >= qos }) {
				c.report("conservation", "%v was accepted, and has not reached %s of %v with QoS %d", m, sub.Filter, s, qos)
				return
			}
		}
	}
}

// effectiveAt returns the time from which all nodes know a subscription, or Never.
func (c *checker) effectiveAt(s *session, sub *Subscription) time.Duration {
	if s.isPersistent() || sub.Acked == Never || c.isCalm(sub.Sent, sub.Acked) {
		return sub.Acked
	}
	return c.settled(sub.Acked) // SUBACK does not wait for an unreachable node
}

// mustReceive reports whether the session had the time to receive a message, while its subscription lasted.
func (c *checker) mustReceive(s *session, sub *Subscription, m *Message) bool {
	due := max(c.acceptedAt(m), sub.Acked)
	if due == Never || s.mayBeLost {
		return false
	}
	if isShared(sub.Filter) { // another member may hold the message until the run ends
		return m.QoS > 0 && s.weakenedAt(sub) == Never && c.idleAt(s.last(), max(due, c.StoredAt)) != Never
	}
	return slices.ContainsFunc(s.connections, func(conn *Connection) bool {
		idle := c.idleAt(conn, due)
		if idle == Never || idle > s.weakenedAt(sub) {
			return false
		}
		return min(sub.QoS, m.QoS) > 0 || conn.Accepted <= m.Sent && c.isCalm(m.Sent, idle)
	})
}
