package diagnosis

import (
	"cmp"
	"slices"

	"warren/management/api"
)

// fitnessFindings reports a node that leaves leadership to others. unfit is nil if the node is fit.
func fitnessFindings(m *api.Member, unfit *api.Unfit) []Finding {
	if unfit == nil {
		return nil
	}
	level, text, advice := Warning, textUnfitRecovering, adviceUnfitRecovering
	verb := "status"
	switch {
	case unfit.Recovering:
		level = Notice
	case unfit.Reason == api.UnfitDiskAlarm:
		text, advice = textUnfitDiskAlarm, adviceDiskAlarm
	case unfit.Reason == api.UnfitMemoryAlarm:
		text, advice = textUnfitMemoryAlarm, adviceUnfitMemoryAlarm
	case unfit.Reason == api.UnfitNoCommits:
		text, advice = textUnfitNoCommits, adviceUnfitNoCommits
	case unfit.Reason == api.UnfitSlowDisk:
		text, advice, verb = textUnfitSlowDisk, adviceUnfitSlowDisk, "drain"
	case unfit.Reason == api.UnfitStalls:
		text, advice, verb = textUnfitStalls, adviceUnfitStalls, "drain"
	}

	f := nodeFinding(m, NodeUnfit, level, text, Values{"reason": string(unfit.Reason)}).withAdvice(advice, nodeCommand(m, verb))
	f.followsAlarm = unfit.Reason == api.UnfitDiskAlarm || unfit.Reason == api.UnfitMemoryAlarm
	return []Finding{f}
}

// slowWriteMs is the time of a log write from which a disk is slow, as for the alert WarrenSlowDisk.
const slowWriteMs = 100

// slowDiskFindings reports a slow disk that does not make its node unfit, because no other node is faster.
func slowDiskFindings(m *api.Member, n *api.NodeInfo) []Finding {
	isUnfit := n.Unfit != nil && !n.Unfit.Recovering
	if isUnfit || hasStalledDisk(n) || n.Progress.LogWriteMs < slowWriteMs {
		return nil
	}
	return []Finding{nodeFinding(m, SlowDisk, Warning, textSlowDisk, Values{"milliseconds": n.Progress.LogWriteMs}).withAdvice(adviceSlowDisk, "")}
}

// diskStallMs is how long a write waits before its disk is reported as stalled.
const diskStallMs = 2000

func hasStalledDisk(n *api.NodeInfo) bool { return n != nil && n.DiskStallMs >= diskStallMs }

// stalledDiskFindings reports the nodes whose disks keep a write waiting at this moment.
func (s *State) stalledDiskFindings() (findings []Finding) {
	for i := range s.Members {
		m := &s.Members[i]
		if n := s.nodeInfo(m.ID); hasStalledDisk(n) {
			f := nodeFinding(m, SlowDisk, Critical, textStalledDisk, Values{"seconds": n.DiskStallMs / 1000})
			findings = append(findings, f.withAdvice(adviceStalledDisk, ""))
		}
	}
	return findings
}

// serviceFindings reports a node that refuses clients at a limit, or leaves them to healthier nodes.
func serviceFindings(m *api.Member, s api.Service) []Finding {
	v := Values{"reason": s.Reason}
	switch {
	case s.State == api.ServiceRefusing:
		return []Finding{nodeFinding(m, NodeNotServing, Critical, textRefusing, v).withAdvice(adviceRefusing, ctlCommand("list_connections", "peer_host", "user", "channels"))}
	case s.State == api.ServiceBlocking && !s.Ready:
		f := nodeFinding(m, NodeNotServing, Warning, textNotReady, v).withAdvice(adviceNotReady, "")
		f.followsAlarm = s.Cause() == api.CodeAlarm
		return []Finding{f}
	}
	return nil // the other states have findings of their own
}

// mtuFindings reports the paths from a node that drop large packets.
func (s *State) mtuFindings(m *api.Member, peers []string) (findings []Finding) {
	for _, peer := range s.Members {
		if slices.Contains(peers, peer.ID) && !s.peerReportsPath(m, peers, &peer) {
			findings = append(findings, nodeFinding(m, MTUFault, Warning, textMTUFault, Values{"peer": peer.Name}).withAdvice(adviceMTUFault, ""))
		}
	}
	return findings
}

// peerReportsPath reports whether the finding about a faulty path belongs to its other end. If both ends know of the fault,
// the one with fewer faults has the finding, because the history keeps only one finding of a kind for each node.
func (s *State) peerReportsPath(m *api.Member, ownFaults []string, peer *api.Member) bool {
	info := s.nodeInfo(peer.ID)
	if !peer.Alive || info == nil || !slices.Contains(info.MTUFaults, m.ID) {
		return false
	}
	return cmp.Or(cmp.Compare(len(info.MTUFaults), len(ownFaults)), cmp.Compare(peer.Name, m.Name), cmp.Compare(peer.ID, m.ID)) < 0
}
