package metadata

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

const (
	// VisibleWait is how long a change waits for a live node that does not say
	// that it has applied it. Then that node is counted out until it has caught up.
	VisibleWait = 500 * time.Millisecond
	// VisibleLook is how often a change that waits for the lease of a node which
	// cannot be reached looks whether that is known to have ended.
	VisibleLook = 10 * time.Millisecond
)

// visibility holds back the answers to metadata changes until every live node
// has applied them, so that what is declared through one node can be used
// through any other. It lives as long as this node leads the metadata.
//
// Whoever may route without a change holds it back, too: a node with a lease on an
// older View. So what counts is when that ends, and not whether the node answers,
// or the connection to it is there. Only of a node that has ended nothing is left.
//
// What an earlier leader gave is not known here, and need not be: it answered under
// its Raft lease, which was over before this one could be elected. What it gave
// ends one ViewLeaseTerm later at the latest, since nodes count from before they
// asked; and until then each member is taken to have a lease. That holds for any
// number of leaders in a row.
type visibility struct {
	lane peer.Lane
	slog *slog.Logger

	mu       sync.Mutex
	ended    bool
	index    map[mq.NodeID]uint64       // how far each node has said that it is
	levels   map[mq.NodeID]int          // what each node has said that it knows, see Level
	lagging  map[mq.NodeID]uint64       // counted out until it has applied that much
	leases   map[mq.NodeID]grantedLease // on Views; some are over
	waiters  []visibleWaiter            // in the order of index, and of since
	timer    *time.Timer                // runs look; nil until there was need of it
	due      time.Time                  // when it will; zero if it is not set
	lagCount uint64                     // how often a node was counted out
}

// grantedLease is a node's lease.
type grantedLease struct {
	until time.Time
	index uint64 // that it is known to have applied, also after its connection is lost
}

type visibleWaiter struct {
	index uint64
	since time.Time
	done  func(visible bool)
}

func newVisibility(lane peer.Lane, view *meta.View, log *slog.Logger) *visibility {
	v := &visibility{
		lane: lane, slog: log,
		index: map[mq.NodeID]uint64{}, levels: map[mq.NodeID]int{}, lagging: map[mq.NodeID]uint64{}, leases: map[mq.NodeID]grantedLease{},
	}
	if view.Level() >= meta.LevelViewLeases {
		for _, n := range view.Nodes() {
			v.leases[n.ID] = grantedLease{until: time.Now().Add(ViewLeaseTerm)}
		}
	}
	return v
}

// grant gives a node a lease on the View that the leader has now, once it has
// applied that too, and answers how long it lasts. None is given to a node that is
// counted out, for which changes would wait again and again, nor to one that is no
// member, of which the next leader would not know.
//
// The View is read with mu held: a change that waits by then is in it.
func (v *visibility) grant(to mq.NodeID, newest func() *meta.View) (index uint64, term time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	view := newest()
	if v.ended || v.lagging[to] > 0 || view.NodeByID(to) == nil {
		return view.Index(), 0
	}
	g := v.leases[to]
	g.until = time.Now().Add(ViewLeaseTerm)
	v.leases[to] = g
	return view.Index(), ViewLeaseTerm
}

// await calls tell once every live node has applied index, or with false when
// this node leads no more and cannot know.
func (v *visibility) await(index uint64, done func(visible bool)) {
	v.mu.Lock()
	if v.ended {
		v.mu.Unlock()
		done(false)
		return
	}
	w, at := visibleWaiter{index, time.Now(), done}, len(v.waiters)
	for ; at > 0 && v.waiters[at-1].index > index; at-- {
		w.since = v.waiters[at-1].since // index was there by then
	}
	v.waiters = slices.Insert(v.waiters, at, w)
	v.notifyAndUnlock()
}

// recordApplied hears how far a node is, and what level it knows.
func (v *visibility) recordApplied(node mq.NodeID, index uint64, level int) {
	v.mu.Lock()
	v.levels[node] = level
	v.index[node] = max(v.index[node], index)
	if missed := v.lagging[node]; missed > 0 && index >= missed {
		delete(v.lagging, node)
		v.slog.Info("node has caught up with the metadata", "peer", node, "index", index)
	}
	v.notifyAndUnlock()
}

// removeNode forgets a node that cannot be reached: it is not live. Its lease stays.
func (v *visibility) removeNode(node mq.NodeID) {
	v.mu.Lock()
	if g, ok := v.leases[node]; ok {
		g.index = max(g.index, v.index[node])
		v.leases[node] = g
	}
	delete(v.index, node)
	delete(v.levels, node)
	delete(v.lagging, node)
	v.notifyAndUnlock()
}

// notifyAndUnlock tells everybody whose change is visible now. Called with mu held;
// releases it.
func (v *visibility) notifyAndUnlock() {
	low, now := v.minAppliedLocked(), time.Now()
	n := 0
	for n < len(v.waiters) && v.waiters[n].index <= low && !v.hasStaleLeaseLocked(&v.waiters[n], now) {
		n++
	}
	ready := v.waiters[:n:n]
	v.waiters = v.waiters[n:]
	if len(v.waiters) > 0 && !v.ended {
		wait := VisibleWait - now.Sub(v.waiters[0].since)
		if v.waiters[0].index <= low { // a lease is in the way
			wait = VisibleLook
		} else if wait <= 0 { // a node has just come
			wait = VisibleWait
		}
		v.armTimerLocked(now, wait)
	}
	v.mu.Unlock()
	for _, w := range ready {
		w.done(true)
	}
}

// armTimerLocked has look run after a while, or sooner. Runs with mu held.
func (v *visibility) armTimerLocked(now time.Time, wait time.Duration) {
	due := now.Add(max(0, wait))
	if !v.due.IsZero() && !due.Before(v.due) {
		return
	}
	v.due = due
	if v.timer == nil {
		v.timer = time.AfterFunc(wait, v.onTimer)
		return
	}
	v.timer.Reset(wait)
}

// minAppliedLocked is how far the live nodes are. Runs with mu held.
func (v *visibility) minAppliedLocked() uint64 {
	low := v.index[v.lane.Self()]
	for _, p := range v.lane.Peers() {
		if v.lagging[p] == 0 {
			low = min(low, v.index[p])
		}
	}
	return low
}

// hasStaleLeaseLocked reports whether a node may still route without a change. Whoever got a
// lease since the change waits has applied it by the time that the lease counts.
// Runs with mu held.
func (v *visibility) hasStaleLeaseLocked(w *visibleWaiter, now time.Time) bool {
	if now.Sub(w.since) >= ViewLeaseTerm {
		return false
	}
	for id, g := range v.leases {
		if now.Before(g.until) && max(g.index, v.index[id]) < w.index && !v.lane.Dead(id) {
			return true
		}
	}
	return false
}

// onTimer counts out the nodes that the oldest change has waited for too long, and
// sees which leases are over.
func (v *visibility) onTimer() {
	v.mu.Lock()
	v.due = time.Time{}
	if v.ended || len(v.waiters) == 0 {
		v.mu.Unlock()
		return
	}
	if w := &v.waiters[0]; time.Since(w.since) >= VisibleWait {
		newest := v.waiters[len(v.waiters)-1].index
		for _, p := range v.lane.Peers() {
			if index := v.index[p]; index < w.index && v.lagging[p] == 0 {
				v.lagging[p] = newest
				v.lagCount++
				v.slog.Warn("node is not applying metadata changes; changes proceed without waiting for it", "peer", p, "index", index, "want", w.index)
			}
		}
	}
	v.notifyAndUnlock()
}

// close answers everybody: this node leads no more.
func (v *visibility) close() {
	v.mu.Lock()
	v.ended = true
	waiters := v.waiters
	v.waiters = nil
	v.mu.Unlock()
	for _, w := range waiters {
		w.done(false)
	}
}
