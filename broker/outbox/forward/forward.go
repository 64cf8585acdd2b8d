// Package forward puts routed messages into outboxes. Its Forwarder sends the messages that have no publisher
// to block: dead letters, delayed and moved messages, trace copies and events.
//
// It is independent of clients, and of why a message leaves its queue.
package forward

import (
	"errors"
	"slices"
	"sync"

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
	view     func() *meta.View
	nowMs    func() int64
	isClosed func() bool

	mu        sync.Mutex
	postponed map[mq.QueueID][]transfer // by source queue; a key stays until the source's last transfer is in an outbox
}

// New returns a Forwarder, which stops retrying once closed returns true.
func New(r *route.Router, outboxes *outbox.Set, tails *tail.Hub, view func() *meta.View, nowMs func() int64, closed func() bool) *Forwarder {
	return &Forwarder{router: r, outboxes: outboxes, tails: tails, view: view, nowMs: nowMs, isClosed: closed, postponed: map[mq.QueueID][]transfer{}}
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
	return x.Owed == nil && !x.SeenByTails && (len(p.Targets) > 0 || !x.AtLeastOnce && x.Why != address.Moved)
}

// Forward sends each parcel to all of its targets, and reports its outcome.
func (f *Forwarder) Forward(parcels []route.Parcel, confirmer route.ParcelConfirmer) {
	var toFlush []*outbox.Sender
	for i := range parcels {
		p := &parcels[i]
		results := newParcelResults(p, confirmer, f.view().Site().Fence)
		for index, target := range p.Targets {
			t := transfer{target, index, p.Message, results}
			if f.hasPostponed(p.Source) || !f.enqueue(&t, &toFlush) {
				f.postpone(p.Source, t)
			}
		}
	}
	for _, o := range toFlush {
		o.Flush()
	}
}

// transfer is a parcel's message for one of its targets.
type transfer struct {
	target      route.Target
	targetIndex int // in the parcel
	message     route.Message
	results     *parcelResults
}

// confirmerFor returns the confirmer for some of the transfer's queues.
func (t *transfer) confirmerFor(queues []mq.QueueID) *targetConfirmer {
	return &targetConfirmer{t.results, t.targetIndex, queues}
}

// enqueue puts a transfer into its outbox, and adds the outbox to toFlush. It returns false, and does
// nothing, if one of the queues is moving to another group or has moved.
func (f *Forwarder) enqueue(t *transfer, toFlush *[]*outbox.Sender) bool {
	confirmer := t.confirmerFor(t.target.Queues)
	o, err := f.outboxes.Open(t.target.Group)
	if err == nil {
		m := ToTarget(&t.message, &t.target, f.nowMs)
		if t.target.Fanout == route.MaybeSubscribed { // its node is probably unreachable
			o.Offer(&m)
			confirmer.Confirm(0, mq.Confirmed)
		} else {
			err = o.Forward(&m, outbox.Waiter{Confirm: confirmer, NoDeadline: true})
		}
	}
	switch {
	case errors.Is(err, outbox.ErrRelocated):
		return false
	case err != nil: // the queues have ended with their node
		confirmer.Confirm(0, mq.Gone)
	case !slices.Contains(*toFlush, o):
		*toFlush = append(*toFlush, o)
	}
	return true
}

var errDropped = errors.New("the outbox of a queue did not take the message")

// Offer routes a message from x and sends it without a confirm. flags are those of package queue.
// After an error, some of the queues may still get the message.
func (f *Forwarder) Offer(v *meta.View, x *meta.Exchange, c mq.Content, flags uint8) error {
	return f.OfferExcept(func(mq.GroupID) bool { return false }, v, x, c, flags)
}

// OfferExcept is like Offer, but drops the copies for the groups for which skip returns true.
func (f *Forwarder) OfferExcept(skip func(mq.GroupID) bool, v *meta.View, x *meta.Exchange, c mq.Content, flags uint8) error {
	routed, _, err := f.router.Route(v, x, c, [][]byte{c.RoutingKey()})
	if err != nil {
		return err
	}
	if f.tails.Active() {
		f.tails.OfferRouted(&routed, c)
	}
	m := route.Message{Flags: flags, TTLMs: -1, Content: c}
	for i := range routed.Targets {
		if skip(routed.Targets[i].Group) {
			err = errDropped
			continue
		}
		o, openErr := f.outboxes.Open(routed.Targets[i].Group)
		if openErr != nil {
			err = openErr
			continue
		}
		if !o.Offer(new(ToTarget(&m, &routed.Targets[i], f.nowMs))) {
			err = errDropped
		}
		o.Flush()
	}
	return err
}

// ToTarget converts a routed message to the outbox message for one of its targets.
func ToTarget(m *route.Message, t *route.Target, nowMs func() int64) outbox.Message {
	windows := t.Windows
	if len(windows) == 0 {
		windows = m.Windows
	} else if len(m.Windows) > 0 {
		windows = append(windows[:len(windows):len(windows)], m.Windows...)
	}
	var history *queue.DeliveryHistory
	if m.Flags&queue.FromFormerPrimary != 0 {
		history = &queue.DeliveryHistory{Delivered: true}
	}
	return outbox.Message{
		Queues: t.Queues, Flags: m.Flags | t.Flags, Priority: m.Priority, ExpiryMs: m.Expiry(t, nowMs),
		Content: m.Content, Windows: windows, NowMs: m.NowMs, Identity: m.Receipt.Identity(t.Queues), Claim: m.Claim,
		History: history,
	}
}

// ForDownstream calls route.Router.ForDownstream on the Forwarder's router.
func (f *Forwarder) ForDownstream(v *meta.View, q *meta.Queue, c mq.Content) mq.Content {
	return f.router.ForDownstream(v, q, c)
}
