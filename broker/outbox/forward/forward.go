// Package forward puts routed messages into outboxes. Its Forwarder sends the messages that have no publisher
// to block: dead letters, delayed and moved messages, trace copies and events.
//
// It is independent of clients, and of why a message leaves its queue.
package forward

import (
	"errors"
	"slices"

	"warren/broker/outbox"
	"warren/broker/route"
	"warren/broker/route/address"
	"warren/broker/route/tail"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// Forwarder sends messages on behalf of the node. It never blocks.
type Forwarder struct {
	router   *route.Router
	outboxes *outbox.Set
	tails    *tail.Hub
	nowMs    func() int64
}

// New returns a Forwarder.
func New(r *route.Router, outboxes *outbox.Set, tails *tail.Hub, nowMs func() int64) *Forwarder {
	return &Forwarder{router: r, outboxes: outboxes, tails: tails, nowMs: nowMs}
}

// Pack routes a message that leaves its queue for other queues.
func (f *Forwarder) Pack(c meta.Current, x *route.Handover) (route.Parcel, error) {
	p, err := f.router.Pack(c, x)
	if f.tails.Active() && err == nil && shouldTail(x, &p) {
		f.tails.OfferRouted(&route.Result{Targets: p.Targets, Trail: p.Trail}, p.Content)
	}
	return p, err
}

// shouldTail reports whether live tails see this attempt to route a handover. They do not see a retry, or an
// unroutable message that stays in its queue.
func shouldTail(x *route.Handover, p *route.Parcel) bool {
	return x.Owed == nil && (len(p.Targets) > 0 || !x.AtLeastOnce && x.Why != address.Moved)
}

var errDropped = errors.New("the outbox of a queue did not take the message")

// Offer routes a message from x and sends it without a confirm. flags are those of package queue.
// After an error, some of the queues may still get the message.
func (f *Forwarder) Offer(v *meta.View, x *meta.Exchange, c mq.Content, flags uint8) error {
	return f.OfferExcept(func(mq.GroupID, mq.QueueID) bool { return false }, v, x, c, flags)
}

// OfferExcept is like Offer, but drops the copies for the queues for which skip returns true.
func (f *Forwarder) OfferExcept(skip func(mq.GroupID, mq.QueueID) bool, v *meta.View, x *meta.Exchange, c mq.Content, flags uint8) error {
	routed, _, err := f.router.Route(v, x, c, [][]byte{c.RoutingKey()})
	if err != nil {
		return err
	}
	if f.tails.Active() {
		f.tails.OfferRouted(&routed, c)
	}
	m := route.Message{Flags: flags, TTLMs: -1, Content: c}
	for _, to := range routed.Targets {
		isSkipped := func(id mq.QueueID) bool { return skip(to.Group, id) }
		if slices.ContainsFunc(to.Queues, isSkipped) {
			err = errDropped
			to.Queues = slices.DeleteFunc(slices.Clone(to.Queues), isSkipped)
			if len(to.Queues) == 0 {
				continue
			}
		}

		o, openErr := f.outboxes.Open(to.Group)
		if openErr != nil {
			err = openErr
			continue
		}
		if !o.Offer(new(ToTarget(&m, &to, f.nowMs))) {
			err = errDropped
		}
		o.Flush()
	}
	return err
}

// ToTarget converts a routed message to the outbox message for one of its targets.
func ToTarget(m *route.Message, t *route.Target, nowMs func() int64) outbox.Message {
	terms := m.Terms(t, nowMs)
	windows := terms.Windows
	if len(windows) == 0 {
		windows = m.Windows
	} else if len(m.Windows) > 0 {
		windows = append(windows[:len(windows):len(windows)], m.Windows...)
	}
	var history *queue.DeliveryHistory
	if m.Delivered || m.Flags&queue.FromFormerPrimary != 0 {
		history = &queue.DeliveryHistory{Delivered: true}
	}
	return outbox.Message{
		Queues: t.Queues, Flags: terms.Flags, Priority: m.Priority, ExpiryMs: terms.ExpiryMs,
		Content: m.Content, Windows: windows, NowMs: m.NowMs, Identity: m.Receipt.Identity(t.Queues), Claim: m.Claim,
		History: history,
	}
}

// ForDownstream calls route.Router.ForDownstream on the Forwarder's router.
func (f *Forwarder) ForDownstream(v *meta.View, q *meta.Queue, c mq.Content) mq.Content {
	return f.router.ForDownstream(v, q, c)
}

// Split divides a target into one part for each group that its queues have in v, and the deleted queues.
func Split(v *meta.View, t *route.Target) (parts []route.Target, deleted []mq.QueueID) {
	for _, id := range t.Queues {
		q := v.QueueByID(id)
		if q == nil {
			deleted = append(deleted, id)
			continue
		}
		i := slices.IndexFunc(parts, func(p route.Target) bool { return p.Group == q.Group })
		if i < 0 {
			i, parts = len(parts), append(parts, *t)
			parts[i].Group, parts[i].Queues = q.Group, nil
		}
		parts[i].Queues = append(parts[i].Queues, id)
	}
	return parts, deleted
}
