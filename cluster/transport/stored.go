package transport

import (
	"slices"
	"sync"
	"time"

	"warren/cluster/await"
)

const (
	// storedWaitMax is how long AwaitStored waits for a follower before that follower counts as lagging. One
	// that stores handovers in the order of their causes is a few syncs behind.
	storedWaitMax = time.Second
	// After timeoutsMax timeouts in a row, a follower counts as lagging for at least slowPeriod. Under a light load it
	// would otherwise catch up between any two waits, and delay each of them.
	timeoutsMax = 3
	slowPeriod  = 30 * time.Second
)

// storedWaits has the state of AwaitStored.
type storedWaits struct {
	changed await.Broadcast // at each response of a follower

	mu       sync.Mutex
	lagging  map[string]catchUpGoal
	timeouts map[string]int // in a row, by follower
}

// catchUpGoal is an entry that a lagging follower must store within storedWaitMax, to be waited for again.
type catchUpGoal struct {
	index     uint64
	setAt     time.Time
	notBefore time.Time // see slowPeriod
}

// AwaitStored implements raftgroup.Transport.
func (t *Transport) AwaitStored(term, index uint64, voters []string) {
	t.spares.flush(index)
	timeout := time.NewTimer(storedWaitMax)
	defer timeout.Stop()
	awaited := slices.Clone(voters)
	for {
		changed := t.stored.changed.Next()
		awaited = slices.DeleteFunc(awaited, func(id string) bool {
			if id == t.Node || t.stored.isLagging(id) {
				return true
			}
			hasResponded := t.progress.hasStoredOrFailed(id, term, index)
			if hasResponded {
				t.stored.resetTimeouts(id)
			}
			return hasResponded
		})
		if len(awaited) == 0 {
			return
		}
		select {
		case <-changed:
		case <-t.closed:
			return
		case <-timeout.C:
			t.stored.markLagging(awaited, index)
			return
		}
	}
}

func (p *progress) hasStoredOrFailed(id string, term, index uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.followers[id]
	return r.term == term && (r.match >= index || r.unreachable)
}

func (w *storedWaits) isLagging(id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, lags := w.lagging[id]
	return lags
}

func (w *storedWaits) resetTimeouts(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.timeouts, id)
}

func (w *storedWaits) markLagging(ids []string, index uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lagging == nil {
		w.lagging, w.timeouts = map[string]catchUpGoal{}, map[string]int{}
	}
	for _, id := range ids {
		if _, lags := w.lagging[id]; !lags { // concurrent waits count once
			w.timeouts[id]++
		}
		goal := catchUpGoal{index: index} // its time has run out already
		if w.timeouts[id] >= timeoutsMax {
			goal.notBefore = time.Now().Add(slowPeriod)
		}
		w.lagging[id] = goal
	}
}

// recordStored wakes the waiters after a request to a follower, and checks whether that follower still lags.
func (t *Transport) recordStored(id string, match uint64) {
	w := &t.stored
	w.mu.Lock()
	defer w.mu.Unlock()
	w.changed.Notify()
	goal, lags := w.lagging[id]
	if !lags || match < goal.index || time.Now().Before(goal.notBefore) {
		return
	}
	last := t.spares.leaderIndex()
	if match >= last || time.Since(goal.setAt) < storedWaitMax {
		delete(w.lagging, id)
	} else {
		w.lagging[id] = catchUpGoal{index: last, setAt: time.Now()}
	}
}
