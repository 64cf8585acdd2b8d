package route

import (
	"math"
	"strconv"

	"warren/broker/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// Values of target.KeepMs besides the time that a message is kept.
const (
	notKept     int64 = 0 // the target's queues are clients' queues
	keptForGood int64 = -1
)

// keep puts a message into the queue of an exchange that keeps messages, or
// notes that what it reaches from here is to be filtered. It says whether the
// message stays there and is not routed yet.
func (w *walk) keep(x *meta.Exchange) (stays bool) {
	k := arguments.InternalQueue(x.Type)
	if k == meta.NoKeeper {
		return false
	}
	w.byKey = false // headers decide
	q := w.view.KeeperOf(x.VHost, x.Name)
	if q == nil {
		return false
	}
	switch k {
	case meta.KeepsDelayed:
		if delayMs, ok := delayOf(w.Headers()); ok {
			w.reachKept(q, delayMs)
			return true
		}
	case meta.KeepsSeen:
		w.filter(x, q.ID)
	case meta.KeepsRecent:
		if !storesNothing(w.Headers()) {
			w.reachKept(q, keptForGood)
		}
	}
	return false
}

func (w *walk) reachKept(q *meta.Queue, keepMs int64) {
	if !w.seenQueue[q.ID] {
		w.seenQueue[q.ID] = true
		w.targets = append(w.targets, Target{Group: q.Group, ttlMs: -1, KeepMs: keepMs, Queues: []mq.QueueID{q.ID}, Windows: w.windowsOf(q, false)})
	}
}

// delayOf is the delay that a message asks for in its headers, as a number of any
// type: some languages have no others than fractions.
func delayOf(headers mq.Table) (ms int64, ok bool) {
	v, _ := headers.Get(DelayHeader)
	switch n := v.(type) {
	case string:
		var err error
		ms, err = strconv.ParseInt(n, 10, 64)
		ok = err == nil
	case float32:
		ms, ok = wholeMs(float64(n))
	case float64:
		ms, ok = wholeMs(n)
	case mq.Decimal:
		ms, ok = wholeMs(float64(n.Value) / math.Pow10(int(n.Scale)))
	default:
		ms, ok = mq.Int(v)
	}
	return ms, ok && ms > 0 && ms <= delayMsMax
}

// wholeMs is what is before the point of a number that can be a delay.
func wholeMs(f float64) (ms int64, ok bool) { return int64(f), f >= 0 && f <= delayMsMax }

// storesNothing reports whether a message asks not to be kept.
func storesNothing(headers mq.Table) bool {
	v, _ := headers.Get(HistoryNoStore)
	no, _ := v.(bool)
	return no
}

// HistoryNoStore is the header of a message that a history exchange is not to keep.
const HistoryNoStore = "x-recent-history-no-store"

// DelayHeader is the header that says how long a delayed exchange keeps a message, in
// milliseconds.
const DelayHeader = "x-delay"

// delayMsMax is the longest delay; a message that asks for more is not
// delayed at all (RabbitMQ's plugin likewise).
const delayMsMax = 1<<32 - 1
