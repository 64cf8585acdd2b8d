package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"warren/broker"
	"warren/cluster"
	"warren/cluster/rpc"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/node/groups"
	"warren/node/peers"
)

const callTimeout = time.Second

var hasPlanCall = remote.JSON[struct{}, bool](peers.Recovering)

// ErrUnfinished is returned for a membership change that is requested during a recovery.
var ErrUnfinished = errors.New("the cluster is finishing a recovery")

// Finisher runs on a started node and commits the metadata changes of the Plan that "warren recover" wrote.
type Finisher struct {
	Plan     *Plan // nil if there is none
	DataDir  string
	Cluster  *cluster.Cluster
	Broker   *broker.Broker
	Replicas *groups.Replicas
	Log      *slog.Logger

	planArchived bool // the plan is finished, and its file is renamed; owned by Advance
}

// HandlePeers registers the handler for other nodes' requests.
func (f *Finisher) HandlePeers() {
	hasPlanCall.Handle(f.Cluster, func(context.Context, string, struct{}) (bool, error) { return f.Plan != nil, nil })
}

// Pending returns the unfinished plan in a data directory, or nil. It fails if warren recover was interrupted.
func Pending(dir string) (*Plan, error) {
	p, err := LoadPlan(dir)
	if err == nil && p != nil && !p.Ready {
		return nil, fmt.Errorf("the recovery of %s was interrupted: run warren recover --data-dir %s again", dir, dir)
	}
	return p, err
}

// Recovered reports whether the metadata contains all changes of the recovery, or there is no recovery.
func (f *Finisher) Recovered() bool { return f.Plan == nil || f.Plan.Done(f.Broker.View()) }

// Advance commits the remaining steps if this node is responsible for them, and records completion. It is not
// safe for concurrent use.
func (f *Finisher) Advance(ctx context.Context) error {
	if f.Plan == nil || f.planArchived {
		return nil
	}
	if propose := f.Proposer(ctx); propose != nil {
		if _, err := f.Broker.Current(ctx); err != nil { // ensures that Finish reads current metadata
			return err
		}
		if err := f.Plan.Finish(ctx, f.Broker.View, propose); err != nil {
			return err
		}
	}
	if !f.Recovered() {
		return nil
	}
	path, err := ArchivePlan(f.DataDir, time.Now())
	if err == nil {
		f.planArchived = true
		f.Log.Warn("disaster recovery finished; the lost nodes were removed from the cluster", "record", path)
	}
	return err
}

// Proposer returns the function with which this node commits the steps of its plan, or nil if another node is
// responsible. Normally that is the metadata leader, so that only one node commits steps at a time.
func (f *Finisher) Proposer(ctx context.Context) Propose {
	switch {
	case f.Broker.Metadata().Leads():
		return f.proposeAsLeader
	case f.leaderLacksPlan(ctx):
		return f.proposeAsFollower
	}
	return nil
}

var errTakenOver = errors.New("another node has taken over the recovery")

// proposeAsLeader commits a step of the plan, but only while this node leads the metadata and the plan is not
// done. A later leader may have finished the plan and accepted clients. A late step could then delete an
// exchange that holds those clients' delayed messages.
func (f *Finisher) proposeAsLeader(ctx context.Context, ops ...meta.Op) error {
	takenOverErr := errTakenOver
	err := f.Broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) {
		if f.Plan.Done(c.View()) {
			return nil, nil
		}
		takenOverErr = nil
		return ops, nil
	})
	return cmp.Or(err, takenOverErr)
}

// proposeAsFollower commits a step of the plan from a follower. Unlike proposeAsLeader it cannot rule out a
// late step. That is acceptable, because it is used only if the leader has no plan, and such a leader accepts
// clients during the whole recovery anyway.
func (f *Finisher) proposeAsFollower(ctx context.Context, ops ...meta.Op) error {
	c, err := f.Broker.Current(ctx)
	if err != nil {
		return err
	}
	if f.Plan.Done(c.View()) {
		return errTakenOver
	}
	return f.Replicas.Propose(ctx, ops...)
}

// leaderLacksPlan reports whether the metadata leader has no plan. Under such a leader this node's plan
// would never be done.
func (f *Finisher) leaderLacksPlan(ctx context.Context) bool {
	leader, _, ok := f.Replicas.Get(groups.Metadata).Leader()
	if !ok || leader == f.Cluster.ID() || len(f.Plan.Lost) > 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	hasPlan, err := hasPlanCall.Send(ctx, rpc.To(f.Cluster, leader), struct{}{})
	return err == nil && !hasPlan
}
