package api

import (
	"iter"

	"warren/mq"
)

// Removals counts the messages that are in a queue and those that have left it, by reason, at one index of
// its group's log.
type Removals struct {
	// Present is the number of messages in the queue. Unlike the ready and unacknowledged counts, it includes
	// messages whose removal is not committed yet.
	Present uint64      `json:"p,omitempty"`
	Removed mq.Removals `json:"r"`
}

// Enqueued returns the number of messages that the queue has accepted. It includes duplicates, which the
// queue removes on arrival, and the messages that the queue held when counting began.
func (r *Removals) Enqueued() uint64 { return r.Present + r.Removed.Total() }

// Reasons iterates over the removal reasons that have a nonzero count, with their counts.
func (r *Removals) Reasons() iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		for reason, n := range r.Removed {
			if n > 0 && !yield(mq.Removal(reason).String(), n) {
				return
			}
		}
	}
}

// newerRemovals returns the later of two reports about a queue; either may be nil. The counters are
// replicated, so the reports of a deposed leader and its successor must not be added up.
func newerRemovals(a, b *Removals) *Removals {
	if a == nil || b != nil && (b.Enqueued() > a.Enqueued() || b.Removed.Total() > a.Removed.Total()) {
		return b
	}
	return a
}
