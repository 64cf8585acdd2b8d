package shard

// turnoverPeriodMs is for how long, at least, a queue remembers the pace of its clients. It forgets after twice that.
const turnoverPeriodMs = 500

// turnover estimates how many messages a queue's clients take in a short window of time. It follows a rise at once.
type turnover struct {
	total                        uint64 // the latest dispatch.Queue.Turnover
	windowStartMs, periodStartMs int64
	inWindow                     int
	current, previous            turnoverPeriod
}

type turnoverPeriod struct {
	sum  int
	peak int // the highest count of a window
}

// update takes the present total, and returns the expected count of the next window.
func (t *turnover) update(total uint64, nowMs, windowMs int64) int {
	switch age := nowMs - t.periodStartMs; {
	case age < 0, age >= 2*turnoverPeriodMs: // the clock may have been set back
		*t = turnover{total: t.total, windowStartMs: nowMs, periodStartMs: nowMs}
	case age >= turnoverPeriodMs:
		t.previous, t.current = t.current, turnoverPeriod{}
		t.periodStartMs += turnoverPeriodMs
	}
	if nowMs-t.windowStartMs >= windowMs {
		t.windowStartMs, t.inWindow = nowMs, 0
	}

	if total != t.total {
		added := int(total - t.total)
		t.total = total
		t.inWindow += added
		t.current = turnoverPeriod{t.current.sum + added, max(t.current.peak, t.inWindow)}
	}

	// A single message shows no pace. So a worker with long jobs has nothing reserved beyond its prefetch count.
	repetitions := max(0, t.current.sum+t.previous.sum-1)
	return min(max(t.current.peak, t.previous.peak), repetitions)
}

// forget drops what has been measured.
func (t *turnover) forget(total uint64) { *t = turnover{total: total} }
