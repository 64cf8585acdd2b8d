package raftgroup

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/internal/budget"
)

const (
	replayEntries    = 400
	replayEntryBytes = 1000
	replayBytesMax   = 20 * replayEntryBytes
)

// newReplayingCluster restarts a cluster of three with a log to replay. Its machines block until c.applyGate
// is closed.
func newReplayingCluster(t *testing.T) (c *memCluster, want []string) {
	c = newMemCluster(t, 3, 3, false)
	c.start()
	l := c.leader()
	for i := range replayEntries {
		c.mustPropose(l, strconv.Itoa(i)+strings.Repeat(".", replayEntryBytes))
	}
	c.waitConverged(l)
	want, _ = l.machine.Read()
	c.stop()
	c.aheadLimit, c.applyGate = replayBytesMax, make(chan struct{})
	c.start()
	return c, want
}

// waitRaftLeader waits for a Raft leader, whose Machine may not lead yet.
func (c *memCluster) waitRaftLeader() (l *memNode) {
	c.t.Helper()
	c.eventually("a Raft leader", func() bool {
		i := slices.IndexFunc(c.nodes, func(n *memNode) bool {
			return n.group.Stats().State == raft.Leader.String() && n.group.CommitIndex() > replayEntries
		})
		if i >= 0 {
			l = c.nodes[i]
		}
		return i >= 0
	})
	return l
}

// A replay must be throttled, because the entries that Raft queues for the Machine are in memory, and could
// otherwise be the whole log.
func TestReplayIsThrottled(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, want := newReplayingCluster(t)
		defer c.stop()
		l := c.waitRaftLeader()
		clustertest.Pause(backpressureTimeout / 2)
		// The limit is two batches, of which the Machine holds one.
		pending, err := strconv.Atoi(l.group.raft.Load().Stats()["fsm_pending"])
		if limit := replayBytesMax/replayEntryBytes/batchEntries + 1; err != nil || pending > limit {
			t.Errorf("%d batches wait at the leader, want %d at most; %v", pending, limit, err)
		}
		clustertest.Pause(5 * c.heartbeat) // nothing is applied, but heartbeats still succeed
		for _, n := range c.others(l) {
			if leader, _, _ := n.group.Leader(); leader != l.id {
				t.Errorf("%s follows %q", n.id, leader)
			}
			if commit := n.group.raft.Load().CommitIndex(); commit == 0 || commit > 2*replayBytesMax/replayEntryBytes {
				t.Errorf("%s: Raft's commit index = %d", n.id, commit)
			}
			if commitIndex := n.group.CommitIndex(); commitIndex <= replayEntries { // with a lower CommitIndex, the follower would appear to have caught up
				t.Errorf("%s: CommitIndex = %d, want the whole log", n.id, commitIndex)
			}
		}
		close(c.applyGate)
		c.leader()
		for _, n := range c.nodes {
			c.eventually("all entries are applied", func() bool { got, _ := n.machine.Read(); return slices.Equal(got, want) })
		}
	})
}

// The three replicas share an account here, as the groups of one node do.
func TestReplayingGroupsShareMemoryBudget(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		const entries, entryBytes, limit = 200, 20_000, 1 << 20
		c := newMemCluster(t, 3, 3, false)
		c.start()
		defer c.stop()
		l := c.leader()
		c.mustProposeMany(l, strings.Repeat(".", entryBytes), entries)
		c.waitConverged(l)
		c.stop()
		c.memory, c.applyGate = budget.NewAccount(limit), make(chan struct{})
		c.start()
		c.eventually("unapplied entries to exceed the memory limit", func() bool { return c.memory.Used() > limit })
		clustertest.Pause(backpressureTimeout / 2)
		if used := c.memory.Used(); used > 3*(aheadBytesMin+2*entryBytes) {
			t.Errorf("%d bytes wait to be applied", used)
		}
		close(c.applyGate)
		c.waitConverged(c.leader())
		c.eventually("the memory to be released", func() bool { return c.memory.Used() == 0 })
	})
}

// To send the commit index, a leader reads the previous entry, which may be far ahead of its own Machine.
func TestFollowersLearnCommitWhileLeaderReplays(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, _ := newReplayingCluster(t)
		defer c.stop()
		defer close(c.applyGate)
		l := c.waitRaftLeader()
		for range 3 * 8 { // each machine advances before backpressureTimeout expires
			select {
			case c.applyGate <- struct{}{}:
			case <-time.After(time.Second):
				t.Fatal("no machine has anything to apply")
			}
			clustertest.Pause(backpressureTimeout / 8)
		}
		if _, leads := l.group.LeadingTerm(); leads {
			t.Fatal("the leader's machine has already applied all entries")
		}
		for _, n := range c.others(l) {
			if commitIndex := n.group.CommitIndex(); commitIndex <= replayEntries {
				t.Errorf("%s: CommitIndex = %d, want the whole log", n.id, commitIndex)
			}
		}
	})
}

func TestLeaderReadsAfterBackpressureTimeout(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, _ := newReplayingCluster(t)
		defer c.stop()
		defer close(c.applyGate)
		l := c.waitRaftLeader()
		pendingBatches := func() int {
			n, _ := strconv.Atoi(l.group.raft.Load().Stats()["fsm_pending"])
			return n
		}
		clustertest.Pause(backpressureTimeout / 2)
		before := pendingBatches()
		clustertest.Pause(2 * batchEntries * backpressureTimeout)
		if after := pendingBatches(); after <= before {
			t.Errorf("pending batches went from %d to %d, want an increase", before, after)
		}
	})
}

// The next entry is always within the limit, regardless of its size.
func TestEntryLargerThanLimitIsApplied(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c := newMemCluster(t, 3, 3, false)
		c.aheadLimit = 1
		c.start()
		defer c.stop()
		l := c.leader()
		c.mustProposeMany(l, strings.Repeat("long", 1000), 3*batchEntries)
		c.waitConverged(l)
		c.stop()
		c.start()
		begin := time.Now()
		l = c.leader()
		c.waitConverged(l)
		if took := time.Since(begin); took > time.Minute {
			t.Errorf("the replay took %s", took)
		}
	})
}
