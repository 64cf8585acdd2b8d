package fitness

import (
	"cmp"
	"slices"

	"warren/management/api"
)

// worseJudgements is in how many successive judgements another node must serve better before this one is unready.
// If all nodes fall ill or recover together, or hold an election, their reports arrive meanwhile.
const worseJudgements = 3

// Observation is what a node sees of itself at one moment. Each text is a reason for operators, or empty.
type Observation struct {
	DiskAlarm, MemoryAlarm bool
	LeaderStalled          bool // it leads a group that has entries to commit, and commits none

	OutOfService string
	Refusing     string
	Blocking     string
	Behind       string
	// BlockedByAlarm is set if Blocking is due to alarms.
	BlockedByAlarm bool
	// SilentLeaders are the nodes for whose responses publishes have waited for seconds.
	SilentLeaders []string
	// Voters are those of the metadata.
	Voters []string
	// Commits has the commit index of each group that the node leads. It must not be modified later.
	Commits map[uint64]uint64
}

// symptom returns what is wrong with the node self, or "".
func (o *Observation) symptom(self string, reports map[string]report) api.UnfitReason {
	heldUp := isHeldUpByDisks(o.Voters, reports) // no other leader would commit either
	switch {
	case o.DiskAlarm:
		return api.UnfitDiskAlarm
	case o.LeaderStalled && !heldUp: // before the memory alarm, whose successors need not be a majority by themselves
		return api.UnfitNoCommits
	case o.MemoryAlarm:
		return api.UnfitMemoryAlarm
	case heldUp:
		return ""
	}
	return findSymptom(self, reports)
}

// service returns the worst that the node's clients experience.
func (o *Observation) service(reports map[string]report) (_ api.ServiceState, reason string) {
	// A leader that is ill or gone holds up the clients of all nodes alike, also of those that are idle at present.
	ignoredByHealthyLeader := slices.ContainsFunc(o.SilentLeaders, func(id string) bool {
		r := reports[id]
		return r.Service != "" && r.Symptom == ""
	})
	switch {
	case o.OutOfService != "":
		return api.ServiceNone, o.OutOfService
	case o.Refusing != "":
		return api.ServiceRefusing, o.Refusing
	case isHeldUpByDisks(o.Voters, reports) && !o.BlockedByAlarm:
		return api.ServiceBlocking, "stalled disks leave the cluster without a majority that can write"
	case o.Blocking != "" || ignoredByHealthyLeader:
		return api.ServiceBlocking, cmp.Or(o.Blocking, "its publishes get no response from a healthy leader")
	case o.Behind != "":
		return api.ServiceBehind, o.Behind
	}
	return api.ServiceFull, ""
}

// code classifies the reason for a state.
func (o *Observation) code(state api.ServiceState) api.ReadinessCode {
	switch {
	case state == api.ServiceFull:
		return ""
	case state == api.ServiceBlocking && o.BlockedByAlarm:
		return api.CodeAlarm
	}
	return api.CodeOther
}

// serviceVerdict decides whether a node should receive clients.
type serviceVerdict struct {
	api.Service
	worseCount int // the successive judgements in which another node served better
}

// observe records the node's state, and those of its connected peers. The node is ready again as soon as none of them
// is better, so the best node in service is always ready.
func (v *serviceVerdict) observe(state api.ServiceState, reason string, peers []api.ServiceState) {
	states := api.ServiceStates()
	better := states[:slices.Index(states, state)] // a silent peer has none of them
	isWorse := slices.ContainsFunc(peers, func(s api.ServiceState) bool { return slices.Contains(better, s) })
	if isWorse {
		v.worseCount++
	} else {
		v.worseCount = 0
	}
	v.Service = api.Service{State: state, Reason: reason, Ready: state != api.ServiceNone && v.worseCount < worseJudgements}
}

// defers reports whether the node is in service, but leaves new clients to other nodes.
func (v *serviceVerdict) defers() bool { return !v.Ready && v.State != api.ServiceNone }

func (m *Monitor) judgeService(o *Observation) {
	reports := m.reports()
	heldUp := isHeldUpByDisks(o.Voters, reports)
	var peers []api.ServiceState
	for _, id := range m.sources.Peers.Peers() {
		state := reports[id].Service
		if heldUp && (state == api.ServiceFull || state == api.ServiceBehind) { // the peer has not noticed it
			state = api.ServiceBlocking
		}
		peers = append(peers, state)
	}
	state, reason := o.service(reports)

	m.mu.Lock()
	m.commits = o.Commits
	before := m.service
	m.service.observe(state, reason, peers)
	m.service.Code = o.code(state)
	after := m.service
	m.mu.Unlock()

	switch {
	case after.defers() && !before.defers():
		m.log.Warn("this node is not ready, because "+api.HealthierNodes, "reason", reason)
	case after.Ready && before.defers():
		m.log.Info("this node is ready again")
	}
}

// Service returns the latest judgement of this node's service.
func (m *Monitor) Service() api.Service {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.service.Service
}

// ReportedCommit returns the commit index that another node has reported as the leader of a group, or 0.
func (m *Monitor) ReportedCommit(group uint64) (index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.peers {
		if p.report != nil {
			index = max(index, p.report.Commits[group])
		}
	}
	return index
}
