package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"warren/cluster/identity"
	"warren/cluster/member"
	"warren/cluster/raftgroup"
	"warren/cluster/rpc"
)

// inspector queries this node and its peers for the state of their replicas, and decides from the reports
// whether a group can lose one. It also serves the same requests for its peers.
type inspector struct {
	id        string
	identity  *identity.Identity
	addresses *member.Addresses
	groups    *groupTable
	hasGroup  func(gid uint64) bool // in the data directory, open or not
	peers     func() []string
	caller    rpc.Caller
	forget    func(id string)
}

// ownReport fails for a replica that exists but is not open, because its term and vote are unknown.
func (in *inspector) ownReport(gid uint64) (raftgroup.Report, error) {
	if g := in.groups.get(gid); g != nil {
		return g.Report()
	}
	if in.hasGroup(gid) {
		return raftgroup.Report{}, raftgroup.ErrNotOpen
	}
	return raftgroup.Report{}, nil
}

func (in *inspector) requestReport(ctx context.Context, id string, gid uint64) (raftgroup.Report, error) {
	return reportCall.Send(ctx, rpc.To(in.caller, id), replicaQuery{group: gid})
}

// CanRebuild returns nil if other nodes can rebuild this node's replica of a group. Otherwise,
// removing the replica could remove the last copy of an entry.
func (in *inspector) CanRebuild(ctx context.Context, gid uint64) error {
	return in.checkMajorityWithout(ctx, gid, in.id, absenceRebuild)
}

// CanRemove returns nil if a group keeps its majority after a node has left it. If the node leads the group,
// it can transfer the leadership. The remaining replicas may still be catching up.
func (in *inspector) CanRemove(ctx context.Context, gid uint64, node string) error {
	return in.checkMajorityWithout(ctx, gid, node, absenceLeave)
}

// CanForget is like CanRemove, for a node that is down and may never take part in its removal. The other
// nodes must therefore also be a majority of the current voters. The existence of a leader does not prove
// that, because a leader without a majority steps down only after a timeout.
func (in *inspector) CanForget(ctx context.Context, gid uint64, node string) error {
	return in.checkMajorityWithout(ctx, gid, node, absenceDown)
}

type absenceReason uint8

const (
	absenceRebuild absenceReason = iota // the node stays a member
	absenceLeave                        // the node runs until it is removed
	absenceDown                         // the node is removed without its help
)

// checkMajorityWithout returns nil if a group has a leader, and a majority of healthy voters without the
// given node's replica. Replicas that are not voters yet do not count, and a leader counts only if it reports
// itself as the leader. The given node is included in the number of voters only if it stays a member.
func (in *inspector) checkMajorityWithout(ctx context.Context, gid uint64, node string, reason absenceReason) error {
	healthy := map[string]bool{}
	var leader string
	var voters []string
	var longestLog raftgroup.Report
	for _, id := range append(in.peers(), in.id) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if id == node && reason != absenceLeave {
			continue
		}
		r, err := in.fetchReport(ctx, id, gid)
		if err != nil || len(r.Voters) == 0 && !r.Healthy {
			continue
		}
		if r.LastIndex() > longestLog.LastIndex() {
			longestLog = r
		}
		healthy[id] = r.Healthy
		if r.Healthy && r.Leads {
			leader, voters = id, r.Voters
		}
	}
	if leader == "" && reason != absenceRebuild && lacksMajority(longestLog.Voters, healthy) {
		return ErrNoMajority
	}
	if leader == "" {
		return errors.New("the group has no leader with an intact replica on another node")
	}
	if running, _ := countRunning(voters, healthy); reason == absenceDown && running <= len(voters)/2 {
		return ErrNoMajority
	}
	if reason != absenceRebuild {
		voters = slices.DeleteFunc(voters, func(v string) bool { return v == node })
	}
	_, intact := countRunning(voters, healthy)
	if need := len(voters)/2 + 1; intact < need {
		return fmt.Errorf("%d other nodes have an intact replica, but a majority of %d is %d", intact, len(voters), need)
	}
	return nil
}

// ErrNoMajority means that too few of a group's replicas are running to elect a leader, so waiting does not
// help.
var ErrNoMajority = errors.New("too few of the group's replicas are running to elect a leader")

// lacksMajority reports whether too few voters have responded, or too few are healthy, to elect a leader. The
// caller passes the voters of the replica with the longest log. `warren recover` uses the same voters, and
// therefore accepts any group for which the result is true. If no replica is healthy, the damaged ones count
// as running, because `warren recover` may see them as intact.
func lacksMajority(voters []string, healthy map[string]bool) bool {
	running, intact := countRunning(voters, healthy)
	return running <= len(voters)/2 || intact > 0 && intact <= len(voters)/2
}

// countRunning counts the voters that have responded, and those of them that are healthy.
func countRunning(voters []string, healthy map[string]bool) (running, intact int) {
	for _, v := range voters {
		if isHealthy, responded := healthy[v]; responded {
			running++
			if isHealthy {
				intact++
			}
		}
	}
	return running, intact
}

// Voters returns a group's present voters, as reported by the node that is believed to lead it.
func (in *inspector) Voters(ctx context.Context, gid uint64, leader string) ([]string, error) {
	r, err := in.fetchReport(ctx, leader, gid)
	if err == nil && !r.Leads {
		err = fmt.Errorf("node %s is not the group's leader", leader)
	}
	return r.Voters, err
}

// IsVoter reports whether any running replica of a group counts a node as a voter. That remains true after
// the metadata has reassigned the node's replica, until the group has applied the change.
func (in *inspector) IsVoter(ctx context.Context, gid uint64, node string) bool {
	return slices.ContainsFunc(append(in.peers(), in.id), func(id string) bool {
		r, err := in.fetchReport(ctx, id, gid)
		return err == nil && slices.Contains(r.Voters, node)
	})
}

// HasConfiguration reports whether a node's replica of a group has a list of voters.
func (in *inspector) HasConfiguration(ctx context.Context, id string, gid uint64) bool {
	r, err := in.fetchReport(ctx, id, gid)
	return err == nil && len(r.Voters) > 0
}

// fetchReport returns the state of a replica on any node, including this one.
func (in *inspector) fetchReport(ctx context.Context, id string, gid uint64) (raftgroup.Report, error) {
	if id != in.id {
		return in.requestReportTimed(ctx, id, gid)
	}
	g := in.groups.get(gid)
	if g == nil {
		return raftgroup.Report{}, raftgroup.ErrNotOpen
	}
	return g.Report()
}

func (in *inspector) requestReportTimed(ctx context.Context, id string, gid uint64) (raftgroup.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, raftgroup.ReportTimeout)
	defer cancel()
	return in.requestReport(ctx, id, gid)
}

// IsHealthy reports whether another node's replica of a group is fit to lead.
func (in *inspector) IsHealthy(ctx context.Context, id string, gid uint64) bool {
	r, err := in.requestReportTimed(ctx, id, gid)
	return err == nil && r.Healthy
}

// newestTerm returns the newest term of a group that any other node knows. Every node that this one
// has ever known must respond, except those that were removed.
func (in *inspector) newestTerm(ctx context.Context, gid uint64) (term uint64, err error) {
	f := in.identity.Get()
	ids := slices.Concat(f.InitialMembers, slices.Collect(maps.Keys(f.Members)), in.peers())
	slices.Sort(ids)
	ids = slices.Compact(ids)
	in.learnForgotten(ctx, ids)
	for _, id := range ids {
		if id == in.id || in.addresses.IsForgotten(id) {
			continue
		}
		r, err := in.requestReportTimed(ctx, id, gid)
		if err != nil {
			return 0, fmt.Errorf("node %s: %w", id, err)
		}
		term = max(term, r.Term)
	}
	return term, nil
}

// learnForgotten forgets each disconnected node that a peer has forgotten. Removed nodes are recorded in the
// metadata, but this node may have lost its metadata.
//
// One peer's response is enough, because a peer forgets a node only when the removal is committed, and no
// removal is undone. This node would do the same if its metadata were intact. newestTerm requests the terms
// afterwards, so they include any term that the others learned from the removed node while it was a member.
func (in *inspector) learnForgotten(ctx context.Context, ids []string) {
	peers := in.peers()
	for _, id := range ids {
		if id == in.id || slices.Contains(peers, id) || in.addresses.IsForgotten(id) {
			continue
		}
		if slices.ContainsFunc(peers, func(peer string) bool { return in.peerHasForgotten(ctx, peer, id) }) {
			in.forget(id)
		}
	}
}

// peerHasForgotten asks a peer whether it has forgotten a node.
func (in *inspector) peerHasForgotten(ctx context.Context, peer, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, raftgroup.ReportTimeout)
	defer cancel()
	hasForgotten, _ := forgottenCall.Send(ctx, rpc.To(in.caller, peer), []byte(id))
	return hasForgotten
}

func (in *inspector) onForgotten(_ context.Context, _ string, id []byte) (bool, error) {
	return in.addresses.IsForgotten(string(id)), nil
}
