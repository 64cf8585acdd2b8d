package route

import (
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
)

// Special values of Target.KeepMs.
const (
	keepNone    int64 = 0 // the targets are client queues
	keepForever int64 = -1
)

// applyInternalQueue handles an exchange that has an internal queue: it adds that queue as a target, or
// applies the exchange's deduplication. It reports whether the message is delayed and must not be routed
// further.
func (w *walk) applyInternalQueue(x *meta.Exchange) (delayed bool) {
	role := arguments.InternalQueue(x.Type)
	if role == meta.ClientQueue {
		return false
	}
	w.byKey = false // the result depends on headers
	q := w.view.InternalQueueOf(x.VHost, x.Name)
	if q == nil {
		return false
	}
	switch role {
	case meta.RoleDelayed:
		if delayMs, ok := format.Delay(w.Headers()); ok || w.isScheduledIn(q) {
			w.addInternalQueue(q, max(1, delayMs))
			return true
		}
	case meta.RoleDeduplication:
		w.addDedupWindow(x, q.ID)
	case meta.RoleRecentHistory:
		if !hasNoStoreHeader(w.Headers()) {
			w.addInternalQueue(q, keepForever)
		}
	}
	return false
}

func (w *walk) addInternalQueue(q *meta.Queue, keepMs int64) {
	if !w.seenQueue[q.ID] {
		w.seenQueue[q.ID] = true
		w.targets = append(w.targets, Target{
			Group: q.Group, ttlMs: -1, KeepMs: keepMs, Queues: []mq.QueueID{q.ID}, Windows: w.windowsOf(q, false), scheduling: w.schedulingOf(q),
		})
	}
}

func hasNoStoreHeader(headers mq.Table) bool {
	v, _ := headers.Get(HistoryNoStore)
	noStore, _ := v.(bool)
	return noStore
}

// HistoryNoStore is the header that excludes a message from a history exchange.
const HistoryNoStore = "x-recent-history-no-store"
