package shard

import (
	"context"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/storage/segment"
)

// forecastScanMax is the length up to which a forecast reads the size of each message. Beyond it, it uses their mean.
const forecastScanMax = 200_000

// ProposedLimits are the limits that a queue would have under another policy, or with other arguments. A negative number means no limit.
type ProposedLimits struct{ MaxLength, MaxBytes, DeliveryLimit int64 }

// Forecast is what ProposedLimits would do to the present messages of a queue.
type Forecast struct {
	Messages     int64
	HasConsumers bool
	OverLength   int64 // the messages that the length limits would remove
	Estimated    bool  // OverLength assumes that all messages have the same size
	Exhausted    int64 // the messages that have failed more often than the delivery limit allows
	Cut          int64 // the messages that length limits have removed so far, since this node began to lead the queue
}

// Forecast changes nothing. rec must have the proposed priorities, which decide the order of removals. ok is false if
// this node does not lead the queue, or ctx ends first.
func (s *Replica) Forecast(ctx context.Context, rec *meta.Queue, limits ProposedLimits) (f Forecast, ok bool) {
	result := make(chan Forecast, 1)
	s.withLeader(func(l *leader) {
		ok = l.opened || l.passive // a new leader does not know its consumers yet
		if ok {
			l.lengths.forecast(rec, limits, result)
		}
	})
	if !ok {
		return Forecast{}, false
	}
	select {
	case f = <-result:
		return f, true
	case <-ctx.Done():
		return Forecast{}, false
	}
}

// forecast sends its result later if it has to read sizes from disk.
func (ll *lengthLimits) forecast(rec *meta.Queue, limits ProposedLimits, result chan<- Forecast) {
	counts := ll.l.queueCounts(rec.ID)
	f := Forecast{Messages: int64(counts.Ready + counts.Unacked), HasConsumers: counts.Consumers > 0}
	q := ll.l.queues[rec.ID]
	if q != nil {
		f.Cut = q.exits.overLength
	}
	if f.Messages == 0 {
		result <- f
		return
	}

	st := ll.state.Queue(rec.ID)
	ready := int64(st.Count())
	if q != nil {
		ready -= int64(q.dispatcher.Unacked() + q.dispatcher.Scheduled())
	}
	if limits.MaxLength >= 0 {
		f.OverLength = max(0, ready-limits.MaxLength)
	}
	f.Exhausted = countExhausted(st, limits.DeliveryLimit)
	totalBytes, _, _ := ll.bodies.Weight(uint64(rec.ID))
	switch {
	case limits.MaxBytes < 0 || totalBytes <= limits.MaxBytes:
		result <- f
	case f.Messages > forecastScanMax:
		fitting := float64(f.Messages) * float64(limits.MaxBytes) / float64(totalBytes)
		f.OverLength, f.Estimated = max(f.OverLength, ready-int64(fitting)), true
		result <- f
	default:
		ll.countOverBytes(rec, limits.MaxBytes, func(n int64) {
			f.OverLength = max(f.OverLength, n)
			result <- f
		})
	}
}

func countExhausted(st *queue.Queue, deliveryLimit int64) (n int64) {
	if deliveryLimit < 0 {
		return 0
	}
	rules := arguments.Rules{DeliveryLimit: deliveryLimit}
	st.EachNote(func(_ mq.Seq, note queue.Note) {
		if !note.Buried && rules.Exhausted(note.Failed) {
			n++
		}
	})
	return n
}

// countOverBytes calls done with the number of messages that dropHead would remove for a limit in bytes.
func (ll *lengthLimits) countOverBytes(rec *meta.Queue, maxBytes int64, done func(n int64)) {
	priorities, q := arguments.RulesOf(rec).Priorities, ll.l.queues[rec.ID]
	priorities.UndoneFirst = arguments.GroupHeader(rec.Args) == ""
	sizesByRank, excessBytes := make([][]uint32, priorities.Ranks()), -maxBytes
	visit := func(seq uint64, r segment.Record) {
		if q != nil && q.dispatcher.IsHeld(mq.Seq(seq)) || queue.ScheduledTime(r.ExpiryMs) != 0 {
			return
		}
		rank, size := priorities.Rank(r.Flags, r.Priority), recordBodySize(&r)
		sizesByRank[rank] = append(sizesByRank[rank], size)
		excessBytes += int64(size)
	}
	ll.bodies.Scan(uint64(rec.ID), visit, func() {
		var n int64
		for _, sizes := range sizesByRank {
			for ; len(sizes) > 0 && excessBytes > 0; sizes = sizes[1:] {
				excessBytes -= int64(sizes[0])
				n++
			}
		}
		done(n)
	})
}
