package node

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"warren/cluster"
	poll "warren/cluster/await"
	"warren/cluster/member"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/node/report"
)

// A node serves only at the feature level of the last release, or at its own. It refuses to run beside older nodes,
// and migrates their data once they have all stopped. See ADR 110.

// clusterLevelTimeout limits the question for the level of a cluster that this node is about to join.
const clusterLevelTimeout = 5 * time.Second

// checkOlderData returns why the data of an older release must not be migrated now. It writes nothing, so the old
// version can still be started after a refusal.
func (p *preparedNode) checkOlderData(ctx context.Context) error {
	older, err := cluster.FindOlderData(ctx, p.cluster)
	if older == nil || err != nil {
		return err
	}
	state := fmt.Sprintf("the data directory %s is below feature level %d", p.cluster.DataDir, meta.LevelOldest)

	// Two nodes of this build would be a majority, and migrate for good in what the operator takes for a rolling upgrade.
	var obstacles []string
	if len(older.RunningMembers) > 0 {
		obstacles = append(obstacles, fmt.Sprintf("An earlier version still runs at %s: %s", strings.Join(older.RunningMembers, ", "), meta.UpgradeAdvice))
	}

	// The setting promises a way back, which a migration does not have.
	if p.cluster.HoldsLevel {
		obstacles = append(obstacles, "This version cannot hold that level: to migrate the data for good, remove WARREN_HOLD_FEATURE_LEVEL or the configuration key hold_feature_level")
	}

	if len(obstacles) > 0 {
		return fmt.Errorf("%s, and was not changed. %s", state, strings.Join(obstacles, ". "))
	}
	p.advice = append(p.advice, state+": once this version has started on it, no earlier version can open it")
	return nil
}

// checkPeers implements cluster.Config.CheckPeers.
func checkPeers(ctx context.Context, c *cluster.Cluster, running []member.Member) error {
	return checkLevelsOf(running, func(id string) (api.NodeInfo, error) {
		ctx, cancel := context.WithTimeout(ctx, clusterLevelTimeout)
		defer cancel()
		return report.InfoOf(ctx, c, id)
	})
}

// checkLevelsOf refuses nodes from before the last release, and a cluster that the last release holds at an older level.
func checkLevelsOf(running []member.Member, ask func(id string) (api.NodeInfo, error)) error {
	for _, m := range running {
		if m.Level < meta.LevelOldest {
			return &member.Refusal{Why: fmt.Sprintf("node %s at %s runs a version before %s: %s", m.Name, m.Addr, meta.LastRelease, meta.UpgradeAdvice)}
		}
	}

	// A member knows only the level that it has applied. That never falls, so one member that has reached it is proof.
	var refusal, doubt error
	for _, m := range running {
		if m.ClusterID == "" {
			continue
		}
		if m.Level > meta.LevelOldest {
			return nil
		}

		info, err := ask(m.ID)
		isStarting := info.Level <= 1 || info.Service.State == api.ServiceNone
		switch {
		case err != nil:
			doubt = fmt.Errorf("node %s has not told its feature level: %w", m.Name, err)
		case info.Level >= meta.LevelOldest:
			return nil
		case isStarting:
			doubt = fmt.Errorf("node %s is at feature level %d, and this version needs %d", m.Name, info.Level, meta.LevelOldest)
		default:
			refusal = &member.Refusal{Why: fmt.Sprintf("the cluster of node %s is at feature level %d: %s", m.Name, info.Level, meta.UpgradeAdvice)}
		}
	}
	return cmp.Or(refusal, doubt)
}

// awaitLevel returns once the cluster is initialized and has a level at which this build serves. No client, link or
// standby may start earlier, because the level decides what some of their changes of the metadata mean.
func (n *Node) awaitLevel(ctx context.Context) error {
	poll.Until(ctx, pollInterval, func() bool {
		n.raiseLevel(ctx)
		v := n.broker.View()
		return v.Initialized() && !v.NeedsMigration()
	})
	return ctx.Err()
}

// raiseLevel migrates older metadata, or raises the level as far as all members allow. It does nothing on a follower.
func (n *Node) raiseLevel(ctx context.Context) {
	switch v := n.broker.View(); {
	case v.NeedsMigration():
		n.warnFailed("migrating the metadata of an older release", n.migrate(ctx))
	case v.Initialized():
		n.warnFailed("raising the feature level", n.raftMembers.RaiseLevel(ctx))
	}
	n.recordLevel()
}

func (n *Node) migrate(ctx context.Context) error {
	if !n.broker.Metadata().Leads() {
		return nil
	}

	// A stream's messages are stamped from the time of the migration on.
	if err := n.clock.AwaitCheck(ctx); err != nil {
		return err
	}

	return n.broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) {
		ops := c.Migrate(n.cluster.RecordedLevel(), n.clock.LatestMs())
		if len(ops) > 0 {
			n.slog.Info("migrating the metadata of an older release", "from_level", c.View().Level())
		}
		return ops, nil
	})
}

// recordLevel saves the cluster's feature level in the data directory. An older build then refuses to start,
// before it reaches a log entry that it cannot read.
func (n *Node) recordLevel() {
	n.warnFailed("saving the feature level", n.cluster.RecordLevel(n.broker.View().Level()))
}
