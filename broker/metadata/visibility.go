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
	// VisibleWait is how long a change waits for a live node to report that it has applied it. The node is
	// then excluded until it catches up.
	VisibleWait = 500 * time.Millisecond
	// VisiblePollInterval is how often a change that is blocked by an unreachable node's lease checks whether
	// that node has terminated.
	VisiblePollInterval = 10 * time.Millisecond
)

// visibility delays the acknowledgement of metadata changes until every live node has applied them, so that
// an object declared through one node can be used through any other. It exists while this node leads the
// metadata.
//
// A node with a lease on an older View also delays a change, because it can still route without it. Only the
// expiry of the lease or the node's known termination ends that wait; the state of its connection does not
// matter.
//
// Leases granted by earlier leaders are unknown here. Each was granted under a Raft lease that expired before
// this leader was elected, and nodes measure leases from before their request. They therefore expire within
// one ViewLeaseTerm, and until then every member is assumed to hold one. This holds for any number of
// successive leaders.
type visibility struct {
	lane peer.Lane
	slog *slog.Logger

	mu            sync.Mutex
	closed        bool
	appliedIndex  map[mq.NodeID]uint64       // as reported by each node
	levels        map[mq.NodeID]levelReport  // level reported by each node
	excludedUntil map[mq.NodeID]uint64       // lagging nodes, each with the index that it must apply to be included again
	leases        map[mq.NodeID]grantedLease // View leases, including expired ones
	waiters       []visibleWaiter            // sorted by index, and by waitingSince
	timer         *time.Timer                // runs onTimer; created on first use
	timerDeadline time.Time                  // zero if timer is not armed
	lagCount      uint64                     // number of exclusions
}

type grantedLease struct {
	expiresAt time.Time
	index     uint64 // known to be applied; kept after the connection is lost
}

type visibleWaiter struct {
	index        uint64
	waitingSince time.Time
	done         func(visible bool)
}

func newVisibility(lane peer.Lane, view *meta.View, log *slog.Logger) *visibility {
	v := &visibility{
		lane: lane, slog: log,
		appliedIndex: map[mq.NodeID]uint64{}, levels: map[mq.NodeID]levelReport{}, excludedUntil: map[mq.NodeID]uint64{}, leases: map[mq.NodeID]grantedLease{},
	}
	for _, n := range view.Nodes() {
		v.leases[n.ID] = grantedLease{expiresAt: time.Now().Add(ViewLeaseTerm)}
	}
	return v
}

// grantLease gives a node a lease on the leader's current View, valid once the node has applied the returned
// index, and returns its duration. The duration is 0 for a lagging node, which would delay changes
// repeatedly, and for a non-member, which the next leader would not know about.
//
// The View is read with mu held, so it contains every change that is already waiting.
func (v *visibility) grantLease(node mq.NodeID, currentView func() *meta.View) (index uint64, duration time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	view := currentView()
	if v.closed || v.excludedUntil[node] > 0 || view.NodeByID(node) == nil {
		return view.Index(), 0
	}
	g := v.leases[node]
	g.expiresAt = time.Now().Add(ViewLeaseTerm)
	v.leases[node] = g
	return view.Index(), ViewLeaseTerm
}

// whenVisible calls done(true) once every live node has applied index, or done(false) if this node loses leadership
// first.
func (v *visibility) whenVisible(index uint64, done func(visible bool)) {
	v.mu.Lock()
	if v.closed {
		v.mu.Unlock()
		done(false)
		return
	}
	w, pos := visibleWaiter{index, time.Now(), done}, len(v.waiters)
	for ; pos > 0 && v.waiters[pos-1].index > index; pos-- {
		w.waitingSince = v.waiters[pos-1].waitingSince // index was already committed at that time
	}
	v.waiters = slices.Insert(v.waiters, pos, w)
	v.notifyAndUnlock()
}

func (v *visibility) recordApplied(node mq.NodeID, index uint64, level levelReport) {
	v.mu.Lock()
	v.levels[node] = level
	v.appliedIndex[node] = max(v.appliedIndex[node], index)
	if required := v.excludedUntil[node]; required > 0 && index >= required {
		delete(v.excludedUntil, node)
		v.slog.Info("node has caught up with the metadata", "peer", node, "index", index)
	}
	v.notifyAndUnlock()
}

// removeNode stops treating an unreachable node as live. Its lease remains.
func (v *visibility) removeNode(node mq.NodeID) {
	v.mu.Lock()
	if g, ok := v.leases[node]; ok {
		g.index = max(g.index, v.appliedIndex[node])
		v.leases[node] = g
	}
	delete(v.appliedIndex, node)
	delete(v.levels, node)
	delete(v.excludedUntil, node)
	v.notifyAndUnlock()
}

// notifyAndUnlock completes the waiters whose changes are visible. It is called with mu held, and releases
// it.
func (v *visibility) notifyAndUnlock() {
	minApplied, now := v.minAppliedLocked(), time.Now()
	n := 0
	for n < len(v.waiters) && v.waiters[n].index <= minApplied && !v.hasStaleLeaseLocked(&v.waiters[n], now) {
		n++
	}
	ready := v.waiters[:n:n]
	v.waiters = v.waiters[n:]
	if len(v.waiters) > 0 && !v.closed {
		wait := VisibleWait - now.Sub(v.waiters[0].waitingSince)
		if v.waiters[0].index <= minApplied { // blocked by a lease
			wait = VisiblePollInterval
		} else if wait <= 0 { // a node has just connected
			wait = VisibleWait
		}
		v.armTimerLocked(now, wait)
	}
	v.mu.Unlock()
	for _, w := range ready {
		w.done(true)
	}
}

// armTimerLocked schedules onTimer after wait, unless it is due sooner.
func (v *visibility) armTimerLocked(now time.Time, wait time.Duration) {
	due := now.Add(max(0, wait))
	if !v.timerDeadline.IsZero() && !due.Before(v.timerDeadline) {
		return
	}
	v.timerDeadline = due
	if v.timer == nil {
		v.timer = time.AfterFunc(wait, v.onTimer)
		return
	}
	v.timer.Reset(wait)
}

func (v *visibility) minAppliedLocked() uint64 {
	lowest := v.appliedIndex[v.lane.Self()]
	for _, p := range v.lane.Peers() {
		if v.excludedUntil[p] == 0 {
			lowest = min(lowest, v.appliedIndex[p])
		}
	}
	return lowest
}

// hasStaleLeaseLocked reports whether a node may still route without w's change. A lease granted after the
// change began waiting is valid only once its node has applied the change.
func (v *visibility) hasStaleLeaseLocked(w *visibleWaiter, now time.Time) bool {
	if now.Sub(w.waitingSince) >= ViewLeaseTerm {
		return false
	}
	for id, g := range v.leases {
		if now.Before(g.expiresAt) && max(g.index, v.appliedIndex[id]) < w.index && !v.lane.Dead(id) {
			return true
		}
	}
	return false
}

// onTimer excludes the nodes for which the oldest change has waited too long, and rechecks the leases.
func (v *visibility) onTimer() {
	v.mu.Lock()
	v.timerDeadline = time.Time{}
	if v.closed || len(v.waiters) == 0 {
		v.mu.Unlock()
		return
	}
	if w := &v.waiters[0]; time.Since(w.waitingSince) >= VisibleWait {
		newest := v.waiters[len(v.waiters)-1].index
		for _, p := range v.lane.Peers() {
			if index := v.appliedIndex[p]; index < w.index && v.excludedUntil[p] == 0 {
				v.excludedUntil[p] = newest
				v.lagCount++
				v.slog.Warn("node is not applying metadata changes; changes proceed without waiting for it", "peer", p, "index", index, "want", w.index)
			}
		}
	}
	v.notifyAndUnlock()
}

// close fails all waiters when this node loses leadership.
func (v *visibility) close() {
	v.mu.Lock()
	v.closed = true
	waiters := v.waiters
	v.waiters = nil
	v.mu.Unlock()
	for _, w := range waiters {
		w.done(false)
	}
}
