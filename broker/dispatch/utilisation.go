package dispatch

import "math"

const halfLifeMs = 1000

// waitAverage is a moving average of the fraction of time in which messages waited for a consumer with
// credit.
type waitAverage struct {
	waiting bool
	sinceMs int64   // when waiting last changed
	share   float64 // the average at that time
}

func (w *waitAverage) at(nowMs int64) float64 {
	target := 0.0
	if w.waiting {
		target = 1
	}
	if nowMs <= w.sinceMs {
		return w.share
	}
	return target + (w.share-target)*math.Exp2(float64(w.sinceMs-nowMs)/halfLifeMs)
}

// UpdateUtilisation updates the utilisation after a dispatch round. count is the number of live messages.
func (q *Queue) UpdateUtilisation(nowMs int64, count uint64) {
	isWaiting := count > uint64(q.nHeld+q.nDeferred) && !q.CanDeliver()
	if w := &q.waitAverage; isWaiting != w.waiting {
		*w = waitAverage{waiting: isWaiting, sinceMs: nowMs, share: w.at(nowMs)}
	}
}

// Utilisation returns the fraction of recent time in which no message had to wait for a consumer with credit.
// It returns 0 if the queue has no consumers.
func (q *Queue) Utilisation(nowMs int64) float64 {
	if q.nAttached == 0 {
		return 0
	}
	return math.Round((1-q.waitAverage.at(nowMs))*1e4) / 1e4
}
