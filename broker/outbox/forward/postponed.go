package forward

import (
	"slices"
	"time"

	"warren/broker/outbox"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/mq"
)

// A transfer is postponed while one of its destination queues moves to another group. Later transfers from
// the same source queue wait behind it, to keep their order. Transfers from other sources must continue,
// because the moving queue may have dead letters of its own, and cannot move until they have arrived. The
// source's leader keeps the original messages and counts postponed transfers as in flight, which bounds their
// number.

const retryInterval = 5 * time.Millisecond

func (f *Forwarder) hasPostponed(source mq.QueueID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, ok := f.postponed[source]
	return ok
}

func (f *Forwarder) postpone(source mq.QueueID, t transfer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	pending, ok := f.postponed[source]
	f.postponed[source] = append(pending, t)
	if !ok {
		f.retryLater(source, nil)
	}
}

// takePostponed returns the source's transfers that were postponed since the last call. If there are none, it
// removes the source from f.postponed, so that its later transfers are not postponed behind others.
func (f *Forwarder) takePostponed(source mq.QueueID) []transfer {
	f.mu.Lock()
	defer f.mu.Unlock()
	pending := f.postponed[source]
	f.postponed[source] = nil
	if len(pending) == 0 {
		delete(f.postponed, source)
	}
	return pending
}

// retryLater retries pending and then the source's other transfers, until none is left or the node closes.
func (f *Forwarder) retryLater(source mq.QueueID, pending []transfer) {
	time.AfterFunc(retryInterval, func() {
		for !f.isClosed() {
			pending = f.enqueueInOrder(pending)
			if len(pending) > 0 {
				f.retryLater(source, pending)
				return
			}
			pending = f.takePostponed(source)
			if len(pending) == 0 {
				return
			}
		}
	})
}

// enqueueInOrder sends transfers to the groups that their queues are in, and stops at the first transfer that
// has to wait. It returns the transfers that were not sent.
func (f *Forwarder) enqueueInOrder(pending []transfer) (rest []transfer) {
	var toFlush []*outbox.Sender
	for len(rest) == 0 && len(pending) > 0 {
		t := pending[0]
		pending = pending[1:]
		if t.results.fence != f.view().Site().Fence {
			// The cluster's role has changed. The transfer must not enter the outbox of a later incarnation.
			t.confirmerFor(t.target.Queues).Confirm(0, mq.Rejected)
			continue
		}
		parts, deleted := Split(f.view(), &t.target)
		if len(deleted) > 0 {
			t.confirmerFor(deleted).Refuse(0, outbox.AllClosed(), nil)
		}
		for _, target := range parts {
			part := t
			part.target = target
			if !f.enqueue(&part, &toFlush) {
				rest = append(rest, part)
			}
		}
	}
	for _, o := range toFlush {
		o.Flush()
	}
	return append(rest, pending...)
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
