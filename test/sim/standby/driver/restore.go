package driver

import (
	"slices"
	"strings"
	"time"

	"warren/management/api"
	"warren/test/sim/cluster"
	"warren/test/sim/runner"
	"warren/test/sim/standby/model"
	"warren/test/sim/standby/ops"
	"warren/test/sim/timeline"
)

const (
	// replicationTime is how long a confirmed entry may take to reach the last disk of a healthy cluster.
	replicationTime = 300 * time.Millisecond
	// observationTime is how long the clusters are left to themselves when one has returned to an earlier role.
	observationTime = 2 * time.Second
)

// snapshot has an image of each disk of one side.
type snapshot struct {
	pointMs  int64 // of a standby, before the first image
	outdated bool  // the side has changed its role or was restored since then
	restored bool

	done   chan struct{} // closed when the remaining fields are complete
	nodes  []int
	images []*cluster.DiskImage
	taken  timeline.Span
}

// takeSnapshot begins a Snapshot step, which continues during the operator's next steps.
func (o *operator) takeSnapshot(step ops.Step) {
	o.awaitSnapshot(step.Side)
	c, s := o.Clusters[step.Side], &snapshot{done: make(chan struct{})}
	o.snapshots[step.Side] = s
	if o.hasStandby && step.Side != o.primary {
		s.pointMs = o.observeStandby().PointMs
	}
	o.runningSteps.Go(func() {
		defer close(s.done)
		time.Sleep(runner.Milliseconds(step.DueMs))
		s.taken.From = o.Now()
		for i := range c.Size() {
			if i > 0 {
				time.Sleep(runner.Milliseconds(step.GapMs))
			}
			s.nodes = append(s.nodes, c.Node(step.Node+i))
			s.images = append(s.images, c.SnapshotDisk(s.nodes[i]))
		}
		s.taken.To = o.Now()
	})
}

// awaitSnapshot returns the latest snapshot of a side when it is complete, or nil if there is none.
func (o *operator) awaitSnapshot(side int) *snapshot {
	s := o.snapshots[side]
	if s != nil {
		<-s.done
	}
	return s
}

func (o *operator) outdateSnapshots(sides ...int) {
	for _, side := range sides {
		if s := o.snapshots[side]; s != nil {
			s.outdated = true
		}
	}
}

// restore executes a Restore step.
func (o *operator) restore(step ops.Step) {
	s := o.awaitSnapshot(step.Side)
	if s == nil {
		return
	}
	if step.InHandover && step.Side != o.primary {
		o.ensureStandby()
		defer o.handOverHalfway()()
	}
	switch {
	case step.Side == o.primary:
		o.restorePrimary(step, s)
	case o.hasStandby && !s.outdated:
		o.restoreStandby(step, s)
	default:
		o.restoreEarlierRole(step, s)
	}
}

// restorePrimary restores the primary. If its standby does not continue, the operator chooses one of the two states.
func (o *operator) restorePrimary(step ops.Step, s *snapshot) {
	outdated := s.outdated // the cluster may return in any role, so only the standby is certain to have a usable state
	if outdated {
		o.ensureStandby()
		o.awaitFirstCopy()
	}
	if o.hasStandby {
		o.observeStandby()
	}
	o.mayDiverge = true
	reconnect := o.separateIf(step.LastsMs > 0)
	b := o.restoreDisks(step, s)
	time.Sleep(runner.Milliseconds(step.LastsMs))
	reconnect()
	if !o.hasStandby {
		return
	}
	b.Restore.OnStandby = o.timeOf(o.pointMs)
	deadline := o.Now() + observationTime
	continues := func(st api.Standby) bool { return o.timeOf(st.PointMs) > b.Began }
	st := o.await("continue or report the divergence", func(st api.Standby) bool {
		isReplaced := b.Repaired && strings.Contains(st.Problem, "--discard")
		return continues(st) || isReplaced || hasDiverged(st) || (outdated && o.Now() > deadline)
	}, nil)
	switch {
	case continues(st) && !outdated:
		o.mayDiverge = false
	case outdated || step.Promotes:
		_ = o.command(1-o.primary, "follow", o.urls[o.primary], "allow-http") // it names no loss, so it must cause none
		time.Sleep(runner.Milliseconds(step.GapMs))
		o.forcePromotion(o.beginPromotion())
		o.isSuperseding = !outdated
	default:
		b.Restore.OnStandby = 0
		o.follow()
	}
}

// restoreStandby restores a standby within its present role. It must continue by itself, or be fit for a promotion.
func (o *operator) restoreStandby(step ops.Step, s *snapshot) {
	defer o.separateIf(step.Promotes)()
	o.restoreDisks(step, s)
	o.setBranch(step.Side, o.site(o.primary).branch) // what it confirms in error counts as lost
	o.pointMs = s.pointMs
	if step.Promotes && o.observeStandby().PointMs+s.pointMs > 0 {
		o.forcePromotion(o.beginPromotion())
	}
}

// restoreEarlierRole restores the side that is not the primary. Whatever it believes, it must not harm the primary.
func (o *operator) restoreEarlierRole(step ops.Step, s *snapshot) {
	o.hasStandby, o.isSuperseding = false, false
	o.restoreDisks(step, s)
	time.Sleep(observationTime)
}

// restoreDisks starts a side from a snapshot, repairs it if it asks for that, and returns its new branch.
func (o *operator) restoreDisks(step ops.Step, s *snapshot) *model.Branch {
	c, change := o.Clusters[step.Side], o.beginChange(ops.Restore, o.primary)
	r := &model.Restore{Side: step.Side, Disks: len(s.images), OnNewestDisk: s.taken.To - replicationTime}
	images, instant := s.images, s.taken
	if step.Count > 0 && step.Count < len(images) && !s.restored { // else the disks would be of different branches
		images, instant.To = slices.Clone(images[:step.Count]), timeline.Never
		r.OnNewestDisk = o.Now()
		if step.Count > r.Disks/2 {
			r.OnNewestDisk -= replicationTime
		}
	}
	for len(images) < r.Disks && !step.Running {
		images = append(images, c.SnapshotDisk(s.nodes[len(images)]))
	}
	o.excludeClients(step.Side)
	if step.LateMs > 0 && r.Disks > 1 {
		time.AfterFunc(runner.Milliseconds(step.LateMs), c.Kill(s.nodes[r.Disks-1]))
	}
	c.RestoreDisks(images...)
	changedRole := s.outdated
	s.outdated, s.restored = true, true
	b := o.beginBranch(step.Side, o.site(step.Side).branch)
	b.Instant, b.Restore, o.restores[step.Side] = instant, r, r
	o.admitClients(step.Side)
	o.awaitStart(b, changedRole, step.Promotes && step.Side != o.primary)
	r.From, r.To, change.To = s.taken.From, o.Now(), o.Now()
	o.record(func(h *model.History) { h.Restores = append(h.Restores, r) })
	return b
}
