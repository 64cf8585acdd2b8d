package route

import (
	"slices"

	"warren/broker/route/address"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
)

// maxDedupWindows limits the deduplication exchanges on a message's path; further ones do not filter it. It
// leaves space for the queue's own window and a dead letter's window within the number of windows that one
// enqueue operation may have.
const maxDedupWindows = 32

func dedupKey(headers mq.Table) (k queue.Key, ok bool) {
	sum, ok := format.DedupKey(headers)
	return queue.Key(sum[:]), ok
}

// addDedupWindow applies a deduplication exchange to the queues reached from here, unless the path already
// has maxDedupWindows.
func (w *walk) addDedupWindow(x *meta.Exchange, id mq.QueueID) {
	if len(w.windows) >= maxDedupWindows {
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
	win.Keys = keys
	if ttlMs > 0 {
		win.ExpiresMs = mq.AddMs(w.router.nowMs(), ttlMs)
	}
	return win, true
}

// windowsOf returns the deduplication windows that apply to the message in q. queueDedups reports whether q
// itself filters duplicates.
func (w *walk) windowsOf(q *meta.Queue, queueDedups bool) []queue.Window {
	// A message is never a duplicate of itself. An exchange's keys are stored by its destination queues, so
	// they do not apply in a queue that the message has already been in. A moved message may have been in any
	// queue.
	windows, x := w.windows, w.handover
	if x != nil && (x.Why == address.Moved || q.Role == meta.ClientQueue && len(windows) > 0 && w.wasDeadLetteredFrom(q)) {
		windows = nil
	}
	// The queue's own window never applies to a dead letter, whose original may still be in the queue that it
	// returns to. A queue releases a message's key once the message's handover is in the log.
	meetsOwnKey := x != nil && x.HoldsKey && x.Source == q.ID
	if !queueDedups || len(w.deaths) > 0 || meetsOwnKey {
		return windows
	}
	w.byKey = false
	k, ok := dedupKey(w.Headers())
	if !ok {
		return windows
	}
	queueWindow := queue.Window{ID: queue.OwnWindow, Key: k, Keys: queue.KeysMax} // 80 MiB
	return append(slices.Clip(windows), queueWindow)
}

// wasDeadLetteredFrom reports whether the message was dead-lettered from q, even before it entered a delayed
// exchange.
func (w *walk) wasDeadLetteredFrom(q *meta.Queue) bool {
	deaths := w.deaths
	if x := w.handover; x.Why == address.DelayOver && x.Flags&queue.TrustedDeathHeaders != 0 {
		deaths = format.ReadDeaths(w.Headers())
	}
	return deaths.Include(q.Name)
}
