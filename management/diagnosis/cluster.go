package diagnosis

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/management/api"
)

const (
	// electionTime is how long a group may lack a leader after a node starts or fails, before that is
	// reported.
	electionTime = 15 * time.Second
	// budgetStallTime is how long a share of the memory budget is full without progress before it is reported.
	budgetStallTime = 30 * time.Second
	// outboxStall is the age at which an item in an outbox is reported. It exceeds any election.
	outboxStall = 20 * time.Second
	// certificateNotice is how long before its expiry a certificate is reported. The Prometheus alert uses
	// the same period.
	certificateNotice = 14 * 24 * time.Hour
)

// clusterFindings returns the findings about nodes and groups. Alarms and a lost majority affect every
// client, so they are shown to every operator.
func (s *State) clusterFindings() []Finding {
	all := s.majorityFindings()
	for i := range s.Members {
		all = append(all, s.alarmFindings(&s.Members[i])...)
	}
	if !s.Monitor {
		return all
	}
	for i := range s.Members {
		if m := &s.Members[i]; !m.Alive {
			all = append(all, s.nodeDownFinding(m))
		}
	}
	all = append(all, s.leaderlessFindings()...)
	for i := range s.Members {
		if m := &s.Members[i]; m.Alive {
			all = append(all, s.runningNodeFindings(m)...)
		}
	}
	return all
}

func nodeFinding(m *api.Member, kind Kind, level Level, template string, v Values) Finding {
	v["node"] = m.Name
	return Finding{Kind: kind, Level: level, ObjectType: "node", Object: m.Name, Phrase: phrase(template, v)}
}

func clusterFinding(kind Kind, level Level, template string, v Values) Finding {
	return Finding{Kind: kind, Level: level, ObjectType: "cluster", Phrase: phrase(template, v)}
}

func (s *State) info(m *api.Member) *api.NodeInfo {
	if i := slices.IndexFunc(s.Nodes, func(n api.NodeInfo) bool { return n.Stats.NodeID == m.ID }); i >= 0 {
		return &s.Nodes[i]
	}
	return nil
}

func (s *State) alive(id string) bool {
	return slices.ContainsFunc(s.Members, func(m api.Member) bool { return m.ID == id && m.Alive })
}

func (s *State) aliveCount() (n int) {
	for _, m := range s.Members {
		if m.Alive {
			n++
		}
	}
	return n
}

// failureTolerance returns how many more voters a group can lose. It is negative without a majority.
func (s *State) failureTolerance(g *api.Group) int {
	voters := g.Voters
	if len(voters) == 0 {
		voters = g.Replicas
	}
	if len(voters) == 0 { // this node has not opened the group yet
		return math.MaxInt
	}
	n := -(len(voters)/2 + 1)
	for _, id := range voters {
		if s.alive(id) {
			n++
		}
	}
	return n
}

// hasLeader reports whether a group has a leader. It also accepts a node's report that it leads the group,
// because this node may not have learned of the new leader yet.
func (s *State) hasLeader(g *api.Group) bool {
	leads := func(n api.NodeInfo) bool {
		return slices.ContainsFunc(n.Stats.Groups, func(r api.GroupStats) bool { return r.Group == g.ID && r.Leader })
	}
	return s.failureTolerance(g) >= 0 && (s.alive(g.Leader) || slices.ContainsFunc(s.Nodes, leads))
}

// electionsExpected reports whether a node has started or failed so recently that elections are expected.
func (s *State) electionsExpected() bool {
	recent := electionTime.Milliseconds()
	return slices.ContainsFunc(s.Members, func(m api.Member) bool { return !m.Alive && m.Silent < recent }) ||
		slices.ContainsFunc(s.Nodes, func(n api.NodeInfo) bool { return n.UptimeMs < recent })
}

// metadataMajorityLost reports whether this node cannot reach a majority of the metadata group.
func (s *State) metadataMajorityLost() bool {
	return slices.ContainsFunc(s.Groups, func(g api.Group) bool { return g.ID == 0 && s.failureTolerance(&g) < 0 })
}

// stoppedGroups returns the groups whose queues are unavailable for longer than an election.
func (s *State) stoppedGroups() (ids []uint64) {
	for i := range s.Groups {
		if g := &s.Groups[i]; g.ID != 0 && !s.hasLeader(g) && (s.failureTolerance(g) < 0 || !s.electionsExpected()) {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

func (s *State) majorityFindings() []Finding {
	groups, lost := 0, 0
	for i := range s.Groups {
		if g := &s.Groups[i]; g.ID != 0 {
			if groups++; s.failureTolerance(g) < 0 {
				lost++
			}
		}
	}
	template, v := textNoMajority, Values{"up": s.aliveCount(), "nodes": len(s.Members)}
	switch {
	case s.metadataMajorityLost() && lost < groups:
		template = textNoMetadata
	case s.metadataMajorityLost():
	case lost > 0 && s.Monitor:
		template, v = textGroupsLost, Values{"n": lost, "groups": groups}
	default:
		return nil
	}
	needed := max(s.aliveCount()+1, len(s.Members)/2+1)
	return []Finding{clusterFinding(MajorityLost, Critical, template, v).advise(adviceNoMajority, ctl("await_online_nodes", strconv.Itoa(needed)))}
}

// nodeDownFinding returns the finding for a member that is down. It suggests forget_cluster_node only while
// all groups have a majority, because the command fails otherwise.
func (s *State) nodeDownFinding(m *api.Member) Finding {
	tolerance := math.MaxInt
	for i := range s.Groups {
		tolerance = min(tolerance, s.failureTolerance(&s.Groups[i]))
	}
	v := Values{"silent_ms": m.Silent}
	if tolerance < 0 {
		return nodeFinding(m, NodeDown, Critical, textNodeDown, v).advise(adviceNodeNeeded, "")
	}
	template := textNodeDownLast
	if tolerance > 0 {
		template, v["spare"] = textNodeDownSpare, min(tolerance, s.aliveCount()-1)
	}
	hasSameName := func(alive bool) bool {
		return slices.ContainsFunc(s.Members, func(o api.Member) bool { return o.ID != m.ID && o.Name == m.Name && o.Alive == alive })
	}
	forget := ctl("forget_cluster_node", m.Name)
	if hasSameName(false) { // the command refuses an ambiguous name
		forget = ctl("forget_cluster_node", m.ID)
	}
	if hasSameName(true) {
		return nodeFinding(m, NodeDown, Warning, template, v).advise(adviceNodeReplaced, forget)
	}
	v["forget"] = forget
	return nodeFinding(m, NodeDown, Warning, template, v).advise(adviceNodeDown, ctl("await_online_nodes", strconv.Itoa(s.aliveCount()+1)))
}

// leaderlessFindings reports the groups that have a majority and no leader, in one finding.
func (s *State) leaderlessFindings() []Finding {
	n := 0
	for i := range s.Groups {
		if g := &s.Groups[i]; s.failureTolerance(g) >= 0 && !s.hasLeader(g) {
			n++
		}
	}
	switch {
	case n == 0:
		return nil
	case s.electionsExpected():
		return []Finding{clusterFinding(NoLeader, Warning, textElecting, Values{"n": n}).advise(adviceElecting, "")}
	}
	return []Finding{clusterFinding(NoLeader, Critical, textNoLeader, Values{"n": n}).advise(adviceNoLeader, ctl("status"))}
}

func (s *State) alarmFindings(m *api.Member) (all []Finding) {
	if !m.Alive {
		return nil
	}
	memory, disk := Values{}, Values{}
	memoryText, diskText := textMemoryAlarm, textDiskAlarm
	hasMemory, hasDisk := m.Alarm != "" && m.AlarmResource() == "memory", m.Alarm != "" && m.AlarmResource() == "disk"
	if n := s.info(m); n != nil {
		hasMemory, hasDisk = n.MemoryAlarm, n.DiskAlarm
		if s.Monitor {
			memoryText, memory = textMemoryAlarmUse, Values{"used_bytes": n.Memory, "limit_bytes": n.MemoryLimit}
			diskText, disk = textDiskAlarmFree, Values{"free_bytes": n.DiskFree, "limit_bytes": n.DiskLimit}
		}
	}
	if hasMemory {
		all = append(all, nodeFinding(m, MemoryAlarm, Critical, memoryText, memory).advise(adviceMemoryAlarm, ctl("status")+" --memory"))
	}
	if hasDisk {
		all = append(all, nodeFinding(m, DiskAlarm, Critical, diskText, disk).advise(adviceDiskAlarm, ""))
	}
	return all
}

func (s *State) runningNodeFindings(m *api.Member) (all []Finding) {
	if m.Resting {
		all = append(all, nodeFinding(m, Maintenance, Warning, textMaintenance, Values{}).advise(adviceMaintenance, ctl("revive")))
	}
	n := s.info(m)
	if n == nil {
		if s.Nodes != nil {
			all = append(all, nodeFinding(m, NodeUnresponsive, Warning, textUnresponsive, Values{}).advise(adviceUnresponsive, ""))
		}
		return all
	}
	damaged := 0
	for _, r := range n.Stats.Groups {
		if r.Damaged {
			damaged++
		}
	}
	if damaged > 0 {
		all = append(all, nodeFinding(m, ReplicaDamaged, Warning, textDamaged, Values{"n": damaged}).advise(adviceDamaged, ""))
	}
	for _, a := range n.Budget {
		if a.StalledMs >= budgetStallTime.Milliseconds() {
			v := Values{"holder": a.Holder, "stalled_ms": a.StalledMs, "used_bytes": uint64(a.Used), "limit_bytes": uint64(a.Limit)}
			all = append(all, nodeFinding(m, BudgetStalled, Warning, textBudgetStalled, v).advise(adviceBudgetStalled, ctl("status")))
		}
	}
	all = append(all, stalledOutboxes(m, n.Stats.Outboxes)...)
	all = append(all, s.certificateFindings(m, n.Listeners)...)
	if len(n.Warnings) > 0 {
		v := Values{"warnings": strings.Join(n.Warnings, "; ")}
		all = append(all, nodeFinding(m, ClusterPort, Warning, textClusterPort, v).advise(adviceClusterPort, ""))
	}
	return all
}

// stalledOutboxes reports the outboxes of a node that make no progress, in one finding.
func stalledOutboxes(m *api.Member, outboxes []api.OutboxStats) []Finding {
	n, bytes, oldest := 0, uint64(0), time.Duration(0)
	for _, o := range outboxes {
		if o.Oldest >= outboxStall {
			n, bytes, oldest = n+1, bytes+o.Bytes, max(oldest, o.Oldest)
		}
	}
	if n == 0 {
		return nil
	}
	v := Values{"n": n, "waiting_bytes": bytes, "oldest_ms": oldest.Milliseconds()}
	return []Finding{nodeFinding(m, OutboxStalled, Critical, textOutboxStalled, v).advise(adviceOutboxStalled, ctl("status"))}
}

// certificateFindings reports the certificate of a node that expires first.
func (s *State) certificateFindings(m *api.Member, listeners []api.Listener) []Finding {
	var all []api.Certificate
	for _, l := range listeners {
		for _, c := range l.Certificates {
			// CA bundles often contain expired certificates, which no client uses.
			if c.Ends.Sub(s.Now) < certificateNotice && (!c.Authority || c.Ends.After(s.Now)) {
				all = append(all, c)
			}
		}
	}
	if all == nil {
		return nil
	}
	first := slices.MinFunc(all, func(a, b api.Certificate) int { return a.Ends.Compare(b.Ends) })
	level, template, v := Critical, textCertificateEnded, Values{"file": first.File}
	if left := first.Ends.Sub(s.Now); left > 0 {
		level, template, v["left_ms"] = Warning, textCertificateEnds, left.Milliseconds()
	}
	return []Finding{nodeFinding(m, Certificate, level, template, v).advise(adviceCertificate, ctl("reload_tls"))}
}
