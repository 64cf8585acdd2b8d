package driver

import (
	"fmt"
	"time"

	"warren/management/api"
	"warren/test/sim/cluster"
	"warren/test/sim/network"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/standby/model"
	"warren/test/sim/standby/ops"
	"warren/test/sim/timeline"
)

const feedUser, feedPassword = "copier", "password-of-the-feed"

// operator changes the roles. It repeats each change until it has succeeded, so it always knows the primary.
// Only one goroutine may use it at a time.
type operator struct {
	*workload
	urls      [2][]string // of each side's feed
	snapshots [2]*snapshot
	restores  [2]*model.Restore // the latest
	node      int               // the member that gets the next command
	primary   int
	failed    bool

	// What the operator knows of the other side.
	hasStandby    bool
	hasFollowed   bool // at least once, so it may have data
	isSuperseding bool // it is a former primary that must stop serving
	mayDiverge    bool
	followedAt    time.Duration
	pointMs       int64 // the standby has reported this replication point
}

func newOperator(w *workload) *operator {
	o := &operator{workload: w}
	for side := range o.urls {
		for _, node := range w.NodeNumbers(side) {
			o.urls[side] = append(o.urls[side], fmt.Sprintf("http://%s:%s@%s", feedUser, feedPassword, cluster.HTTPAddress(node)))
		}
	}
	return o
}

// execute executes a step of the operator, and reports whether all steps so far have succeeded.
func (o *operator) execute(step ops.Step) bool {
	if o.failed {
		return false
	}
	o.node = step.Node
	switch step.Op {
	case ops.Follow:
		o.ensureStandby()
	case ops.Promote:
		o.promote(step)
	case ops.Salvage:
		o.salvage(step)
	case ops.Revert:
		o.revert()
	case ops.Handover:
		o.handOver(step)
	case ops.Rehearse:
		o.rehearse()
	case ops.Unpair:
		o.unpair(step)
	case ops.DiskAlarm:
		o.raiseDiskAlarm(step)
	case ops.Snapshot:
		o.takeSnapshot(step)
	case ops.Restore:
		o.restore(step)
	}
	return !o.failed
}

// catchUp waits until there is a standby with the primary's present state.
func (o *operator) catchUp() bool {
	nowMs := time.Now().UnixMilli()
	o.execute(ops.Step{Op: ops.Follow})
	o.await("catch up", func(st api.Standby) bool { return st.PointMs > nowMs }, nil)
	return !o.failed
}

func (o *operator) ensureStandby() {
	if !o.hasStandby {
		o.follow()
	}
}

func (o *operator) follow() {
	change, options := o.beginChange(ops.Follow, o.primary), []string{"allow-http"}
	follow := func() error { return o.command(1-o.primary, "follow", o.urls[o.primary], options...) }
	if o.isSuperseding && o.awaitSuperseded() && follow() == nil {
		o.fail(model.Roles, "a superseded primary followed without --discard at %v", o.Now())
	}
	if o.hasFollowed {
		options = append(options, "discard")
	}
	o.outdateSnapshots(1 - o.primary)
	o.retry("follow", follow)
	change.To = o.Now()
	o.hasStandby, o.hasFollowed, o.isSuperseding, o.mayDiverge = true, true, false, false
	o.followedAt, o.pointMs = change.From, 0
}

// unpair executes an Unpair step. The standby must keep its data, and then continue without a new first copy.
func (o *operator) unpair(step ops.Step) {
	o.ensureStandby()
	o.awaitFirstCopy()
	o.outdateSnapshots(0, 1)
	if o.command(step.Side, "unpair", nil) == nil {
		time.Sleep(runner.Milliseconds(step.GapMs))
	} else {
		time.Sleep(remote.ResponseWait) // it may still take effect
	}
	o.retry("pair again", func() error { return o.command(1-o.primary, "follow", o.urls[o.primary], "allow-http") })
}

// observeStandby returns the standby's status. No later promotion may fall behind its replication point.
func (o *operator) observeStandby() api.Standby {
	st := o.await("report its status", func(api.Standby) bool { return true }, nil)
	o.pointMs = max(o.pointMs, st.PointMs)
	return st
}

func (o *operator) awaitFirstCopy() {
	st := o.await("finish its first copy", func(st api.Standby) bool { return st.PointMs > 0 }, nil)
	o.pointMs = max(o.pointMs, st.PointMs)
}

func (o *operator) timeOf(unixMs int64) time.Duration {
	return max(0, time.UnixMilli(unixMs).Sub(o.Epoch))
}

func (o *operator) beginChange(op ops.Op, primary int) *model.Change {
	change := &model.Change{Span: timeline.Span{From: o.Now(), To: timeline.Never}, Op: op, Primary: primary}
	o.record(func(h *model.History) { h.Changes = append(h.Changes, change) })
	return change
}

// separateIf cuts the network between the clusters, if that is wanted, until reconnect is called.
func (o *operator) separateIf(wanted bool) (reconnect func()) {
	if !wanted {
		return func() {}
	}
	a, b, from := o.Clusters[0], o.Clusters[1], o.Now()
	repairForward := a.Impair(b, network.Impairment{Cut: true})
	repairBackward := b.Impair(a, network.Impairment{Cut: true})
	return func() {
		a.Reset(b)
		repairForward()
		repairBackward()
		f := model.Fault{Span: timeline.Span{From: from, To: o.Now()}, Name: "the operator separates the clusters", Between: true}
		o.record(func(h *model.History) { h.Faults = append(h.Faults, f) })
	}
}
