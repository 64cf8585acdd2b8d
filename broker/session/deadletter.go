package session

import (
	"errors"
	"slices"
	"sync"

	"warren/broker/arguments"
	"warren/broker/outbox"
	"warren/broker/route"
	"warren/mq"
)

// deadLetterConfirms makes one answer out of those of several targets of a dead
// letter.
type deadLetterConfirms struct {
	to      route.DeadLetterConfirmer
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
	default: // it is routed anew
		p.to.Confirm(p.tag, p.failed)
	}
}

// deadLetters reports whether a queue has a dead-letter exchange.
func (h *Home) deadLetters(id mq.QueueID) bool {
	q := h.meta.View().QueueByID(id)
	return q != nil && arguments.RulesOf(q).DeadLetter
}

// Forward publishes dead letters, each to all queues that it reaches from its
// dead-letter exchange, and returns those that reach none: the exchange is not
// there, nothing is bound, or the dead letter would go round for ever.
func (h *Home) Forward(letters []route.DeadLetter, to route.DeadLetterConfirmer) (nowhere []route.DeadLetter) {
	v := h.meta.View()
	var touched []*outbox.Sender
	for i := range letters {
		x := &letters[i]
		m, targets, err := h.router.DeadLetter(v, x)
		if err != nil {
			h.slog.Error("dead letter dropped", "vhost", x.Queue.VHost, "queue", x.Queue.Name, "err", err)
		}
		if len(targets) == 0 || err != nil {
			nowhere = append(nowhere, *x)
			continue
		}
		w := outbox.Waiter{Confirm: to, Tag: x.Tag, Patient: true}
		if len(targets) > 1 {
			w = outbox.Waiter{Patient: true, Confirm: &deadLetterConfirms{to: to, tag: x.Tag, targets: targets, left: len(targets)}}
		}
		for j := range targets {
			if len(targets) > 1 {
				w.Tag = uint64(j)
			}
			f := forwarding{targets[j], m, w}
			if h.postponed.has(x.Queue.ID) || !h.forward(&f, &touched) {
				h.postpone(x.Queue.ID, f)
			}
		}
	}
	for _, o := range touched {
		o.Flush()
	}
	return nowhere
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
