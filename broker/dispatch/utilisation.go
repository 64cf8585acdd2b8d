package dispatch

import "math"

// halfLifeMs is after how long a moment counts half in the utilisation.
const halfLifeMs = 1000

// waitAverage is a moving average of the time in which messages waited for a consumer with credit.
type waitAverage struct {
	waiting bool
	sinceMs int64   // when now last changed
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

// Dispatched hears that all that could be handed out has been, of count live messages.
func (q *Queue) Dispatched(nowMs int64, count uint64) {
	waits := count > uint64(q.held+q.nDeferred) && !q.Able()
	if w := &q.waiting; waits != w.waiting {
		*w = waitAverage{waiting: waits, sinceMs: nowMs, share: w.at(nowMs)}
	}
}

// Utilisation is the recent share of the time, from 0 to 1, in which no message had to wait for
// a consumer with credit. It is 0 without consumers.
func (q *Queue) Utilisation(nowMs int64) float64 {
	if q.attached == 0 {
		return 0
	}
	return math.Round((1-q.waiting.at(nowMs))*1e4) / 1e4
}
