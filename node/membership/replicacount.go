package membership

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/node/groups"
)

// SetReplicaCount changes the number of replicas of all queue groups and stream groups, and waits until each
// group has that many voters. Once the number is stored, the change continues whatever the result.
func (m *Manager) SetReplicaCount(ctx context.Context, count int) error {
	c, err := m.Broker.Current(ctx)
	if err != nil {
		return err
	}
	if err := m.checkReplicaCount(c.View(), count); err != nil {
		return err
	}
	if err := m.Broker.Operator().SetReplicaCount(ctx, count); err != nil {
		return err
	}
	m.Log.Info("changing the number of replicas", "replicas", count)
	return m.awaitReplicaCount(ctx, count)
}

// checkReplicaCount refuses a larger number of replicas than the cluster can place.
func (m *Manager) checkReplicaCount(v *meta.View, count int) error {
	switch nodes := len(v.Nodes()); {
	case count == meta.DefaultReplicaCount:
	case nodes < count:
		return api.Refused(api.ExitData, "%d replicas need %d nodes, and the cluster has %d: add nodes first", count, count, nodes)
	case m.Placer.Quota(count).Size < count:
		return api.Refused(api.ExitData, "%d replicas need %d nodes that are not leaving, with at most %d in one zone: add nodes to the smaller zones first", count, count, count/2)
	}
	return nil
}

func (m *Manager) awaitReplicaCount(ctx context.Context, count int) error {
	tick := time.NewTicker(shrinkPollInterval)
	defer tick.Stop()
	lastProgress, lastPending := time.Now(), 0
	for {
		v := m.Broker.View()
		pending := m.countUnresizedGroups(ctx, v, m.Placer.Quota(count).Size)
		if pending != lastPending {
			lastProgress, lastPending = time.Now(), pending
		}
		switch blockers := m.unavailableNames(v, replaceAfter); {
		case v.ReplicaCount() != count:
			return api.Refused(api.ExitSoftware, "another command has set the number of replicas to %d", v.ReplicaCount())
		case pending == 0:
			return nil
		case len(blockers) > 0 && time.Since(lastProgress) > replaceAfter:
			return api.Refused(api.ExitUnavailable, "%s", describePending(count, pending, blockers))
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return api.Refused(api.ExitUnavailable, "%s; run this command again to wait", describePending(count, pending, m.unavailableNames(v, 0)))
		}
	}
}

func describePending(count, pending int, blockers []string) string {
	text := fmt.Sprintf("the cluster is set to %d replicas, but %d Raft groups have not changed yet. The change continues in the background", count, pending)
	if len(blockers) > 0 {
		text += ", and may be waiting for nodes that are down or in maintenance mode: " + strings.Join(blockers, ", ")
	}
	return text
}

// countUnresizedGroups returns the number of groups whose voters are not yet their size desired replicas.
func (m *Manager) countUnresizedGroups(ctx context.Context, v *meta.View, size int) (count int) {
	for _, g := range v.Groups() {
		if len(g.Replicas) != size {
			count++
			continue
		}
		leader, _, _ := m.Broker.Leader(g.ID)
		voters, err := m.Cluster.Voters(ctx, uint64(g.ID), string(leader))
		if err != nil || !slices.Equal(slices.Sorted(slices.Values(voters)), groups.IDs(g.Replicas)) {
			count++
		}
	}
	return count
}

// unavailableNames returns the nodes that are in maintenance mode, or down for longer than downFor.
func (m *Manager) unavailableNames(v *meta.View, downFor time.Duration) []string {
	ids := []mq.NodeID{}
	for _, n := range v.Nodes() {
		if v.InMaintenance(n.ID) || m.Cluster.UnreachableFor(string(n.ID)) > downFor {
			ids = append(ids, n.ID)
		}
	}
	return m.nodeNames(ids)
}

// WarnOfReplicaCount logs a warning if cluster.replicas, which applies only to a new cluster, differs from the
// cluster's number of replicas.
func (m *Manager) WarnOfReplicaCount() {
	if configured, actual := m.Config().Replicas, m.Broker.View().ReplicaCount(); configured != 0 && configured != actual {
		m.Log.Warn("cluster.replicas applies only to a new cluster: change this one with 'warren ctl set_replicas'", "configured", configured, "replicas", actual)
	}
}
