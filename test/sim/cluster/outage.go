package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"warren/management/api"
	"warren/test/harness/fault"
)

const (
	// progressTimeout is how long a running majority may take to make progress, once no other fault interferes.
	progressTimeout = 30 * time.Second
	// statusWaitMax is how long an outage waits for a process to serve its status. A joining process may be
	// unable to serve it while the other nodes are down.
	statusWaitMax = 2 * time.Second
)

// injectOutage injects the faults Outage and OutageInTurn. They are the only faults that detect a cluster which
// needs all of its nodes, rather than a majority, to make progress.
func (c *Cluster) injectOutage(f fault.Fault, m *machine) {
	defer c.endFault(c.beginFault(f))
	down := []*machine{m}
	if all := c.machinesFrom(f.Node); f.All {
		down = all[:max(1, (len(all)-1)/2)]
	}
	if f.Zone {
		down = c.zoneOf(m)
	}
	c.shutDown(f.Orderly, down...)
	if f.Kind == fault.OutageInTurn {
		c.sleep(f.Lasts)
		down = []*machine{c.peerOf(m, f.Peer)}
		c.shutDown(f.Orderly, down...)
		c.release(m)
	}
	c.requireProgress(nil)
	for _, m := range down {
		c.release(m)
	}
}

func (c *Cluster) injectApprovedOutage(f fault.Fault, m *machine) {
	for end := time.Now().Add(f.Lasts); ; {
		requiredProcesses := c.runningProcesses()
		if p := requiredProcesses[m]; p != nil && c.approvesStop(m, p) {
			defer c.endFault(c.beginFault(f))
			c.shutDown(f.Orderly, m)
			delete(requiredProcesses, m)
			c.requireProgress(requiredProcesses)
			c.release(m)
			return
		}
		if time.Now().After(end) || !c.sleep(pollInterval) {
			c.skipFault(f, "the stop is not approved")
			return
		}
	}
}

// approvesStop reports whether a node considers it safe to stop, using the request that
// await_online_quorum_plus_one polls. It ignores the approval of a node that sees no other node.
func (c *Cluster) approvesStop(m *machine, p *process) bool {
	s, err := c.fetchStatus(m, p)
	if err != nil || !slices.ContainsFunc(s.Members, func(other api.Member) bool { return other.Alive && other.ID != s.NodeID }) {
		return false
	}
	ctx, cancel := context.WithTimeout(c.ctx, commandTimeout)
	defer cancel()
	body, err := request(ctx, p.httpClient, m, api.ControlPath, []byte(`{"verb": "check_if_node_is_quorum_critical"}`))
	var reply struct{ Rows []struct{ Groups []uint64 } }
	return err == nil && json.Unmarshal(body, &reply) == nil && len(reply.Rows) == 1 && len(reply.Rows[0].Groups) == 0
}

// runningProcesses returns the processes that are running and not stopping.
func (c *Cluster) runningProcesses() map[*machine]*process {
	c.mu.Lock()
	defer c.mu.Unlock()
	running := map[*machine]*process{}
	for _, m := range c.machines {
		if m.process != nil && !m.process.stopping {
			running[m] = m.process
		}
	}
	return running
}

// hasInterferingFault reports whether an active fault may keep running nodes from cooperating. Such faults
// end on their own, so an outage can wait for them. Other faults may themselves be waiting for the outage to
// end. The caller holds c.mu.
func (c *Cluster) hasInterferingFault() bool {
	harmless := []fault.Kind{
		fault.Outage, fault.OutageInTurn, fault.ApprovedOutage, fault.ClockJump, fault.Kill, fault.Restart,
		fault.Drain, fault.Grow, fault.Shrink, fault.Forget, fault.LoseVolume, fault.Recover, fault.Rebalance, fault.SetReplicas,
	}
	return slices.ContainsFunc(c.disturbances, func(d *disturbance) bool {
		return d.endedAt.IsZero() && !slices.Contains(harmless, d.Fault.Kind)
	})
}

// requireProgress waits until each group with a running majority makes progress. If a stop was approved, all
// groups must have a majority as long as requiredProcesses keep running.
func (c *Cluster) requireProgress(requiredProcesses map[*machine]*process) {
	running, since, committed := c.runningProcesses(), time.Now(), map[uint64]uint64{}
	for c.sleep(min(max(pollInterval, time.Since(since)/10), pollIntervalMax)) {
		current := c.runningProcesses()
		c.mu.Lock()
		interfering := c.hasInterferingFault()
		c.mu.Unlock()
		if interfering || !maps.Equal(current, running) {
			running, since = current, time.Now()
		}
		approved := requiredProcesses != nil
		for m, p := range requiredProcesses {
			approved = approved && running[m] == p
		}
		statuses := c.fetchStatuses(running)
		c.mu.Lock()
		err := checkProgress(statuses, c.proposedVoters, committed, approved)
		c.mu.Unlock()
		switch waited := time.Since(since); {
		case err == nil && (len(statuses) == len(running) || waited > statusWaitMax):
			return
		case err != nil && waited > progressTimeout && approved:
			c.report("await_online_quorum_plus_one approved a stop, and %v later %v", progressTimeout, err)
			return
		case err != nil && waited > progressTimeout:
			c.report("a majority has run for %v, and %v", progressTimeout, err)
			return
		}
	}
}

// fetchStatuses returns the statuses of the processes that respond, by node id.
func (c *Cluster) fetchStatuses(running map[*machine]*process) map[string]api.Status {
	statuses := map[string]api.Status{}
	for _, m := range slices.SortedFunc(maps.Keys(running), func(a, b *machine) int { return a.number - b.number }) {
		if s, err := c.fetchStatus(m, running[m]); err == nil {
			statuses[s.NodeID] = s
		}
	}
	return statuses
}

// checkProgress returns an error for the first group that should make progress and does not. No group is
// required to make progress if the metadata group lacks a majority. committed holds the commit indexes seen
// by the previous call.
func checkProgress(statuses map[string]api.Status, proposed map[string]voterProposals, committed map[uint64]uint64, approved bool) (err error) {
	groups := map[uint64]replicaStatuses{}
	for node, s := range statuses {
		for _, g := range s.Groups {
			if groups[g.ID] == nil {
				groups[g.ID] = replicaStatuses{}
			}
			groups[g.ID][node] = g
		}
	}
	for _, id := range slices.Sorted(maps.Keys(groups)) {
		r := groups[id]
		newest, hasMajority := r.newestWithMajority(proposed[fmt.Sprint(id)])
		switch {
		case !hasMajority && approved:
			return fmt.Errorf("group %d has no running majority of its voters: %v", id, r)
		case !hasMajority && id == 0:
			return nil
		case hasMajority && err == nil && !r.makesProgress(newest, committed[id]):
			err = fmt.Errorf("group %d elects no leader or commits nothing: %v", id, r)
		}
		committed[id] = newest.CommitIndex
	}
	return err
}

// replicaStatuses is one group as the running nodes see it, by node id.
type replicaStatuses map[string]api.Group

// newestWithMajority returns a replica with the highest commit index. It also reports whether a majority of voters is
// running, both in the configuration of every replica with that index and in the proposed configurations p.
// Replicas with a lower index are ignored, because they may have missed a membership change.
func (r replicaStatuses) newestWithMajority(p voterProposals) (newest api.Group, hasMajority bool) {
	for _, g := range r {
		if g.Voters != nil && g.CommitIndex >= newest.CommitIndex {
			newest, hasMajority = g, true
		}
	}
	voterSets := [][]string{p.last}
	if newest.CommitIndex == 0 { // all replicas have restarted, and report the voters stored in their snapshots
		voterSets = append(voterSets, p.previous)
	}
	for _, g := range r {
		if g.CommitIndex == newest.CommitIndex {
			voterSets = append(voterSets, g.Voters)
		}
	}
	return newest, hasMajority && !slices.ContainsFunc(voterSets, func(voters []string) bool {
		return voters != nil && !r.majoritySatisfies(voters, func(api.Group) bool { return true })
	})
}

// makesProgress reports whether a majority follows a running leader and has reached the commit index
// committed.
func (r replicaStatuses) makesProgress(newest api.Group, committed uint64) bool {
	leader := newest.Leader
	return committed > 0 && r[leader].Leader == leader && leader != "" &&
		r.majoritySatisfies(newest.Voters, func(g api.Group) bool { return g.Leader == leader && g.CommitIndex >= committed })
}

// majoritySatisfies reports whether a majority of voters is running and satisfies condition.
func (r replicaStatuses) majoritySatisfies(voters []string, condition func(api.Group) bool) bool {
	count := 0
	for _, id := range voters {
		if g, isRunning := r[id]; isRunning && condition(g) {
			count++
		}
	}
	return count > len(voters)/2
}

func (r replicaStatuses) String() (s string) {
	for _, id := range slices.Sorted(maps.Keys(r)) {
		if g := r[id]; g.Voters != nil {
			s += fmt.Sprintf("[%s: leader %q, committed %d, voters %v]", id, g.Leader, g.CommitIndex, g.Voters)
		}
	}
	return s
}
