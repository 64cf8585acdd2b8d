package driver

import (
	"net/http"
	"time"

	"warren/amqp/wire"
	"warren/management/api"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/standby/model"
	"warren/test/sim/standby/ops"
)

// promote executes a Promote step.
func (o *operator) promote(step ops.Step) {
	o.ensureStandby()
	o.awaitFirstCopy()
	change := o.beginPromotion()
	if step.GapMs > 0 {
		defer o.requestHandoverInBackground()()
		time.Sleep(runner.Milliseconds(step.GapMs))
	} else {
		change.Unforced = o.command(change.Primary, "promote", nil) == nil
	}
	o.forcePromotion(change)
}

// rehearse executes a Rehearse step. The primary must remain one, and the tested cluster's branch is abandoned.
func (o *operator) rehearse() {
	o.ensureStandby()
	o.awaitFirstCopy()
	side, change := 1-o.primary, o.beginChange(ops.Rehearse, o.primary)
	o.outdateSnapshots(side)
	o.beginBranch(side, o.site(o.primary).branch)
	o.await("begin a test", isPrimary, func() error { return o.command(side, "promote", nil, "test") })
	change.To, o.hasStandby = o.Now(), false
}

// salvage executes a Salvage step.
func (o *operator) salvage(step ops.Step) {
	if o.hasFollowed {
		o.promote(ops.Step{})
		return
	}
	o.follow()
	if step.Defined {
		o.watch(func() bool {
			return remote.Request(o.Clusters[1-o.primary], o.node, http.MethodGet, "/api/permissions/"+vhost+"/guest", nil, nil) == nil
		})
	}
	time.Sleep(runner.Milliseconds(step.GapMs))
	defer o.separateIf(step.LastsMs > 0)()
	time.Sleep(runner.Milliseconds(step.LastsMs))
	o.forcePromotion(o.beginPromotion())
}

func (o *operator) beginPromotion() *model.Change {
	o.mayDiverge = true
	o.outdateSnapshots(0, 1)
	o.beginBranch(1-o.primary, o.site(o.primary).branch)
	return o.beginChange(ops.Promote, 1-o.primary)
}

// forcePromotion completes a promotion, and finds the state with which its branch began.
func (o *operator) forcePromotion(change *model.Change) {
	side := change.Primary
	b := o.site(side).branch
	if o.pointMs == 0 { // it may lack its definitions
		o.excludeClients(side)
		defer o.admitClients(side)
	}
	st := o.await("be promoted", isPrimary, func() error {
		err := o.command(side, "promote", nil, "force")
		if !asksForRepair(err) {
			return err
		}
		b.Incomplete = true // its groups are at different rounds
		return o.repair(b)
	})
	change.To = o.Now()
	o.primary, o.hasStandby, o.isSuperseding = side, false, true

	pointMs := max(st.PointMs, o.pointMs)
	b.Instant.From, b.Instant.To = o.timeOf(pointMs), change.To
	if pointMs == 0 {
		b.Instant.From, b.Incomplete = o.followedAt, true
		o.declareAgain(b)
	}
	for b.Parent != nil && b.Parent.Restore != nil && b.Instant.From <= b.Parent.Began {
		b.Parent = b.Parent.Parent // the standby has copied nothing since that restore
	}
}

// declareAgain creates the definitions that an incomplete branch may lack.
func (o *operator) declareAgain(b *model.Branch) {
	b.Redeclared = remote.CallOnce(o.Clusters[b.Side], o.node, vhost, wire.QueueDeclare{Queue: ops.Dead, Passive: true}) != nil
	o.retry("create the definitions", func() error { return o.define(b.Side, o.node) })
}

// awaitSuperseded waits until a former primary has stopped serving. It reports false if that became a standby instead.
func (o *operator) awaitSuperseded() bool {
	hasStopped := func(st api.Standby) bool { return st.Role == api.RoleSuperseded || st.Role == api.RoleStandby }
	return o.await("stop serving", hasStopped, nil).Role == api.RoleSuperseded
}

// revert executes a Revert step. The superseded cluster continues its own branch, so it must have lost nothing.
func (o *operator) revert() {
	if !o.isSuperseding || !o.awaitSuperseded() {
		return
	}
	change := o.beginChange(ops.Revert, 1-o.primary)
	o.outdateSnapshots(0, 1)
	o.await("be promoted again", isPrimary, func() error { return o.command(change.Primary, "promote", nil, "force") })
	change.To, o.primary, o.isSuperseding = o.Now(), change.Primary, false
}
