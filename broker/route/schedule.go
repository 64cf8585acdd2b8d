package route

import (
	"cmp"
	"slices"

	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/schedule"
)

// scheduling is the zero value for queues that take every message at once.
type scheduling struct {
	applies    bool
	timeHeader string // see schedule.Read
}

// schedulingOf lets only a publisher schedule a message. One that is passed on has had its time.
func (w *walk) schedulingOf(q *meta.Queue) scheduling {
	if w.handover != nil && w.handover.Why != address.Committed {
		return scheduling{}
	}
	return schedulingIn(w.view, q)
}

func schedulingIn(v *meta.View, q *meta.Queue) scheduling {
	if v.Level() < meta.LevelSchedules || !q.MayHaveScheduled() {
		return scheduling{}
	}
	return scheduling{applies: true, timeHeader: arguments.DeliveryTimeHeader(q)}
}

// isScheduledIn reports whether the queue of a delayed exchange keeps the message, even if it has no delay.
func (w *walk) isScheduledIn(q *meta.Queue) bool {
	return w.schedulingOf(q).read(w.content).FirstMs(w.router.nowMs()) != 0
}

// read leaves errors to CheckSchedule, which has accepted the message.
func (s scheduling) read(c mq.Content) (r schedule.Request) {
	if s.applies {
		r, _ = schedule.Read(c, s.timeHeader)
	}
	return r
}

// CheckSchedule returns an error if a message has an invalid time, schedule or zone. targets are nil before it is routed.
func CheckSchedule(v *meta.View, c mq.Content, targets []Target) (err error) {
	if targets == nil && v.Level() >= meta.LevelSchedules {
		_, err = schedule.Read(c, "")
	}

	for i := 0; i < len(targets) && err == nil; i++ {
		if header := targets[i].scheduling.timeHeader; header != "" {
			_, err = schedule.Read(c, header)
		}
	}
	return err
}

// Terms are what the queues of a target get beside a message's content and priority.
type Terms struct {
	Flags    uint8
	ExpiryMs int64
	Windows  []queue.Window
}

// Terms returns the terms on which m enters the queues of a target.
func (m *Message) Terms(t *Target, nowMs func() int64) Terms {
	terms := Terms{Flags: m.Flags | t.Flags, ExpiryMs: m.expiry(t, nowMs), Windows: t.Windows}

	r := t.scheduling.read(m.Content)
	if r == (schedule.Request{}) && m.dueMs == 0 {
		return terms
	}

	dueMs := m.dueMs
	if dueMs == 0 {
		dueMs = r.FirstMs(nowMs())
	}

	switch {
	case t.KeepMs > 0: // a delayed exchange stores the due time as the expiry
		terms.ExpiryMs = cmp.Or(m.dueMs, max(terms.ExpiryMs, dueMs))
		if r.ID != "" {
			terms.Flags |= queue.Scheduled
		}
	case dueMs != 0: // the queue's limits, TTL and deduplication apply when the message is due
		isOwn := func(w queue.Window) bool { return w.ID == queue.OwnWindow }
		terms.ExpiryMs, terms.Windows = queue.ScheduledFor(dueMs), slices.DeleteFunc(slices.Clone(t.Windows), isOwn)
		terms.Flags |= queue.Scheduled

		isDueOnArrival := m.dueMs == 0 && dueMs <= nowMs() && !r.Cancels
		if !isDueOnArrival {
			terms.Flags &^= queue.Refusable
		}
	}
	return terms
}

// dueAfterUndo returns when a scheduled message that returns from the trash is due. storedMs is its first due time. The
// trash keeps no later ones, so a recurring message goes on from the time of its removal.
func dueAfterUndo(x *Handover, storedMs int64) int64 {
	r, _ := schedule.Read(x.Content, "")
	if r.Recurrence == nil || storedMs > x.TrashedMs {
		return storedMs
	}
	return r.Recurrence.NextMs(storedMs, x.TrashedMs)
}
