package route

import (
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
)

// Values of target.KeepMs besides the time that a message is kept.
const (
	notKept     int64 = 0 // the target's queues are clients' queues
	keptForever int64 = -1
)

// applyInternalQueue puts a message into the queue of an exchange that keeps messages, or
// notes that what it reaches from here is to be filtered. It says whether the
// message stays there and is not routed yet.
func (w *walk) applyInternalQueue(x *meta.Exchange) (delayed bool) {
	k := arguments.InternalQueue(x.Type)
	if k == meta.ClientQueue {
		return false
	}
	w.byKey = false // headers decide
	q := w.view.InternalQueueOf(x.VHost, x.Name)
	if q == nil {
		return false
	}
	switch k {
	case meta.KeepsDelayed:
		if delayMs, ok := format.Delay(w.Headers()); ok {
			w.addInternalQueue(q, delayMs)
			return true
		}
	case meta.KeepsSeen:
		w.addDedupWindow(x, q.ID)
	case meta.KeepsRecent:
		if !hasNoStoreHeader(w.Headers()) {
			w.addInternalQueue(q, keptForever)
		}
	}
	return false
}

func (w *walk) addInternalQueue(q *meta.Queue, keepMs int64) {
	if !w.seenQueue[q.ID] {
		w.seenQueue[q.ID] = true
		w.targets = append(w.targets, Target{Group: q.Group, ttlMs: -1, KeepMs: keepMs, Queues: []mq.QueueID{q.ID}, Windows: w.windowsOf(q, false)})
	}
}

// hasNoStoreHeader reports whether a message asks not to be kept.
func hasNoStoreHeader(headers mq.Table) bool {
	v, _ := headers.Get(HistoryNoStore)
	no, _ := v.(bool)
	return no
}

// HistoryNoStore is the header of a message that a history exchange is not to keep.
const HistoryNoStore = "x-recent-history-no-store"
