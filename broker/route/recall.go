package route

import (
	"slices"

	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
	"warren/mq/schedule"
)

// ReplayedHeader marks the copy of an acknowledged message. Its value is the name of the queue that kept the original.
const ReplayedHeader = "x-replayed-from"

// packRecalled returns the parcel of a kept message that an undo or a replay sends. It has no target if the destination
// is deleted.
//
// The message is not routed, and keeps its exchange and routing key. It passes no deduplication, which would take it for
// a duplicate of itself. Its TTL starts again.
func (r *Router) packRecalled(v *meta.View, x *Handover) Parcel {
	q := v.QueueByID(x.Into)
	if q == nil {
		return Parcel{}
	}

	m := Message{
		Flags:     x.Flags & (queue.Persistent | queue.TrustedDeathHeaders | queue.ExplicitPriority),
		Priority:  x.Priority,
		TTLMs:     format.TTL(x.Content),
		Content:   x.Content,
		NowMs:     r.nowMs(),
		Delivered: x.Delivered,
	}
	if x.Why == address.Replayed {
		m.Content = format.WithHeader(m.Content, ReplayedHeader, x.Queue)
	}

	takesUndoneFirst := q.Role == meta.ClientQueue && !q.IsStream() && v.Level() >= meta.LevelUndoneFirst
	hasID := q.Role == meta.RoleDelayed && x.Flags&queue.Scheduled != 0 && v.Level() >= meta.LevelSchedules // it must not replace a newer one
	if x.Why == address.Undone && (takesUndoneFirst || hasID) {
		m.Flags |= queue.Undone
	}

	target := Target{Group: q.Group, ttlMs: -1, Queues: []mq.QueueID{q.ID}}
	if q.Role == meta.RoleDelayed { // the stored expiry is the due time
		target.KeepMs, target.scheduling = max(1, x.ExpiryMs-m.NowMs), schedulingIn(v, q)
		if hasID {
			m.dueMs = dueAfterUndo(x, x.ExpiryMs)
		}
	} else {
		var refuses bool
		if target.ttlMs, refuses, _ = arguments.OnArrival(q); refuses {
			target.Flags = queue.Refusable
		}
	}

	if dueMs := queue.ScheduledTime(x.ExpiryMs); dueMs != 0 && q.MayHaveScheduled() {
		m.dueMs, target.scheduling = dueAfterUndo(x, dueMs), schedulingIn(v, q)
	}
	if m.dueMs != 0 {
		m.Content = schedule.Returning(m.Content, m.dueMs, m.NowMs)
	}
	return Parcel{Message: m, Targets: []Target{target}, Source: x.Source}
}

// packResumed packs a message that was given up, as if it left its queue now.
func (r *Router) packResumed(v *meta.View, x *Handover) (Parcel, error) {
	if v.VHostVersion(x.VHost) != x.VHostVersion {
		return Parcel{}, nil
	}

	original := *x
	original.Address = x.Resumed()
	p, err := r.packRouted(v, &original)

	for i := range p.Targets {
		t := &p.Targets[i]
		t.Queues = slices.DeleteFunc(t.Queues, func(id mq.QueueID) bool { return slices.Contains(x.Reached, id) })
	}
	p.Targets = slices.DeleteFunc(p.Targets, func(t Target) bool { return len(t.Queues) == 0 })
	return p, err
}
