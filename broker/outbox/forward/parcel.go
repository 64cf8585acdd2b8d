package forward

import (
	"errors"
	"slices"

	"warren/broker/outbox"
	"warren/broker/route"
	"warren/fsm/queue"
	"warren/mq"
)

// Forward sends each parcel to all of its targets, and reports the result of each queue. That of a queue which is
// moving to another group is queue.Moved, for the later parcels of the call too.
func (f *Forwarder) Forward(parcels []route.Parcel, confirmer route.ParcelConfirmer) {
	call := forwardCall{Forwarder: f, confirmer: confirmer}
	for i := range parcels {
		for _, target := range parcels[i].Targets {
			call.send(&parcels[i], target)
		}
	}
	for _, o := range call.toFlush {
		o.Flush()
	}
}

// forwardCall is one call of Forward.
type forwardCall struct {
	*Forwarder
	confirmer route.ParcelConfirmer
	toFlush   []*outbox.Sender
	moving    []mq.QueueID
}

func (c *forwardCall) isMoving(id mq.QueueID) bool { return slices.Contains(c.moving, id) }

func (c *forwardCall) send(p *route.Parcel, target route.Target) {
	results := &targetConfirmer{c.confirmer, target.Group, target.Queues}
	err := c.enqueue(p, &target, results)
	switch {
	case err == nil:
	case !errors.Is(err, outbox.ErrRelocated): // the queues have ended with their node
		results.Confirm(p.Tag, mq.Gone)
	case len(target.Queues) > 1: // the queues that stay must not wait
		for one := range slices.Chunk(target.Queues, 1) {
			target.Queues = one
			c.send(p, target)
		}
	default:
		if !c.isMoving(target.Queues[0]) {
			c.moving = append(c.moving, target.Queues[0])
		}
		c.confirmer.ConfirmParcel(route.ParcelResult{Tag: p.Tag, Group: target.Group, Queues: target.Queues, Result: queue.Moved})
	}
}

func (c *forwardCall) enqueue(p *route.Parcel, target *route.Target, results *targetConfirmer) error {
	if slices.ContainsFunc(target.Queues, c.isMoving) {
		return outbox.ErrRelocated
	}
	o, err := c.outboxes.Open(target.Group)
	if err != nil {
		return err
	}
	if !slices.Contains(c.toFlush, o) {
		c.toFlush = append(c.toFlush, o)
	}
	m := ToTarget(&p.Message, target, c.nowMs)
	if target.Fanout == route.MaybeSubscribed { // its node is probably unreachable
		o.Offer(&m)
		results.Confirm(p.Tag, mq.Confirmed)
		return nil
	}
	return o.Forward(&m, outbox.Waiter{Confirm: results, Tag: p.Tag, NoDeadline: true})
}

// targetConfirmer is the outbox.QueueConfirmer for the queues of a parcel's target.
type targetConfirmer struct {
	to     route.ParcelConfirmer
	group  mq.GroupID
	queues []mq.QueueID
}

func (t *targetConfirmer) Confirm(tag uint64, o mq.Outcome) {
	r := route.ParcelResult{Tag: tag, Group: t.group, Queues: t.queues, Unknown: o != mq.Confirmed}
	if o == mq.Confirmed {
		r.Result = queue.Stored
	}
	t.to.ConfirmParcel(r)
}

func (t *targetConfirmer) Refuse(tag uint64, refusals []queue.Span, _ mq.Content) {
	if refusals[0].Queue == queue.AllQueues {
		t.to.ConfirmParcel(route.ParcelResult{Tag: tag, Group: t.group, Queues: t.queues, Result: refusals[0].Result})
		return
	}
	results := make(map[mq.QueueID]queue.EnqueueResult, len(refusals))
	for _, x := range refusals {
		results[x.Queue] = x.Result
	}
	for one := range slices.Chunk(t.queues, 1) {
		result, refused := results[one[0]]
		if !refused {
			result = queue.Stored
		}
		t.to.ConfirmParcel(route.ParcelResult{Tag: tag, Group: t.group, Queues: one, Result: result})
	}
}
