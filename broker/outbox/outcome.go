package outbox

import (
	"bytes"

	"warren/fsm/queue"
	"warren/internal/fields"
)

// OutcomeListener is a Confirmer of a write to a compacted queue.
type OutcomeListener interface {
	// SetOutcome is called before Confirm, unless the write was discarded as a duplicate.
	SetOutcome(queue.Outcome)
}

// recordOutcomes keeps the queue.Result.Outcomes of a batch until its waiters are notified.
func (b *Sender) recordOutcomes(seq uint64, outcomes []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.window) > 0 && seq-b.window[0].seq < uint64(len(b.window)) {
		b.window[seq-b.window[0].seq].outcomes = bytes.Clone(outcomes)
	}
}

// passOutcomes gives each listener its outcome. Waiters and outcomes are both in message order.
func (s *sentBatch) passOutcomes() {
	waiters := s.messageWaiters
	for p := fields.Read(s.outcomes); p.More() && p.Err() == nil; {
		message, outcome := queue.ReadOutcome(&p)
		for ; len(waiters) > 0 && waiters[0].messageIndex <= message; waiters = waiters[1:] {
			if l, ok := waiters[0].Confirm.(OutcomeListener); ok && waiters[0].messageIndex == message {
				l.SetOutcome(outcome)
			}
		}
	}
}
