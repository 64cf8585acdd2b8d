package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"warren/cluster/member"
	"warren/cluster/rpc"
	"warren/fsm/meta"
	"warren/node/groups"
	"warren/node/recovery"
)

// recovering is the plan that this node goes by after most others were lost for ever, nil if there is none.
func recovering(dir string) (*recovery.Plan, error) {
	p, err := recovery.Unfinished(dir)
	if err == nil && p != nil && !p.Ready {
		return nil, fmt.Errorf("the recovery of %s was cut off: run warren recover --data-dir %s again", dir, dir)
	}
	return p, err
}

// recovered reports whether the metadata have all changes of a recovery, or there was none.
func (n *Node) recovered() bool { return n.recovery == nil || n.recovery.Done(n.broker.View()) }

var errRecovering = errors.New("the cluster is finishing a recovery")

// admit lets a node join once this one is recovered. A new node has no plan: it would accept clients too early
// (see awaitRecovery), and would not finish the recovery as the metadata leader.
func (n *Node) admit(ctx context.Context, who member.Joiner) error {
	if !n.recovered() {
		return errRecovering
	}
	return n.groups.Admit(ctx, who)
}

// recover finishes what warren recover has begun.
func (n *Node) recover(ctx context.Context) error {
	if n.recovery == nil || n.recorded {
		return nil
	}
	if propose := n.finisher(ctx); propose != nil {
		if _, err := n.Current(ctx); err != nil { // the Views that Finish reads are at least as new
			return err
		}
		if err := n.recovery.Finish(ctx, n.broker.View, propose); err != nil {
			return err
		}
	}
	if !n.recovered() {
		return nil
	}
	path, err := recovery.Finished(n.cfg.DataDir, time.Now())
	if err == nil {
		n.recorded = true
		n.slog.Warn("the cluster goes on without the nodes that were lost", "record", path)
	}
	return err
}

// finisher returns how this node commits the steps of its plan, nil if another node does. That is the metadata
// leader's task, so that one node does it at a time.
func (n *Node) finisher(ctx context.Context) recovery.Propose {
	switch {
	case n.broker.Metadata().Leads():
		return n.decideRecovery
	case n.leaderLacksPlan(ctx):
		return n.proposeRecovery
	}
	return nil
}

var errTakenOver = errors.New("another node has taken over the recovery")

// decideRecovery commits a step of the plan, but only while this node leads and the plan is not done. A later
// leader may have finished it and accepted clients: a late step would delete an exchange with their messages.
func (n *Node) decideRecovery(ctx context.Context, ops ...meta.Op) error {
	refusal := errTakenOver
	err := n.broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) {
		if n.recovery.Done(c.View()) {
			return nil, nil
		}
		refusal = nil
		return ops, nil
	})
	return cmp.Or(err, refusal)
}

// proposeRecovery is decideRecovery for a follower. Its step can still be late, but a leader without a plan has
// accepted clients from the start.
func (n *Node) proposeRecovery(ctx context.Context, ops ...meta.Op) error {
	c, err := n.Current(ctx)
	if err != nil {
		return err
	}
	if n.recovery.Done(c.View()) {
		return errTakenOver
	}
	return n.groups.Propose(ctx, ops...)
}

// leaderLacksPlan reports whether the metadata leader has no plan, or cannot say. Older builds drop a plan without
// lost nodes, finished or not, and leave no note in the metadata: under such a leader the plan would never be done.
func (n *Node) leaderLacksPlan(ctx context.Context) bool {
	leader, _, ok := n.groups.Get(groups.Metadata).Leader()
	if !ok || leader == n.cluster.ID() || len(n.recovery.Lost) > 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, tendEvery)
	defer cancel()
	var hasPlan bool
	err := n.ask(ctx, leader, callRecovering, struct{}{}, &hasPlan)
	var remote *rpc.RemoteError
	return err == nil && !hasPlan || errors.As(err, &remote) && remote.Unknown()
}

func (n *Node) onRecovering(context.Context, string, []byte) ([]byte, error) {
	return json.Marshal(n.recovery != nil)
}

// awaitRecovery waits until the node is recovered, or ctx ends. Clients must not connect earlier: a recovery
// deletes the queues of lost groups and declares them again, and a message for a deleted queue is confirmed.
func (n *Node) awaitRecovery(ctx context.Context) {
	every := time.NewTicker(openEvery)
	defer every.Stop()
	for !n.recovered() {
		select {
		case <-every.C:
		case <-ctx.Done():
			return
		}
	}
}
