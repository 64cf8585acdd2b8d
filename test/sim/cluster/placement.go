package cluster

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"strconv"

	"warren/management/api"
	"warren/test/harness/fault"
)

const (
	// replicasMin is the minimum number of voters of a group, if the cluster has that many nodes.
	replicasMin = 3
	replicasMax = 5
)

func initialReplicaCount(cfg Config) int {
	if cfg.Nodes >= replicasMax {
		return cmp.Or(cfg.Replicas, replicasMax)
	}
	return cmp.Or(cfg.Replicas, replicasMin)
}

// setReplicas repeats set_replicas until the groups have changed.
func (c *Cluster) setReplicas(f fault.Fault) bool {
	c.mu.Lock()
	c.replicaCount = f.Replicas
	c.mu.Unlock()
	return c.retry("set_replicas", func() error { return c.runCommand(c.member(f.Peer), "set_replicas", strconv.Itoa(f.Replicas)) })
}

// zoneOf returns the machines in the zone of m, or only m if it has no zone.
func (c *Cluster) zoneOf(m *machine) []*machine {
	return slices.DeleteFunc(c.machinesFrom(0), func(other *machine) bool { return other != m && (m.zone == "" || other.zone != m.zone) })
}

func zonesOf(machines []*machine) (zones []string) {
	for _, m := range machines {
		zones = append(zones, m.zone)
	}
	return zones
}

// groupSize returns the number of replicas that a group must have on nodes in the given zones. It tries every
// subset, so that it shares no logic with the broker.
func groupSize(zones []string, replicaCount int) (size int) {
	if !hasThreeZones(zones) {
		return min(replicaCount, len(zones))
	}
	for set := range uint(1) << len(zones) {
		var chosen []string
		for i, zone := range zones {
			if set&(1<<i) != 0 {
				chosen = append(chosen, zone)
			}
		}
		if n := bits.OnesCount(set); n <= replicaCount && survivesAnyZone(chosen) {
			size = max(size, n)
		}
	}
	return size
}

// hasThreeZones reports whether every node has a zone, and there are at least three.
func hasThreeZones(zones []string) bool {
	distinct := slices.Compact(slices.Sorted(slices.Values(zones)))
	return len(distinct) >= 3 && distinct[0] != ""
}

// survivesAnyZone reports whether voters in the given zones keep a majority without any one of the zones.
func survivesAnyZone(zones []string) bool {
	return !slices.ContainsFunc(zones, func(lost string) bool {
		return len(slices.DeleteFunc(slices.Clone(zones), func(zone string) bool { return zone == lost })) <= len(zones)/2
	})
}

// checkPlacement returns an error unless every group has its number of replicas, and survives any zone.
func checkPlacement(s *api.Status, members []*machine, replicaCount int) error {
	zones := zonesOf(members)
	for _, g := range s.Groups {
		want, isReplica := groupSize(zones, replicaCount), slices.Contains(g.Replicas, s.NodeID)
		if g.ID == 0 {
			want = groupSize(zones, replicasMax)
		}
		if len(g.Replicas) < want || g.ID != 0 && len(g.Replicas) > want || isReplica && len(g.Voters) < want {
			return fmt.Errorf("group %d has the replicas %v and the voters %v, and should have %d", g.ID, g.Replicas, g.Voters, want)
		}
		var voterZones []string
		for _, m := range s.Members {
			if slices.Contains(g.Voters, m.ID) {
				voterZones = append(voterZones, m.Zone)
			}
		}
		if isReplica && hasThreeZones(zones) && !survivesAnyZone(voterZones) {
			return fmt.Errorf("group %d has its voters in the zones %v", g.ID, voterZones)
		}
	}
	return nil
}

// expectedReplicaCount returns the number of replicas that the operator chose last. After a recovery, which can
// lose that choice, it returns the number in s.
func (c *Cluster) expectedReplicaCount(s *api.Status) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.ContainsFunc(c.disturbances, func(d *disturbance) bool { return d.LosesData }) {
		return s.Replicas
	}
	return c.replicaCount
}
