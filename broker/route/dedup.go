package route

import (
	"math"
	"slices"

	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
)

// maxFilters is how many exchanges filter a message on its way; more of them in
// a row let it through. It is less than what an enqueue can name, with the
// queue's own memory and a dead letter's.
const maxFilters = 32

// dedupKey is the key of a message that is to be filtered, and whether it is.
func dedupKey(headers mq.Table) (k queue.Key, ok bool) {
	sum, ok := format.DedupKey(headers)
	return queue.Key(sum[:]), ok
}

// addDedupWindow notes that what the walk reaches from here is filtered by an
// exchange, unless maxFilters have been passed.
func (w *walk) addDedupWindow(x *meta.Exchange, id mq.QueueID) {
	if len(w.windows) >= maxFilters {
		return
	}
	if window, ok := w.dedupWindow(x, id); ok {
		w.windows = append(w.windows[:len(w.windows):len(w.windows)], window)
	}
}

func (w *walk) dedupWindow(x *meta.Exchange, id mq.QueueID) (win queue.Window, ok bool) {
	headers := w.Headers()
	if win.Key, ok = dedupKey(headers); !ok {
		return win, false
	}
	win.ID = uint64(id)
	keys, ttlMs := arguments.DedupCache(x, headers)
	if win.Keys = keys; ttlMs > 0 {
		win.ExpiresMs = w.router.nowMs() + min(ttlMs, math.MaxInt64/2)
	}
	return win, true
}

// windowsOf are the memories that decide whether a message enters q, which may
// filter duplicates itself.
func (w *walk) windowsOf(q *meta.Queue, filters bool) []queue.Window {
	// A message is never a duplicate of itself. An exchange's keys are remembered by the queues
	// behind it, so they do not count in a queue that the message has been in; a message that
	// an operator moves may have been in any.
	windows, x := w.windows, w.handover
	if x != nil && (x.Why == address.Moved || q.Role == meta.ClientQueue && len(windows) > 0 && w.diedIn(q)) {
		windows = nil
	}
	// The queue's own key is free once the log has the handover. Before feature level 9 it is
	// not, and a dead letter's original may still be in a queue that the dead letter returns to.
	if !filters || len(w.deaths) > 0 || x != nil && x.Why == address.Moved && x.Source == q.ID && w.view.Level() < meta.LevelHandovers {
		return windows
	}
	w.byKey = false
	k, ok := dedupKey(w.Headers())
	if !ok {
		return windows
	}
	own := queue.Window{ID: queue.OwnWindow, Key: k}
	if w.view.Level() >= meta.LevelFenced {
		own.Keys = queue.KeysMax // 80 MiB
	}
	return append(slices.Clip(windows), own)
}

// diedIn reports whether a handover's message has died in q, also before a delayed exchange kept it.
func (w *walk) diedIn(q *meta.Queue) bool {
	deaths := w.deaths
	if x := w.handover; x.Why == address.DelayOver && x.Flags&queue.BroughtByBroker != 0 {
		deaths = format.ReadDeaths(w.Headers())
	}
	return deaths.Include(q.Name)
}
