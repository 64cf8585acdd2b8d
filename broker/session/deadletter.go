package session

import (
	"errors"
	"slices"
	"sync"

	"warren/broker/outbox"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/mq"
)

// deadLetterConfirms makes one answer out of those of several targets of a dead
// letter.
type deadLetterConfirms struct {
	to      route.ParcelConfirmer
	tag     uint64
	targets []route.Target

	mu     sync.Mutex // guards all below
	left   int
	got    bool       // by one of them
	failed mq.Outcome // Rejected if any is, else Refused if any is; 0 if none
	owed   []mq.QueueID
}

// Confirm hears of the target at place i.
func (p *deadLetterConfirms) Confirm(i uint64, o mq.Outcome) {
	p.mu.Lock()
	if o.Nacked() {
		p.owed = append(p.owed, p.targets[i].Queues...)
		if p.failed != mq.Rejected {
			p.failed = o
		}
	} else {
		p.got = true
	}
	p.left--
	last := p.left == 0
	p.mu.Unlock()
	if !last {
		return
	}
	switch {
	case len(p.owed) == 0:
		p.to.Confirm(p.tag, mq.Confirmed)
	case p.got:
		p.to.Owed(p.tag, p.failed, p.owed)
	default:
		p.to.Confirm(p.tag, p.failed)
	}
}

// Pack routes a message that leaves its queue for other queues.
func (h *Home) Pack(c meta.Current, x *route.Handover) (route.Parcel, error) {
	return h.router.Pack(c, x)
}

// Forward sends each parcel to all of its targets, and tells to its outcome.
func (h *Home) Forward(parcels []route.Parcel, to route.ParcelConfirmer) {
	var touched []*outbox.Sender
	for i := range parcels {
		p := &parcels[i]
		w := outbox.Waiter{Confirm: to, Tag: p.Tag, Patient: true}
		if len(p.Targets) > 1 {
			w = outbox.Waiter{Patient: true, Confirm: &deadLetterConfirms{to: to, tag: p.Tag, targets: p.Targets, left: len(p.Targets)}}
		}
		for j := range p.Targets {
			if len(p.Targets) > 1 {
				w.Tag = uint64(j)
			}
			f := forwarding{p.Targets[j], p.Message, w}
			if h.postponed.has(p.Source) || !h.forward(&f, &touched) {
				h.postpone(p.Source, f)
			}
		}
	}
	for _, o := range touched {
		o.Flush()
	}
}

// forwarding is a dead letter on its way to one of its targets.
type forwarding struct {
	target  route.Target
	message route.Message
	waiter  outbox.Waiter
}

// forward puts a dead letter into one outbox, and that among those to be flushed. It answers false, and
// does nothing, if one of its queues is about to go to another group or has gone.
func (h *Home) forward(f *forwarding, touched *[]*outbox.Sender) bool {
	o, err := h.outbox(f.target.Group)
	if err == nil {
		to := toTarget(&f.message, &f.target, h.nowMs)
		err = o.Forward(&to, f.waiter)
	}
	switch {
	case errors.Is(err, outbox.ErrElsewhere):
		return false
	case err != nil: // the node that held these queues has ended, and they with it
		f.waiter.Confirm.Confirm(f.waiter.Tag, mq.Gone)
	case !slices.Contains(*touched, o):
		*touched = append(*touched, o)
	}
	return true
}
