package report

import (
	"context"
	"slices"
	"sync"
	"time"

	"warren/fsm/meta"
	"warren/internal/tick"
	"warren/management/api"
	"warren/mq"
	"warren/node/groups"
)

const (
	observeInterval = time.Second
	// commitHistory is how many observations of a commit index are kept. A replica lags if it lacks the oldest.
	commitHistory = 5
	// stallObservations is how many observations pass between two of the queues, which cost more.
	stallObservations = 3
	// stuckTime is how long a replica may apply nothing, although entries are committed.
	stuckTime = 1500 * time.Millisecond
)

// progressTracker remembers since when this node's replicas, and the queues that move, have been in their
// state. The zero value is ready for concurrent use.
type progressTracker struct {
	mu              sync.Mutex
	replicas        map[uint64]*replicaHistory // by group
	relocatingSince map[mq.QueueID]time.Time
	stalls          []api.Stall // as last observed; never modified
	stallsOmitted   int
}

// replicaSample is one observation of a replica.
type replicaSample struct {
	group           uint64
	busy            bool // it leads; see isBusyWithIdleCPUs
	commit, applied uint64
	leaderCommit    uint64 // as the leader reports it; heartbeats carry none
	stalledFor      time.Duration
	voters, desired []string // desired is nil for the metadata group
}

type replicaHistory struct {
	commits       []uint64 // the oldest first
	voters        []string
	changingSince time.Time // zero unless the voters differ from the desired ones
	busy          busyHistory
	applied       uint64
	waitingSince  time.Time // since when committed entries have waited at applied, or zero
	stuck         bool
}

// WatchProgress observes this node's replicas and queues until ctx is done.
func (r *Reporter) WatchProgress(ctx context.Context) {
	for n := 1; tick.Wait(ctx, observeInterval); n++ {
		r.tracker.observe(time.Now(), r.sampleReplicas(r.Broker.View()))
		if n%stallObservations == 0 {
			r.tracker.recordStalls(r.stalls(r.Broker.View()))
		}
		if n%growthObservations == 0 {
			r.observeGrowth()
		}
	}
}

func (r *Reporter) progress() api.Progress {
	v := r.Broker.View()
	p := api.Progress{Replicas: r.tracker.describe(time.Now(), r.sampleReplicas(v))}
	p.Stalls, p.StallsOmitted = r.tracker.lastStalls()
	p.LogWriteMs = r.Fitness.LogWriteTime().Milliseconds()
	return p
}

func (r *Reporter) sampleReplicas(v *meta.View) (samples []replicaSample) {
	for _, g := range r.Replicas.All() {
		s := replicaSample{group: g.ID(), commit: g.CommitIndex(), applied: g.AppliedIndex(), stalledFor: g.StalledFor(), voters: groups.VotersOf(g)}
		s.leaderCommit = r.Fitness.ReportedCommit(s.group)
		_, leads := g.LeadingTerm()
		s.busy = leads && r.isBusyWithIdleCPUs(mq.GroupID(s.group))
		if rec := v.Group(mq.GroupID(s.group)); rec != nil {
			s.desired = groups.IDs(rec.Replicas)
		}
		slices.Sort(s.voters)
		slices.Sort(s.desired)
		samples = append(samples, s)
	}
	return samples
}

func (t *progressTracker) observe(now time.Time, samples []replicaSample) {
	t.mu.Lock()
	defer t.mu.Unlock()
	previous := t.replicas
	t.replicas = make(map[uint64]*replicaHistory, len(samples))
	for _, s := range samples {
		h := previous[s.group]
		if h == nil {
			h = &replicaHistory{}
		}
		h.changingSince = stateSince(h.changingSince, now, s.desired != nil && !slices.Equal(s.voters, s.desired) && slices.Equal(s.voters, h.voters))
		h.commits, h.voters = append(h.commits[max(0, len(h.commits)+1-commitHistory):], s.commit), s.voters
		h.busy.record(s.busy)
		h.recordApplied(now, s)
		t.replicas[s.group] = h
	}
}

func (h *replicaHistory) recordApplied(now time.Time, s replicaSample) {
	if s.applied != h.applied {
		h.applied, h.waitingSince = s.applied, time.Time{}
	}
	waits := s.applied < max(s.commit, s.leaderCommit)
	h.waitingSince = stateSince(h.waitingSince, now, waits)
	h.stuck = waits && now.Sub(h.waitingSince) >= stuckTime
}

// isStuck reports whether a replica has applied none of its committed entries for stuckTime. The number of those
// entries does not show that, because it stays small in a quiet group.
func (t *progressTracker) isStuck(group uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.replicas[group]
	return h != nil && h.stuck
}

// stateSince returns when a state began, or the zero time if it does not hold.
func stateSince(since, now time.Time, holds bool) time.Time {
	switch {
	case !holds:
		return time.Time{}
	case since.IsZero():
		return now
	}
	return since
}

// describe adds the history to current samples.
func (t *progressTracker) describe(now time.Time, samples []replicaSample) (all []api.ReplicaProgress) {
	t.mu.Lock()
	defer t.mu.Unlock()
	ageMs := func(since time.Time) int64 {
		if since.IsZero() {
			return 0
		}
		return now.Sub(since).Milliseconds()
	}
	for _, s := range samples {
		p := api.ReplicaProgress{Group: s.group, Voters: s.voters, UncommittedMs: s.stalledFor.Milliseconds()}
		if h := t.replicas[s.group]; h != nil {
			p.ChangingMs = ageMs(h.changingSince)
			p.Saturated = h.busy.isSaturated()
			if len(h.commits) == commitHistory {
				p.EarlierCommit = h.commits[0]
			}
		}
		all = append(all, p)
	}
	return all
}
