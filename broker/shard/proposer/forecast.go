package proposer

import "time"

// writeForecast tells whether publishes are about to cause another entry, which acknowledgements can share.
type writeForecast struct {
	lastAt time.Time     // when the latest publish arrived
	gap    time.Duration // about the longest recent interval between publishes; 0 after a pause
	// unmatched is how many more messages have arrived lately than were acknowledged. While a backlog drains, it is
	// mostly 0, and a rare publish then does not hold back many acknowledgements.
	unmatched int
}

// gapMemory is how many times its own length a long interval takes to be forgotten.
const gapMemory = 4

// recordPublishes records the arrival of a batch with the given number of messages.
func (f *writeForecast) recordPublishes(messages int, now time.Time) {
	interval := now.Sub(f.lastAt)
	f.lastAt = now
	f.unmatched = min(f.unmatched+messages, DeferredAcksMax)

	if interval > DeferWait {
		f.gap = 0
		return
	}
	f.gap = max(interval, f.gap-interval/gapMemory)
}

// waitOf records a batch of acknowledgements, and returns how long they wait for the next entry.
func (f *writeForecast) waitOf(acks int, now time.Time) time.Duration {
	outrunsPublishes := acks > f.unmatched
	f.unmatched = max(0, f.unmatched-acks)
	if outrunsPublishes {
		return settleWait
	}

	// A publish that is a whole interval late is no longer expected.
	untilOverdue := f.lastAt.Add(2 * f.gap).Sub(now)
	return min(max(untilOverdue, settleWait), DeferWait)
}
