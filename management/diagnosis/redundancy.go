package diagnosis

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/management/api"
	"warren/mq"
)

const (
	// commitStallTime is how long a leader may commit nothing while it has entries to commit.
	commitStallTime = 10 * time.Second
	// changeStallTime is how long one step of a change of replicas may take.
	changeStallTime = time.Minute
	// defaultReplicas is the number of replicas on a node that does not report it.
	defaultReplicas = 3
	// zonesMin is the number of zones that a cluster needs to survive the loss of any one.
	zonesMin = 3
)

// SizeRequest is a queue whose arguments ask for a number of replicas.
type SizeRequest struct {
	Name
	Group    uint64
	Replicas int64
}

func (s *State) groupsWhere(match func(g *groupState) bool) (ids []uint64) {
	for _, g := range s.groupStates() {
		if match(&g) {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

// replicaFindings reports the voters of a running node that do not count toward the tolerance, and its saved copies.
func (s *State) replicaFindings(m *api.Member, n *api.NodeInfo) (findings []Finding) {
	var damagedIDs, rebuildingIDs []uint64
	for _, r := range n.Stats.Groups {
		if r.Rebuilding {
			rebuildingIDs = append(rebuildingIDs, r.Group)
		} else if r.Damaged {
			damagedIDs = append(damagedIDs, r.Group)
		}
	}
	add := func(ids []uint64, kind Kind, template, advice string) {
		if ids != nil {
			findings = append(findings, nodeFinding(m, kind, Warning, template, s.withQueuesOf(ids, Values{"n": len(ids)})).withAdvice(advice, nodeCommand(m, "status")))
		}
	}
	add(damagedIDs, ReplicaDamaged, textDamaged, adviceDamaged)
	add(rebuildingIDs, ReplicaRebuilding, textRebuilding, adviceRebuilding)
	add(s.groupsWhere(func(g *groupState) bool { return g.voters[m.ID] == lagging }), ReplicaLagging, textLagging, adviceLagging)
	if n.SavedCopies > 0 {
		saved := nodeFinding(m, ReplicaSaved, Warning, textSaved, Values{"dir": n.DataDir + "/overwritten"})
		findings = append(findings, saved.withAdvice(adviceSaved, nodeCommand(m, "status")))
	}
	return findings
}

// groupFindings reports the groups that have a majority, and yet commit nothing, are saturated or lack voters.
func (s *State) groupFindings() (findings []Finding) {
	add := func(kind Kind, level Level, template, advice string, v Values, match func(g *groupState) bool) {
		if ids := s.groupsWhere(func(g *groupState) bool { return g.hasMajority() && match(g) }); ids != nil {
			v["n"], v["group_nodes"] = len(ids), s.nodesOf(ids)
			findings = append(findings, clusterFinding(kind, level, template, s.withQueuesOf(ids, v)).withAdvice(advice, ctlCommand("status")))
		}
	}
	var uncommittedMs, changingMs int64
	for _, g := range s.groupStates() {
		if g.hasMajority() {
			uncommittedMs, changingMs = max(uncommittedMs, g.progress.UncommittedMs), max(changingMs, g.progress.ChangingMs)
		}
	}
	add(GroupStalled, Critical, textGroupStalled, adviceGroupStalled, Values{"stalled_ms": uncommittedMs}, func(g *groupState) bool {
		return g.progress.UncommittedMs >= commitStallTime.Milliseconds()
	})
	add(GroupSaturated, Notice, textGroupSaturated, adviceGroupSaturated, Values{}, func(g *groupState) bool { return g.progress.Saturated })
	// Voters that the running nodes cannot provide are reported with the nodes that are down or missing.
	wanted := possibleReplicas(slices.DeleteFunc(slices.Clone(s.Members), func(m api.Member) bool { return !m.Alive }), s.replicas())
	add(TooFewVoters, Warning, textTooFewVoters, adviceTooFewVoters, Values{"replicas": wanted}, func(g *groupState) bool { return len(g.voters) < wanted })
	add(ChangeStalled, Warning, textChangeStalled, adviceChangeStalled, Values{"pending_ms": changingMs}, func(g *groupState) bool {
		return g.progress.ChangingMs >= changeStallTime.Milliseconds()
	})
	return findings
}

func (s *State) replicas() int {
	if s.Replicas == 0 {
		return defaultReplicas
	}
	return s.Replicas
}

// possibleReplicas returns how many replicas every group can have on the given nodes. It never returns four,
// which survive no more failures than three.
func possibleReplicas(nodes []api.Member, replicas int) int {
	if len(nodes) >= replicas && missingForZones(nodes, replicas) == 0 {
		return replicas
	}
	return min(len(nodes), defaultReplicas)
}

// missingForZones returns how many more nodes are needed so that no zone holds a majority of a group's
// replicas. It follows placement.QuotaOf, which ensures that only with zonesMin zones.
func missingForZones(nodes []api.Member, replicas int) int {
	sizes, usable := zoneSizes(nodes), len(nodes)
	if len(sizes) < zonesMin {
		return 0
	}
	for _, size := range sizes {
		usable -= max(0, size-replicas/2)
	}
	return max(0, replicas-usable)
}

// zoneSizes returns the number of nodes in each zone.
func zoneSizes(nodes []api.Member) map[string]int {
	sizes := map[string]int{}
	for _, m := range nodes {
		if m.Zone != "" {
			sizes[m.Zone]++
		}
	}
	return sizes
}

// layoutFindings reports what the number of nodes and their zones rule out. A single node is a deliberate choice.
func (s *State) layoutFindings() (findings []Finding) {
	nodes, replicas, sizes := len(s.Members), s.replicas(), zoneSizes(s.Members)
	if nodes <= 1 {
		return nil
	}
	zones := slices.Sorted(maps.Keys(sizes))
	add := func(kind Kind, level Level, template, advice string, v Values) {
		findings = append(findings, clusterFinding(kind, level, template, v).withAdvice(advice, ""))
	}
	if nodes < replicas {
		add(TooFewNodes, Warning, textTooFewNodes, adviceTooFewNodes, Values{"nodes": nodes, "replicas": replicas, "missing": replicas - nodes})
	} else if missing := missingForZones(s.Members, replicas); missing > 0 {
		small := slices.DeleteFunc(slices.Clone(zones), func(zone string) bool { return sizes[zone] >= replicas/2 })
		ids := s.groupsWhere(func(g *groupState) bool { return len(g.voters) < replicas })
		add(TooFewNodes, Warning, textZonesLimit, adviceZonesLimit, s.withQueuesOf(ids, Values{"replicas": replicas, "missing": missing, "zones": listNames(small)}))
	}
	var unzoned []string
	for _, m := range s.Members {
		if m.Zone == "" {
			unzoned = append(unzoned, m.Name)
		}
	}
	switch {
	case len(zones) == 0:
		return findings
	case unzoned != nil:
		add(ZoneMissing, Warning, textZoneMissing, adviceZoneMissing, Values{"n": len(unzoned), "nodes": listNames(unzoned)})
	case len(zones) == 1:
		add(TooFewZones, Notice, textOneZone, adviceTooFewZones, Values{"zone": zones[0]})
		return findings
	case len(zones) < zonesMin:
		add(TooFewZones, Warning, textTwoZones, adviceTooFewZones, Values{"zones": listNames(zones)})
	}
	return append(findings, s.criticalZoneFindings(zones)...)
}

// criticalZoneFindings reports the zones whose loss would leave a working group without a majority of healthy
// voters, in one finding.
func (s *State) criticalZoneFindings(zones []string) []Finding {
	zoneOf := map[string]string{}
	for _, m := range s.Members {
		zoneOf[m.ID] = m.Zone
	}
	var critical []string
	var ids []uint64
	for _, zone := range zones {
		stopped := s.groupsWhere(func(g *groupState) bool {
			return g.spare(isHealthy) >= 0 && g.spare(func(id string, c condition) bool { return c == healthy && zoneOf[id] != zone }) < 0
		})
		if stopped != nil {
			critical, ids = append(critical, zone), append(ids, stopped...)
		}
	}
	if critical == nil {
		return nil
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	template := textZoneCritical
	if ids[0] == 0 {
		template = textZoneCriticalForAll
	}
	v := s.withQueuesOf(ids, Values{"n": len(critical), "zones": listNames(critical), "groups": len(ids)})
	return []Finding{clusterFinding(ZoneCritical, Warning, template, v).withAdvice(adviceZoneCritical, "")}
}

// sizeRequestFindings reports the queues that ask for more replicas than their groups have, in one finding.
func (s *State) sizeRequestFindings() []Finding {
	voters := map[uint64]int{}
	for _, g := range s.groupStates() {
		voters[g.ID] = len(g.voters)
	}
	var queues, excessive queueList
	requested, actual := 0, mq.VotersMax
	for _, r := range s.SizeRequests {
		switch has, known := voters[r.Group]; {
		case !known || int64(has) >= r.Replicas:
		case has >= mq.VotersMax:
			excessive.add(r.Name)
		default:
			queues.add(r.Name)
			requested, actual = max(requested, int(min(r.Replicas, mq.VotersMax))), min(actual, has)
		}
	}
	if queues.count == 0 && excessive.count == 0 {
		return nil
	}
	if queues.count == 0 {
		v := excessive.addTo(Values{"n": excessive.count, "actual": actual})
		return []Finding{clusterFinding(ReplicasRequested, Notice, textSizeRequested, v).withAdvice(adviceSizeExcessive, "")}
	}
	needed := defaultReplicas
	if requested > defaultReplicas {
		needed = mq.VotersMax
	}
	level, advice, command := Warning, adviceSizeOtherFinding, ""
	if needed > s.replicas() {
		advice, command = adviceSizeSetting, ctlCommand("set_replicas", strconv.Itoa(needed))
	}
	missing := max(needed-len(s.Members), missingForZones(s.Members, needed))
	switch {
	case missing > 0 && command != "":
		advice = adviceSizeNodesAndSetting
	case missing > 0:
		advice = adviceSizeNodes
	}
	if len(s.Members) == 1 { // usually a development machine, with the application's production arguments
		level = Notice
	}
	v := queues.addTo(Values{"n": queues.count, "actual": actual, "missing": missing})
	return []Finding{clusterFinding(ReplicasRequested, level, textSizeRequested, v).withAdvice(advice, command)}
}

// listNames joins the first few names.
func listNames(names []string) string {
	if len(names) > listedNamesMax {
		return strings.Join(names[:listedNamesMax], ", ") + ", …"
	}
	return strings.Join(names, ", ")
}
