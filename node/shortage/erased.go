package shortage

import "time"

// retainedInterval is how often a reclaim is repeated for space that the last one could not free.
const retainedInterval = 200 * time.Millisecond

// erasedSpace estimates the space that kept messages still take after their erasure, whoever has caused that. Unlike
// unfreedSpace, it is not misled by the messages that arrive meanwhile.
type erasedSpace struct {
	keptBytes int64 // at the last measurement

	// Erased bytes pass through these stages.
	fresh      int64 // no reclaim has begun since
	reclaiming int64
	retained   int64 // a reclaim has left them, as for a backup
	deleting   int64 // for deletionDelay after the reclaim

	reclaimedAt time.Time
}

// measure returns the estimate, given the present size of the kept messages.
func (e *erasedSpace) measure(now time.Time, keptBytes int64) int64 {
	e.fresh += max(0, e.keptBytes-keptBytes)
	e.keptBytes = keptBytes

	if now.Sub(e.reclaimedAt) >= deletionDelay {
		e.deleting = 0
	}
	return e.fresh + e.reclaiming + e.retained + e.deleting
}

func (e *erasedSpace) awaitsReclaim(now time.Time) bool {
	return e.fresh > 0 || e.retained > 0 && now.Sub(e.reclaimedAt) >= retainedInterval
}

func (e *erasedSpace) beginReclaim() {
	e.reclaiming, e.fresh, e.retained = e.fresh+e.retained, 0, 0
}

func (e *erasedSpace) endReclaim(now time.Time, retainedBytes int64) {
	e.retained = min(e.reclaiming, retainedBytes)
	e.deleting, e.reclaiming, e.reclaimedAt = e.reclaiming-e.retained, 0, now
}
