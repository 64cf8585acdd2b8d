package model

import (
	"slices"
	"time"

	"warren/test/sim/link/ops"
)

// recoveryTime is how long a fault can affect a link after the clusters are healthy: a dead connection
// times out, and the link then waits before it connects again.
const recoveryTime = 10 * time.Second

// route is a set of queues that together receive one copy of a message.
type route struct {
	// end is the queue in which the message arrives if the link works. places holds end and the queues that
	// the message passes through on its way there.
	end    ops.Place
	places []ops.Place
	// crossesLink is set if the message can cross the link.
	crossesLink bool
}

func (h *History) routes(m *Message) (routes []route) {
	p := &h.Program
	for _, q := range p.Queues() {
		r := route{end: q, places: []ops.Place{q}, crossesLink: true}
		switch {
		case p.Kind == ops.ExchangeFederation:
			r.crossesLink = q.Side != m.Side
			if r.crossesLink && q.Side != p.To && !p.TwoWay || !h.everBound(q, m.Key) {
				continue
			}
		case p.FromExchange:
			if m.Key != ops.FirstKey {
				continue
			}
		case q == p.Origin():
			continue
		case m.Side == p.From || p.Reads(q):
			r.places = append(r.places, p.Origin())
		default:
			r.crossesLink = false
		}
		routes = append(routes, r)
	}
	return routes
}

func (h *History) everBound(q ops.Place, key string) bool {
	return key == ops.FirstKey || h.hasRequest(ops.Bind, func(r *Request) bool { return r.Side == q.Side && r.Key == key })
}

func (h *History) hasRequest(op ops.Op, matches func(*Request) bool) bool {
	return slices.ContainsFunc(h.Requests, func(r *Request) bool { return r.Op == op && (matches == nil || matches(r)) })
}

// overlapsFault reports whether a fault may have affected the link during a span.
func (h *History) overlapsFault(s Span) bool {
	return slices.ContainsFunc(h.Faults, func(f Fault) bool { return s.Overlaps(Span{From: f.From, To: f.To + recoveryTime}) })
}

// wasLinkChanged reports whether a step has changed the link.
func (h *History) wasLinkChanged() bool {
	scheduled := func(r *Request) bool { return r.Scheduled }
	return slices.ContainsFunc([]ops.Op{ops.SetLink, ops.RestartLink, ops.DeleteLink, ops.Switch, ops.Back},
		func(op ops.Op) bool { return h.hasRequest(op, scheduled) })
}

// mayBeErased reports whether a recovery, or the deletion of its destination, may have removed a message
// or the record of its arrival.
func (h *History) mayBeErased(m *Message) bool {
	return h.mayBeErasedBy(m, func(*Request) bool { return true })
}

// mayBeErasedBy reports whether m may have been removed by a recovery that lost data, or by a queue deletion
// for which isRelevant returns true.
func (h *History) mayBeErasedBy(m *Message, isRelevant func(deletion *Request) bool) bool {
	return slices.ContainsFunc(h.Faults, func(f Fault) bool { return f.LosesData && m.From <= f.To }) ||
		h.hasRequest(ops.DeleteQueue, func(r *Request) bool { return m.From <= min(r.To, h.HealedAt) && isRelevant(r) })
}

// mayBeDiscarded reports whether m may have been removed before it was acknowledged. A deletion with if-empty
// can remove only delivered, unacknowledged messages, unless the queue's leader fails during the deletion.
func (c *checker) mayBeDiscarded(m *Message) bool {
	return c.mayBeErasedBy(m, func(r *Request) bool {
		return !r.IfEmpty || len(c.deliveries[m.ID]) > 0 ||
			slices.ContainsFunc(c.Faults, func(f Fault) bool { return !f.Between && f.Side == r.Side && r.Overlaps(f.Span) })
	})
}

// mayLoseMessages reports whether the link's ack mode allows message loss, given the faults and requests in
// h.
func (h *History) mayLoseMessages() bool {
	return h.Program.AckMode != ops.OnConfirm && (len(h.Faults) > 0 || h.wasLinkChanged() || h.hasRequest(ops.DeleteQueue, nil))
}

// mayRepeatMessages reports whether a link that delivers at least once had a reason to repeat a message: a fault, or
// a rejection by one of two queues.
func (h *History) mayRepeatMessages() bool {
	p := &h.Program
	return p.UsesAMQP10() && (len(h.Faults) > 0 || (p.ToExchange && p.ToLength > 0))
}

func (h *History) bindingsMayHaveBeenRemoved(m *Message, r route) bool {
	return h.Program.UsesExchange() && (h.hasDataLoss() ||
		h.hasRequest(ops.Unbind, func(u *Request) bool { return u.Side == r.end.Side && u.Key == m.Key }) ||
		r.crossesLink && h.hasRequest(ops.DeleteLink, func(d *Request) bool { return d.Scheduled }))
}

func (c *checker) mustArrive(m *Message, r route) bool {
	p := &c.Program
	unreliable := c.bindingsMayHaveBeenRemoved(m, r) || r.crossesLink && c.mayLoseMessages()
	switch {
	case !m.isConfirmed() || c.mayBeDiscarded(m) || unreliable && m.From < c.HealedAt:
		return false
	case p.ReadsStream():
		return c.mustArriveFromStream(m, r)
	case !unreliable && (!p.UsesExchange() || m.Key == ops.FirstKey && !(r.crossesLink && p.Late)):
		return true
	}
	// Bindings reach the other side with a delay, and a link is slow to notice a dead connection. The message
	// is therefore required only if an earlier message of the same connection arrived, which proves that the
	// route existed.
	return slices.ContainsFunc(c.Messages[m.ConnectionID:m.ID], func(earlier *Message) bool {
		return earlier.ConnectionID == m.ConnectionID && slices.ContainsFunc(c.deliveriesOn(earlier, r), func(d *Delivery) bool { return d.Place == r.end })
	})
}
