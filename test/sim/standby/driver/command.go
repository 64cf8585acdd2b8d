package driver

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"warren/broker/standby"
	"warren/management/api"
	"warren/test/sim/remote"
	"warren/test/sim/standby/model"
)

const (
	pollInterval                = 100 * time.Millisecond
	watchInterval, watchTimeout = 15 * time.Millisecond, 3 * time.Second
	// retryTimeout is how long the operator repeats a command or a check. It is longer than the faults.
	retryTimeout = 2 * time.Minute
)

func isPrimary(st api.Standby) bool { return st.Role == api.RolePrimary }

func hasDiverged(st api.Standby) bool {
	return strings.Contains(st.Problem, standby.ErrDiverged.Error())
}

// await waits until the status of the side that is not the primary is as wanted. After each other status it calls
// act, unless that is nil.
func (o *operator) await(goal string, isWanted func(api.Standby) bool, act func() error) (st api.Standby) {
	o.retry(goal, func() (err error) {
		st, err = o.status(1 - o.primary)
		if hasDiverged(st) && o.hasStandby && !o.mayDiverge {
			o.failed = true
			o.fail(model.Recovery, "at %v, the standby reports a divergence that no restore of its primary explains: %s", o.Now(), st.Problem)
		}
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

// watch polls a condition often and briefly, to catch a short phase. It reports whether the condition held.
func (o *operator) watch(condition func() bool) bool {
	for deadline := o.Now() + watchTimeout; o.Now() < deadline; time.Sleep(watchInterval) {
		if condition() {
			return true
		}
	}
	return false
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
			o.fail(model.Progress, "at %v, with side %d as the primary, a cluster has failed to %s: %v", o.Now(), o.primary, goal, err)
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
