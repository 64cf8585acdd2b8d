package report

import (
	"cmp"
	"slices"
	"time"

	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

const (
	// relocationStallTime is how long a queue may take to move to another group before that is reported.
	relocationStallTime = time.Minute
	// stallsMax is how many stalls a node reports. It omits the shortest.
	stallsMax = 1000
)

var stallKinds = map[shard.StallKind]api.StallKind{
	shard.Held: api.StallHeld, shard.DeadLetters: api.StallDeadLetters, shard.Delayed: api.StallDelayed, shard.Moved: api.StallMoved,
	shard.KeyHeld: api.StallKeyHeld, shard.LookAheadFull: api.StallLookAhead,
	shard.Committed: api.StallCommitted, shard.Published: api.StallMQTT, shard.Imbalanced: api.StallImbalance,
	shard.AwaitingETA: api.StallAwaitingETA, shard.TimedOut: api.StallTimedOut, shard.Due: api.StallDue,
}

// stalls returns the work of this node's queues that makes no progress, and the number of omitted stalls.
func (r *Reporter) stalls(v *meta.View) (all []api.Stall, omitted int) {
	for _, s := range r.Broker.Stalls() {
		if !v.VHostIsNewer(s.VHost, s.Queue) { // the users of a recreated vhost must not see the old one's queues
			all = append(all, api.Stall{
				Kind:      stallKinds[s.Kind],
				VHost:     s.VHost,
				Name:      s.Name,
				Messages:  s.Messages,
				Consumers: s.Consumers,
				ForMs:     s.For.Milliseconds(),
				Key:       s.Key,
				Position:  uint64(s.Head),
				Holder:    api.HolderID(s.Holder),
			})
		}
	}
	for id, age := range r.tracker.observeRelocations(time.Now(), relocatingQueues(v)) {
		if q := v.QueueByID(id); age >= relocationStallTime && q.Role == meta.ClientQueue {
			all = append(all, api.Stall{Kind: api.StallRelocation, VHost: q.VHost, Name: q.Name, ForMs: age.Milliseconds()})
		}
	}
	slices.SortFunc(all, func(a, b api.Stall) int { return cmp.Compare(b.ForMs, a.ForMs) })
	return all[:min(len(all), stallsMax)], max(0, len(all)-stallsMax)
}

func relocatingQueues(v *meta.View) (ids []mq.QueueID) {
	for _, g := range v.Groups() {
		for q := range v.RelocatingQueuesOf(g.ID) {
			ids = append(ids, q.ID)
		}
	}
	return ids
}

// observeRelocations returns for how long each of the given queues has been relocating, and forgets all others.
func (t *progressTracker) observeRelocations(now time.Time, ids []mq.QueueID) map[mq.QueueID]time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	previous, ages := t.relocatingSince, map[mq.QueueID]time.Duration{}
	t.relocatingSince = map[mq.QueueID]time.Time{}
	for _, id := range ids {
		t.relocatingSince[id] = stateSince(previous[id], now, true)
		ages[id] = now.Sub(t.relocatingSince[id])
	}
	return ages
}

func (t *progressTracker) recordStalls(stalls []api.Stall, omitted int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stalls, t.stallsOmitted = stalls, omitted
}

func (t *progressTracker) lastStalls() (stalls []api.Stall, omitted int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stalls, t.stallsOmitted
}
