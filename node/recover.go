package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"warren/cluster/member"
	"warren/cluster/rpc"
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
	if n.finishes(ctx) {
		if _, err := n.Current(ctx); err != nil { // the Views that Finish reads are at least as new
			return err
		}
		if err := n.recovery.Finish(ctx, n.broker.View, n.groups.Propose); err != nil {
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

// finishes reports whether it is for this node to finish its plan. That is the metadata leader's task, so that
// one node does it at a time. But older builds drop a plan without lost nodes, finished or not, and leave no note in
// the metadata: under a leader that has no plan, or cannot say, such a plan would never be done.
func (n *Node) finishes(ctx context.Context) bool {
	if n.broker.Metadata().Leads() {
		return true
	}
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
