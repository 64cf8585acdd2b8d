package route

import (
	"encoding/binary"
	"math/rand/v2"
	"strconv"

	"warren/broker/topology/exchange"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
)

var _ exchange.Message[*meta.Binding] = (*walk)(nil)

// Keys implements exchange.Message.
func (w *walk) Keys() [][]byte { return w.keys }

// Headers implements exchange.Message.
func (w *walk) Headers() mq.Table { return format.Headers(w.content) }

// Property implements exchange.Message.
func (w *walk) Property(name string) []byte {
	switch name {
	case "correlation_id":
		return format.CorrelationID(w.content)
	case "message_id":
		return format.MessageID(w.content)
	case "timestamp":
		if seconds, ok := format.Timestamp(w.content); ok {
			return strconv.AppendUint(nil, uint64(seconds), 10)
		}
	}
	return nil
}

// seed derives the walk's random numbers from the identity of its message.
func (w *walk) seed(identity [16]byte) {
	w.seeded = true
	w.rng.Seed(binary.BigEndian.Uint64(identity[:]), binary.BigEndian.Uint64(identity[8:]))
}

// Random implements exchange.Message.
func (w *walk) Random(n int) int {
	if w.seeded {
		return rand.New(&w.rng).IntN(n)
	}
	return rand.IntN(n)
}

// Place implements exchange.Message.
func (w *walk) Place(b *meta.Binding) exchange.Locality {
	if b.ToExchange {
		return exchange.Elsewhere
	}
	q := w.view.Queue(w.vhost, b.Destination)
	if q == nil {
		return exchange.Elsewhere
	}
	return w.router.locality(q)
}

// Message is a routed message.
type Message struct {
	Flags, Priority uint8
	TTLMs           int64 // per-message TTL; negative means none
	Content         mq.Content
	Windows         []queue.Window // in addition to the windows of its targets
	NowMs           int64          // set if there are any windows
	Delivered       bool           // it must be flagged as redelivered
	Receipt         *queue.Receipt // set for a handover that has a ticket
	Claim           *mq.Claim      // set for a message that a link publishes exactly once
	dueMs           int64          // set for a scheduled message that returns from the trash
}

// expiry returns when m expires in the queues of a target; 0 means never.
func (m *Message) expiry(t *Target, nowMs func() int64) int64 {
	switch {
	case t.KeepMs > 0:
		return max(1, mq.AddMs(nowMs(), t.KeepMs))
	case t.KeepMs == keepForever:
		return 0
	}
	ttlMs := m.TTLMs
	if ttlMs < 0 || t.ttlMs >= 0 && t.ttlMs < ttlMs {
		ttlMs = t.ttlMs
	}
	switch {
	case ttlMs < 0:
		return 0
	case ttlMs == 0:
		return queue.ExpiresAtOnce
	}
	return max(1, mq.AddMs(nowMs(), ttlMs))
}

// HistoryOnly reports whether all targets are history queues, or fan-out queues that probably do not need the
// message. The message is then unroutable.
func HistoryOnly(targets []Target) bool {
	for i := range targets {
		if targets[i].KeepMs != keepForever && targets[i].Fanout != MaybeSubscribed {
			return false
		}
	}
	return true
}
