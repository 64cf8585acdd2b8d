package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"warren/management/api"
)

const (
	healMax       = time.Minute
	pollEvery     = 100 * time.Millisecond
	pollMax       = time.Second // the interval grows to this while the cluster stays unhealthy
	statusTimeout = 2 * time.Second
	// replication is the minimum number of voters of a group, if the cluster has that many nodes.
	replication = 3
)

// Heal waits until all members are up and have caught up, and every group has a leader.
// It is called after all calls of Inject have returned.
func (c *Cluster) Heal() error {
	c.finishTriggered()
	return c.awaitHealth(healMax)
}

// awaitHealth polls until the cluster is healthy.
func (c *Cluster) awaitHealth(limit time.Duration) error {
	var committed map[uint64]uint64
	for began := time.Now(); ; {
		err := c.checkHealth(&committed)
		if err == nil {
			return nil
		}
		waited := time.Since(began)
		if waited > limit {
			return fmt.Errorf("not healthy after %v: %w", limit, err)
		}
		if !c.sleep(min(max(pollEvery, waited/20), pollMax)) {
			return errStopped
		}
	}
}

// watchRecovery polls the cluster's health until every fault that has ended has its recovery time
// (Disturbance.To) set.
func (c *Cluster) watchRecovery() {
	for {
		_ = c.awaitHealth(healMax) // Heal reports the error
		c.mu.Lock()
		open := slices.ContainsFunc(c.disturbances, func(d *disturbance) bool { return !d.ended.IsZero() && d.To.IsZero() })
		c.watching = open && c.ctx.Err() == nil
		again := c.watching
		c.mu.Unlock()
		if !again {
			return
		}
	}
}

// checkHealth requests each member's status once. If the cluster is healthy, it closes the disturbances that
// ended before the check. Under load a follower is always slightly behind, so replicas only have to reach the
// commit indexes seen by the previous call. The map committed carries those indexes between calls.
func (c *Cluster) checkHealth(committed *map[uint64]uint64) error {
	began := time.Now()
	all, err := c.statuses()
	if err != nil {
		*committed = nil
		return err
	}
	previous, current := *committed, map[uint64]uint64{}
	for _, s := range all {
		for _, g := range s.Groups {
			current[g.ID] = max(current[g.ID], g.CommitIndex)
		}
	}
	*committed = current
	if previous == nil {
		previous = current
	}
	for _, s := range all {
		for _, g := range s.Groups {
			if slices.Contains(g.Replicas, s.NodeID) && g.AppliedIndex < previous[g.ID] {
				return fmt.Errorf("%s has applied %d of %d entries of group %d", s.Node, g.AppliedIndex, previous[g.ID], g.ID)
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.groups = nil
	for _, g := range all[0].Groups[1:] {
		c.groups = append(c.groups, uint32(g.ID))
	}
	for _, d := range c.disturbances {
		if d.To.IsZero() && !d.ended.IsZero() && !d.ended.After(began) {
			d.To = time.Now()
			c.journal.note("healthy after %v", d.Fault)
		}
	}
	return nil
}

// statuses returns the status of each member, or an error for the first sign that the cluster is not healthy.
func (c *Cluster) statuses() (all []api.Status, err error) {
	members := c.currentMembers()
	processes, err := c.servingProcesses(members)
	if err != nil {
		return nil, err
	}
	for i, m := range members {
		s, err := c.status(m, processes[i])
		if err == nil {
			all = append(all, s)
			c.reviveIfStillDrained(m, &s)
			err = checkStatus(&s, &all[0], members)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.name, err)
		}
	}
	if now, err := c.servingProcesses(members); err != nil || !slices.Equal(now, processes) {
		return nil, errors.New("a node has ended during the check")
	}
	return all, nil
}

// servingProcesses returns the processes of machines, if all of them accept clients.
func (c *Cluster) servingProcesses(machines []*machine) (all []*process, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range machines {
		if p := m.process; p == nil || p.stopping || !isClosed(p.served) {
			return nil, fmt.Errorf("%s does not serve clients", m.name)
		}
		all = append(all, m.process)
	}
	return all, nil
}

func (c *Cluster) status(m *machine, p *process) (s api.Status, err error) {
	ctx, cancel := context.WithTimeout(c.ctx, statusTimeout)
	defer cancel()
	body, err := request(ctx, p.web, m, "/api/warren/status?queues=0", nil)
	if err == nil {
		err = json.Unmarshal(body, &s)
	}
	if err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		m.id = s.NodeID
	}
	return s, err
}

// checkStatus compares the status of a node with the expected members and with the first member's status.
func checkStatus(s, first *api.Status, members []*machine) error {
	if s.NotReady != "" {
		return errors.New(s.NotReady)
	}
	if len(s.Members) != len(members) || len(s.Groups) != len(first.Groups) {
		return fmt.Errorf("it knows %d members and %d groups, not %d and %d", len(s.Members), len(s.Groups), len(members), len(first.Groups))
	}
	for _, m := range s.Members {
		if !m.Alive || m.Resting || m.Via != "" {
			return fmt.Errorf("it sees the member %+v", m)
		}
	}
	for i, g := range s.Groups {
		if other := first.Groups[i]; g.Leader == "" || g.Leader != other.Leader {
			return fmt.Errorf("group %d has the leader %q here, and %q on %s", g.ID, g.Leader, other.Leader, first.Node)
		}
		want := min(replication, len(members))
		if len(g.Replicas) < want || slices.Contains(g.Replicas, s.NodeID) && len(g.Voters) < want {
			return fmt.Errorf("group %d has the replicas %v and the voters %v", g.ID, g.Replicas, g.Voters)
		}
		for _, id := range slices.Concat(g.Replicas, g.Voters) {
			if !slices.ContainsFunc(s.Members, func(m api.Member) bool { return m.ID == id }) {
				return fmt.Errorf("group %d still has a replica on %s, which is no member", g.ID, id)
			}
		}
	}
	return nil
}
