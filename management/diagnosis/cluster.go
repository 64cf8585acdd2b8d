package diagnosis

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/internal/budget"
	"warren/management/api"
)

const (
	// electionTime is how long a group may lack a leader after a node starts or fails, before that is
	// reported.
	electionTime = 15 * time.Second
	// budgetStallTime is how long a share of the memory budget is full without progress before it is reported.
	budgetStallTime = 30 * time.Second
	// outboxStallTime is the age at which an item in an outbox is reported. It exceeds any election.
	outboxStallTime = 20 * time.Second
	// certificateWarningPeriod is how long before its expiry a certificate is reported. The Prometheus alert uses
	// the same period.
	certificateWarningPeriod = 14 * 24 * time.Hour
)

// clusterFindings returns the findings about nodes and groups. Alarms and a lost majority affect every
// client, so they are shown to every operator. The others are only summarised for an operator who may not see
// nodes.
func (s *State) clusterFindings() []Finding {
	findings := s.majorityFindings()
	isStopped := len(findings) > 0
	for i := range s.Members {
		findings = append(findings, s.alarmFindings(&s.Members[i])...)
	}
	var details []Finding
	for i := range s.Members {
		if m := &s.Members[i]; !m.Alive {
			details = append(details, s.nodeDownFinding(m))
		}
	}
	details = slices.Concat(details, s.stalledDiskFindings(), s.leaderlessFindings()) // the cause comes first
	for i := range s.Members {
		if m := &s.Members[i]; m.Alive {
			details = append(details, s.runningNodeFindings(m)...)
		}
	}
	details = slices.Concat(details, s.groupFindings(), s.layoutFindings())
	s.excuseRestarts(details)
	switch {
	case s.Monitor:
		findings = slices.Concat(findings, details, s.versionFindings())
	case !isStopped:
		findings = append(findings, s.summarise(s.Acceptances.without(details))...)
	}
	return append(findings, s.sizeRequestFindings()...)
}

// summarise replaces findings about nodes and groups with a few that name neither.
func (s *State) summarise(details []Finding) (findings []Finding) {
	add := func(template string, kinds ...Kind) {
		if slices.ContainsFunc(details, func(f Finding) bool { return f.Level != Notice && slices.Contains(kinds, f.Kind) }) {
			findings = append(findings, clusterFinding(Degraded, Warning, template, Values{}).withAdvice(adviceDegraded, ""))
		}
	}
	if !s.canServe() {
		add(textNoService, Maintenance)
	}
	add(textRedundancyReduced, NodeDown, ReplicaDamaged, ReplicaRebuilding, ReplicaLagging, TooFewVoters, TooFewNodes)
	add(textWorkStalled, NodeUnresponsive, NoLeader, GroupStalled, ChangeStalled, OutboxStalled, BudgetStalled, MemoryExhausted)
	return findings
}

func nodeFinding(m *api.Member, kind Kind, level Level, template string, v Values) Finding {
	v["node"] = m.Name
	return Finding{Kind: kind, Level: level, ObjectType: "node", Object: m.Name, Phrase: newPhrase(template, v)}
}

func clusterFinding(kind Kind, level Level, template string, v Values) Finding {
	return Finding{Kind: kind, Level: level, ObjectType: "cluster", Phrase: newPhrase(template, v)}
}

func (s *State) nodeInfo(id string) *api.NodeInfo {
	if i := slices.IndexFunc(s.Nodes, func(n api.NodeInfo) bool { return n.Stats.NodeID == id }); i >= 0 {
		return &s.Nodes[i]
	}
	return nil
}

func (s *State) isAlive(id string) bool {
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

// hasLeader reports whether a group has a leader. It also accepts a node's report that it leads the group,
// because this node may not have learned of the new leader yet.
func (s *State) hasLeader(g *groupState) bool {
	leadsGroup := func(n api.NodeInfo) bool {
		return slices.ContainsFunc(n.Stats.Groups, func(r api.GroupStats) bool { return r.Group == g.ID && r.Leader })
	}
	return g.hasMajority() && (s.isAlive(g.Leader) || slices.ContainsFunc(s.Nodes, leadsGroup))
}

// GroupsWithLeader returns the groups that have a reachable leader and a reachable majority. The leader that a
// node last heard of may have lost either.
func GroupsWithLeader(st *api.Status) map[uint64]bool {
	s, ids := &State{Members: st.Members, Groups: st.Groups}, map[uint64]bool{}
	for _, id := range s.groupsWhere(s.hasLeader) {
		ids[id] = true
	}
	return ids
}

// electionsExpected reports whether a node has started or failed so recently that elections are expected.
func (s *State) electionsExpected() bool {
	electionMs := electionTime.Milliseconds()
	return slices.ContainsFunc(s.Members, func(m api.Member) bool { return !m.Alive && m.Silent < electionMs }) ||
		slices.ContainsFunc(s.Nodes, func(n api.NodeInfo) bool { return n.UptimeMs < electionMs })
}

// metadataMajorityLost reports whether this node cannot reach a majority of the metadata group.
func (s *State) metadataMajorityLost() bool {
	return slices.ContainsFunc(s.groupStates(), func(g groupState) bool { return g.ID == 0 && !g.hasMajority() })
}

// unavailableGroupIDs returns the groups whose queues are unavailable for longer than an election.
func (s *State) unavailableGroupIDs() (ids []uint64) {
	for _, g := range s.groupStates() {
		if g.ID != 0 && !s.hasLeader(&g) && (!g.hasMajority() || !s.electionsExpected()) {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

func (s *State) majorityFindings() []Finding {
	groupCount, lostCount := 0, 0
	for _, g := range s.groupStates() {
		if g.ID != 0 {
			if groupCount++; !g.hasMajority() {
				lostCount++
			}
		}
	}
	template, v := textNoMajority, Values{"up": s.aliveCount(), "nodes": len(s.Members)}
	switch {
	case s.metadataMajorityLost() && lostCount < groupCount:
		template = textNoMetadata
	case s.metadataMajorityLost():
	case lostCount > 0 && s.Monitor:
		template, v = textGroupsLost, s.withQueuesOf(s.groupsWhere(func(g *groupState) bool { return !g.hasMajority() }), Values{"n": lostCount, "groups": groupCount})
	default:
		return nil
	}
	needed := max(s.aliveCount()+1, len(s.Members)/2+1)
	return []Finding{clusterFinding(MajorityLost, Critical, template, v).withAdvice(adviceNoMajority, ctlCommand("await_online_nodes", strconv.Itoa(needed)))}
}

// nodeDownFinding returns the finding for a member that is down. It suggests forget_cluster_node only while
// all groups have a majority, because the command fails otherwise.
func (s *State) nodeDownFinding(m *api.Member) Finding {
	v := Values{"silent_ms": m.Silent}
	if slices.ContainsFunc(s.groupStates(), func(g groupState) bool { return !g.hasMajority() }) {
		return nodeFinding(m, NodeDown, Critical, textNodeDown, v).withAdvice(adviceNodeNeeded, "")
	}
	template := textNodeDownNoTolerance
	if spare := s.tolerance().Nodes; spare > 0 {
		template, v["spare"] = textNodeDownTolerated, spare
	}
	hasSameName := func(alive bool) bool {
		return slices.ContainsFunc(s.Members, func(o api.Member) bool { return o.ID != m.ID && o.Name == m.Name && o.Alive == alive })
	}
	forgetCommand := ctlCommandOn(m.Name, "forget_cluster_node")
	if hasSameName(false) { // the command refuses an ambiguous name
		forgetCommand = ctlCommand("forget_cluster_node", m.ID)
	}
	if hasSameName(true) {
		return nodeFinding(m, NodeDown, Warning, template, v).withAdvice(adviceNodeReplaced, forgetCommand)
	}

	level, advice := Warning, adviceNodeDown
	if slices.Contains(s.Stopped, m.Name) && s.canServe() {
		level, advice = Notice, adviceNodeStopped
	}
	v["forget"] = forgetCommand
	return nodeFinding(m, NodeDown, level, template, v).withAdvice(advice, ctlCommand("await_online_nodes", strconv.Itoa(s.aliveCount()+1)))
}

// leaderlessFindings reports the groups that have a majority and no leader, in one finding.
func (s *State) leaderlessFindings() []Finding {
	ids := s.groupsWhere(func(g *groupState) bool { return g.hasMajority() && !s.hasLeader(g) })
	n := len(ids)
	switch {
	case n == 0:
		return nil
	case s.electionsExpected():
		return []Finding{clusterFinding(NoLeader, Notice, textElecting, Values{"n": n}).withAdvice(adviceElecting, "")}
	}

	advice := adviceNoLeader
	if len(s.stalledDiskFindings()) > 0 {
		advice = adviceNoLeaderDisks
	}
	return []Finding{clusterFinding(NoLeader, Critical, textNoLeader, s.withQueuesOf(ids, Values{"n": n, "group_nodes": s.nodesOf(ids)})).withAdvice(advice, ctlCommand("status"))}
}

func (s *State) alarmFindings(m *api.Member) (findings []Finding) {
	if !m.Alive {
		return nil
	}
	memory, disk := Values{}, Values{}
	memoryText, diskText, diskAdvice := textMemoryAlarm, textDiskAlarm, adviceDiskAlarm
	hasMemory, hasDisk := m.Alarms().Memory, m.Alarms().Disk
	if n := s.nodeInfo(m.ID); n != nil {
		hasMemory, hasDisk = n.MemoryAlarm, n.DiskAlarm
		if s.Monitor {
			memoryText, memory = textMemoryAlarmUse, Values{"used_bytes": n.Memory, "limit_bytes": n.MemoryLimit}
			diskText, disk = textDiskAlarmFree, Values{"free_bytes": n.DiskFree, "limit_bytes": n.DiskLimit}
		}
	}
	if m.Alarms().LacksInodes() {
		diskText, diskAdvice, disk = textInodeAlarm, adviceInodeAlarm, Values{}
	}

	if hasMemory {
		findings = append(findings, nodeFinding(m, MemoryAlarm, Critical, memoryText, memory).withAdvice(adviceMemoryAlarm, nodeCommand(m, "status", "--memory")))
	}
	if hasDisk {
		findings = append(findings, nodeFinding(m, DiskAlarm, Critical, diskText, disk).withAdvice(diskAdvice, nodeCommand(m, "status")))
	}

	for i, f := range findings {
		findings[i] = s.namingLargest(f, m.ID)
	}
	return findings
}

func (s *State) runningNodeFindings(m *api.Member) (findings []Finding) {
	if m.Resting {
		findings = append(findings, nodeFinding(m, Maintenance, s.levelOfMaintenance(m.Name), textMaintenance, Values{}).withAdvice(adviceMaintenance, nodeCommand(m, "revive")))
	}
	n := s.nodeInfo(m.ID)
	if n == nil {
		if s.Nodes != nil {
			findings = append(findings, nodeFinding(m, NodeUnresponsive, Warning, textUnresponsive, Values{}).withAdvice(adviceUnresponsive, nodeCommand(m, "status")))
		}
		return findings
	}
	if n.Backstop {
		v := Values{"used_bytes": n.Memory, "socket_bytes": n.SocketMemory}
		findings = append(findings, nodeFinding(m, MemoryExhausted, Critical, textMemoryExhausted, v).withAdvice(adviceMemoryExhausted, nodeCommand(m, "status", "--memory")))
	}
	findings = slices.Concat(findings, serviceFindings(m, n.Service), fitnessFindings(m, n.Unfit), slowDiskFindings(m, n), s.fillingDiskFindings(m, n), s.mtuFindings(m, n.MTUFaults))
	findings = append(findings, s.replicaFindings(m, n)...)
	for _, a := range n.Budget {
		waitsForBlock := a.Holder == budget.BlockedPublishes.String() // the blocked queue has its own finding
		if a.StalledMs >= budgetStallTime.Milliseconds() && !waitsForBlock {
			findings = append(findings, fullAccountFinding(m, a))
		}
	}
	findings = append(findings, stalledOutboxFindings(m, n.Stats.Outboxes)...)
	findings = append(findings, s.certificateFindings(m, n.Listeners)...)
	if len(n.Warnings) > 0 {
		v := Values{"warnings": strings.Join(n.Warnings, "; ")}
		findings = append(findings, nodeFinding(m, ClusterPort, Warning, textClusterPort, v).withAdvice(adviceClusterPort, nodeCommand(m, "listeners")))
	}
	return findings
}

// stalledOutboxFindings reports the outboxes of a node that make no progress, in one finding.
func stalledOutboxFindings(m *api.Member, outboxes []api.OutboxStats) []Finding {
	n, bytes, oldest := 0, uint64(0), time.Duration(0)
	for _, o := range outboxes {
		if o.Oldest >= outboxStallTime {
			n, bytes, oldest = n+1, bytes+o.Bytes, max(oldest, o.Oldest)
		}
	}
	if n == 0 {
		return nil
	}
	v := Values{"n": n, "waiting_bytes": bytes, "oldest_ms": oldest.Milliseconds()}
	return []Finding{nodeFinding(m, OutboxStalled, Critical, textOutboxStalled, v).withAdvice(adviceOutboxStalled, ctlCommand("status"))}
}

// certificateFindings reports the certificate of a node that expires first.
func (s *State) certificateFindings(m *api.Member, listeners []api.Listener) []Finding {
	var expiring []api.Certificate
	for _, l := range listeners {
		for _, c := range l.Certificates {
			// CA bundles often contain expired certificates, which no client uses.
			if c.Ends.Sub(s.Now) < certificateWarningPeriod && (!c.Authority || c.Ends.After(s.Now)) {
				expiring = append(expiring, c)
			}
		}
	}
	if expiring == nil {
		return nil
	}
	earliest := slices.MinFunc(expiring, func(a, b api.Certificate) int { return a.Ends.Compare(b.Ends) })
	level, template, v := Critical, textCertificateExpired, Values{"file": earliest.File}
	if timeLeft := earliest.Ends.Sub(s.Now); timeLeft > 0 {
		level, template, v["left_ms"] = Warning, textCertificateExpiring, timeLeft.Milliseconds()
	}
	return []Finding{nodeFinding(m, Certificate, level, template, v).withAdvice(adviceCertificate, nodeCommand(m, "reload_tls"))}
}

func fullAccountFinding(m *api.Member, a api.BudgetAccount) Finding {
	v := Values{"holder": a.Holder, "stalled_ms": a.StalledMs, "used_bytes": uint64(a.Used), "limit_bytes": uint64(a.Limit)}
	if a.Holder == budget.RetainedTopics.String() {
		return nodeFinding(m, BudgetStalled, Warning, textRetainedFull, v).withAdvice(adviceRetainedFull, ctlCommand("list_retained_messages"))
	}
	return nodeFinding(m, BudgetStalled, Warning, textBudgetStalled, v).withAdvice(adviceBudgetStalled, nodeCommand(m, "status"))
}
