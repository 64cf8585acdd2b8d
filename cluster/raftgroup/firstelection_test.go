package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"warren/cluster/clustertest"
	"warren/cluster/transport"
	"warren/internal/fields"
)

// survey is like Cluster.survey.
func (c *memCluster) survey(self string) map[string]Position {
	positions := map[string]Position{}
	for _, n := range c.nodes {
		c.net.mu.Lock()
		g, cut := c.net.openGroups[n.id], c.net.disconnected[n.id] || c.net.disconnected[self]
		c.net.mu.Unlock()
		var p Position
		switch {
		case g != nil && !cut:
			clustertest.Must(c.t, fields.Decode(fields.Encode(nil, new(g.Position()).Layout), p.Layout))
		case n.opening.Load():
			p.Presence = Opening
		case c.awaitNodes == 0:
			p.Presence = Ineligible
		}
		positions[n.id] = p
	}
	return positions
}

// withSurveys completes a node's environment.
func (c *memCluster) withSurveys(env Environment) Environment {
	env.Survey = func(context.Context, uint64) map[string]Position { return c.survey(env.Node) }
	if c.awaitNodes > 0 {
		env.AwaitNodesUntil = time.Now().Add(c.awaitNodes)
	}
	return env
}

// newRestoredCluster returns a stopped group whose disks have the entry "early". Only the disk of the node at
// index at also has "late", which was committed some elections later. That node is passed to beforeStop.
func newRestoredCluster(t *testing.T, at, elections int, beforeStop func(*memNode)) (c *memCluster, latest *memNode) {
	c, leader := startMemCluster(t, 3, 3, false)
	latest = c.nodes[at]
	c.mustPropose(leader, "early")
	c.waitConverged(leader)
	copies := map[*memNode]string{}
	for _, n := range c.others(latest) {
		copies[n] = filepath.Join(t.TempDir(), "copy")
		clustertest.Must(t, os.CopyFS(copies[n], os.DirFS(n.dir)))
	}
	for range elections {
		c.stop()
		c.start()
		leader = c.leader()
	}
	c.mustPropose(leader, "late")
	c.waitConverged(leader)
	beforeStop(latest)
	for _, n := range c.nodes {
		n.group.Abort()
	}
	c.stop()
	for n, dir := range copies {
		n.dir = dir
	}
	c.awaitNodes = 3 * c.heartbeat // longer than Raft's own timers
	return c, latest
}

func (c *memCluster) openAllBut(absent *memNode) {
	for _, n := range c.others(absent) {
		clustertest.Must(c.t, c.open(n))
	}
}

func (c *memCluster) expectEverywhere(want ...string) {
	c.t.Helper()
	leader := c.leader()
	c.waitConverged(leader)
	if got, _ := leader.machine.Read(); !slices.Equal(got, want) {
		c.t.Errorf("the replicas have %q, want %q", got, want)
	}
}

func TestFirstElectionChoosesLongestLog(t *testing.T) {
	t.Parallel()
	for name, q := range map[string]struct {
		delay   time.Duration
		opening bool
	}{
		"together":      {},
		"unreachable":   {delay: 2900 * time.Millisecond},
		"still opening": {delay: 4500 * time.Millisecond, opening: true},
	} {
		for at := range 3 {
			t.Run(fmt.Sprint(name, " ", at), func(t *testing.T) {
				clustertest.RunWithFakeClock(t, func(t *testing.T) {
					c, latest := newRestoredCluster(t, at, at, func(*memNode) {})
					latest.opening.Store(q.opening)
					c.openAllBut(latest)
					clustertest.Pause(q.delay)
					clustertest.Must(t, c.open(latest))
					c.expectEverywhere("early", "late")
				})
			})
		}
	}
}

func TestFirstElectionWaitIsBounded(t *testing.T) {
	t.Parallel()
	for name, q := range map[string]struct {
		hinder func(*memCluster, *memNode)
		want   time.Duration
	}{
		"unreachable": {func(*memCluster, *memNode) {}, 3 * time.Second},
		"never opens": {func(_ *memCluster, n *memNode) { n.opening.Store(true) }, openingHeartbeats * time.Second},
		"cannot win": {func(c *memCluster, n *memNode) {
			for _, other := range c.others(n) {
				c.net.cutLink(n.id, other.id) // it still responds to surveys
			}
			clustertest.Must(c.t, c.open(n))
		}, preferenceHeartbeats * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c, latest := newRestoredCluster(t, 2, 0, func(*memNode) {})
				began := time.Now()
				q.hinder(c, latest)
				c.openAllBut(latest)
				c.leader()
				if took := time.Since(began); took < q.want || took > q.want+time.Second {
					t.Errorf("the election took %v, want about %v", took, q.want)
				}
			})
		})
	}
}

func TestLateReplicaDoesNotOverwriteNewEntries(t *testing.T) {
	t.Parallel()
	for elections := range 3 {
		t.Run(fmt.Sprint(elections, " elections"), func(t *testing.T) {
			clustertest.RunWithFakeClock(t, func(t *testing.T) {
				c, latest := newRestoredCluster(t, 0, elections, func(*memNode) {})
				c.openAllBut(latest)
				c.mustPropose(c.leader(), "new")
				clustertest.Must(t, c.open(latest))
				c.expectEverywhere("early", "new")
				if got := latest.savedEntries(t); !slices.Equal(got, []string{"early", "late"}) {
					t.Errorf("the saved copy has %q", got)
				}
			})
		})
	}
}

func TestLateReplicaThatSawSkippedTermsDoesNotOverwrite(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, latest := newRestoredCluster(t, 0, 2, func(*memNode) {})
		restored := c.nodes[1]
		again := filepath.Join(t.TempDir(), "again")
		clustertest.Must(t, os.CopyFS(again, os.DirFS(restored.dir)))
		c.openAllBut(c.nodes[2])
		c.waitConverged(c.leader())
		c.stop()
		restored.dir = again
		c.openAllBut(latest)
		c.mustPropose(c.leader(), "new")
		clustertest.Must(t, c.open(latest))
		c.expectEverywhere("early", "new")
	})
}

func TestReplicaThatIsAheadIsSavedBeforeRemoval(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, latest := newRestoredCluster(t, 0, 0, func(*memNode) {})
		c.openAllBut(latest)
		c.net.cutLink(c.leader().id, latest.id) // a leader sends nothing to a node that is not its member
		clustertest.Must(t, c.open(latest))
		latest.group.first.over.Store(true) // as after a delayed request, which compares none of the newest entries
		clustertest.Must(t, latest.group.SaveIfAhead())
		if got := latest.savedEntries(t); !slices.Equal(got, []string{"early", "late"}) {
			t.Errorf("the saved copy has %q", got)
		}
	})
}

func TestLateReplicaIsSavedBeforeSnapshotReplacesIt(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, latest := newRestoredCluster(t, 0, 0, func(n *memNode) { clustertest.Must(t, n.group.Snapshot(t.Context())) })
		c.openAllBut(latest)
		leader := c.leader()
		c.mustProposeMany(leader, "new", 10)
		clustertest.Must(t, leader.group.Snapshot(t.Context()))
		clustertest.Must(t, leader.group.stores.log.DeleteRange(1, leader.group.LastIndex()-1))
		clustertest.Must(t, c.open(latest))
		c.eventually("the conflict to be found", func() bool { return errors.Is(latest.group.Damaged(), ErrDiverged) })
		if got := latest.savedEntries(t); !slices.Equal(got, []string{"early", "late"}) {
			t.Errorf("the saved copy has %q", got)
		}
	})
}

func TestFirstElectionSucceedsWithDistantVoter(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c, latest := newRestoredCluster(t, 0, 0, func(*memNode) {})
		near, distant := c.nodes[1], c.nodes[2]
		c.net.distantID.Store(distant.id)
		c.openAllBut(latest)
		near.group.health.Degrade(transport.Rebuilding) // it refuses each vote at once
		clustertest.Must(t, c.open(latest))
		if leader := c.leader(); leader != latest {
			t.Errorf("%s leads, want %s", leader.id, latest.id)
		}
	})
}
