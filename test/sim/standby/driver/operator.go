package driver

import (
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"warren/management/api"
	"warren/test/sim/cluster"
	"warren/test/sim/remote"
	"warren/test/sim/runner"
	"warren/test/sim/standby/model"
	"warren/test/sim/standby/ops"
	"warren/test/sim/timeline"
)

const (
	feedUser, feedPassword = "copier", "password-of-the-feed"
	pollInterval           = 100 * time.Millisecond
	// retryTimeout is how long the operator repeats a command or a check. It is longer than the faults.
	retryTimeout = 2 * time.Minute
)

// operator changes the roles. It repeats each change until it has succeeded, so it always knows the primary.
// Only one goroutine may use it at a time.
type operator struct {
	*workload
	urls       [2][]string // of each side's feed
	node       int         // the member that gets the next command
	primary    int
	hasStandby bool
	promoted   bool // at least once
	failed     bool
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

// execute executes a Follow, Promote or Handover, and reports whether all changes so far have succeeded.
func (o *operator) execute(step ops.Step) bool {
	o.node = step.Node
	if !o.hasStandby {
		o.follow()
	}
	switch step.Op {
	case ops.Promote:
		o.promote(step)
	case ops.Handover:
		o.handOver()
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

func (o *operator) follow() {
	change, options := o.beginChange(ops.Follow, o.primary), []string{"allow-http"}
	follow := func() error { return o.command(1-o.primary, "follow", o.urls[o.primary], options...) }
	if o.promoted {
		hasStopped := func(st api.Standby) bool { return st.Role == api.RoleSuperseded || st.Role == api.RoleStandby }
		if o.await("stop serving", hasStopped, nil).Role == api.RoleSuperseded && follow() == nil {
			o.fail(model.Roles, "a superseded primary followed without --discard at %v", o.Now())
		}
		options = append(options, "discard")
	}
	o.retry("follow", follow)
	change.To, o.hasStandby = o.Now(), true
}

func (o *operator) promote(step ops.Step) {
	o.await("finish its first copy", func(st api.Standby) bool { return st.PointMs > 0 }, nil)
	standby := 1 - o.primary
	change := o.beginChange(ops.Promote, standby)
	if step.GapMs > 0 {
		colleague := *o
		var handover sync.WaitGroup
		defer handover.Wait()
		handover.Go(func() { _ = colleague.requestHandover() }) // the promotion may make it fail
		time.Sleep(runner.Milliseconds(step.GapMs))
	} else {
		change.Unforced = o.command(standby, "promote", nil) == nil
	}
	st := o.await("be promoted", isPrimary, func() error { return o.command(standby, "promote", nil, "force") })
	change.To, change.Point = o.Now(), time.UnixMilli(st.PointMs).Sub(o.Epoch)
	o.primary, o.hasStandby, o.promoted = standby, false, true
}

func (o *operator) handOver() {
	change := o.beginChange(ops.Handover, 1-o.primary)
	o.await("take over", isPrimary, o.requestHandover)
	change.To, o.primary = o.Now(), change.Primary
}

func (o *operator) requestHandover() error {
	return o.command(o.primary, "handover", o.urls[1-o.primary])
}

func isPrimary(st api.Standby) bool { return st.Role == api.RolePrimary }

func (o *operator) beginChange(op ops.Op, primary int) *model.Change {
	change := &model.Change{Span: timeline.Span{From: o.Now(), To: timeline.Never}, Op: op, Primary: primary}
	o.record(func(h *model.History) { h.Changes = append(h.Changes, change) })
	return change
}

// await waits until the status of the side that is not the primary is as wanted. After each other status it calls
// act, unless that is nil.
func (o *operator) await(goal string, isWanted func(api.Standby) bool, act func() error) (st api.Standby) {
	o.retry(goal, func() (err error) {
		st, err = o.status(1 - o.primary)
		if err != nil || isWanted(st) {
			return err
		}
		if act != nil {
			err = act()
		}
		return errors.Join(fmt.Errorf("its status is %+v", st), err)
	})
	return st
}

// retry repeats an attempt on one member after another.
func (o *operator) retry(goal string, attempt func() error) {
	for start := time.Now(); !o.failed; o.node++ {
		err := attempt()
		if err == nil {
			return
		}
		if time.Since(start) > retryTimeout {
			o.failed = true
			o.fail(model.Progress, "at %v, side %d has failed to %s: %v", o.Now(), 1-o.primary, goal, err)
		}
		time.Sleep(max(pollInterval, time.Since(start)/10))
	}
}

func (o *operator) status(side int) (api.Standby, error) {
	var reply struct {
		Rows  []api.Standby
		Stale bool
	}
	err := remote.Request(o.Clusters[side], o.node, http.MethodPost, api.ControlPath, api.Request{Verb: "standby status"}, &reply)
	if err != nil {
		return api.Standby{}, err
	}
	if reply.Stale {
		return api.Standby{}, errors.New("its status is stale")
	}
	return reply.Rows[0], nil
}

// command runs a subcommand of `warren ctl standby`.
func (o *operator) command(side int, name string, args []string, options ...string) error {
	request := api.Request{Verb: "standby " + name, Args: args, Options: map[string]string{}}
	for _, option := range options {
		request.Options[option] = "true"
	}
	return remote.Request(o.Clusters[side], o.node, http.MethodPost, api.ControlPath, request, nil)
}
