package node

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"warren/node/groups"
	"warren/storage/vfs"
)

// failingLogFS is a file system on which writes to the shared log can be made to fail.
type failingLogFS struct {
	vfs.OS
	failing atomic.Bool
}

type failingLogFile struct {
	vfs.File
	failing *atomic.Bool
}

func (d *failingLogFS) Create(name string) (vfs.File, error) {
	f, err := d.OS.Create(name)
	if err != nil || !strings.Contains(name, "wal") {
		return f, err
	}
	return failingLogFile{f, &d.failing}, nil
}

func (f failingLogFile) WriteAt(b []byte, off int64) (int, error) {
	if f.failing.Load() {
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(b, off)
}

// startThreeWithFailingLogFS starts three nodes that all vote in the metadata group and in the one queue
// group.
func startThreeWithFailingLogFS(t *testing.T) []*testNode {
	configure := func(c Config) Config { c.Groups, c.Files = 1, new(failingLogFS); return c }
	one := start(t, configure(singleNodeConfig(t, "one"))).awaitReady()
	nodes := []*testNode{one, start(t, configure(joinConfig(t, "two", one))).awaitReady(), start(t, configure(joinConfig(t, "three", one))).awaitReady()}
	await(t, "three voters", func() bool { return len(voters(t, nodes, 1)) == 3 && len(voters(t, nodes, groups.Metadata)) == 3 })
	return nodes
}

// criticalGroups returns the groups that would lose their majority if this node stopped.
func (r *testNode) criticalGroups() []uint64 {
	r.t.Helper()
	ids, err := r.reporter.Critical(r.t.Context())
	if err != nil {
		r.t.Fatal(err)
	}
	return ids
}

// A follower that cannot append to its log still responds to heartbeats and lags by only one entry. It must
// not count toward the majority.
func TestCriticalWhileOtherVoterCannotAppend(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		nodes := startThreeWithFailingLogFS(t)
		ch := nodes[0].channel()
		declare(t, ch, "q")
		await(t, "every node to be non-critical", func() bool {
			return !slices.ContainsFunc(nodes, func(n *testNode) bool { return len(n.criticalGroups()) > 0 })
		})
		stuckFollower := nodes[slices.IndexFunc(nodes, func(n *testNode) bool { _, leads := n.groups.Get(1).LeadingTerm(); return !leads })]
		stuckFollower.cfg.Files.(*failingLogFS).failing.Store(true)
		publish(t, ch, "q", "on two of three")
		for _, n := range nodes {
			if got := n.criticalGroups(); slices.Contains(got, 1) != (n != stuckFollower) {
				t.Errorf("while %s cannot append, %s reports the wrong critical groups: %v", stuckFollower.cfg.Name, n.cfg.Name, got)
			}
		}
		stuckFollower.cfg.Files.(*failingLogFS).failing.Store(false)
		await(t, "the follower to replicate again", func() bool {
			return !slices.ContainsFunc(nodes, func(n *testNode) bool { return len(n.criticalGroups()) > 0 })
		})
	})
}

func TestFirstNodeCriticalOnceSecondJoins(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		configure := func(c Config) Config { c.Groups = 1; return c }
		one := start(t, configure(singleNodeConfig(t, "one"))).awaitReady()
		if got := one.criticalGroups(); len(got) > 0 {
			t.Errorf("a single node is critical for the groups %v", got)
		}
		start(t, configure(joinConfig(t, "two", one)))
		await(t, "the second node to be a member", func() bool { return len(one.broker.View().Nodes()) == 2 })
		if got := one.criticalGroups(); !slices.Equal(got, []uint64{0, 1}) {
			t.Errorf("critical for the groups %v, want both", got)
		}
	})
}

// While every group has a majority, warren recover refuses to run and suggests forget_cluster_node.
func TestForgetNodeSuggestsRecoveryOnlyWithoutMajority(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		nodes := startThreeWithFailingLogFS(t)
		one, two := nodes[0], nodes[1]
		await(t, "the other two nodes to catch up", func() bool { return len(nodes[2].criticalGroups()) == 0 })
		nodes[2].stop()
		await(t, "one of the two remaining nodes to become leader", func() bool { return len(one.cluster.Peers()) == 1 && len(voters(t, nodes[:2], 1)) == 3 })
		follower := one
		if _, leads := one.groups.Get(1).LeadingTerm(); leads {
			follower = two
		}
		follower.groups.Get(1).MarkDamaged(errors.New("for the test"))
		if err := one.members.ForgetNode(t.Context(), "three"); err == nil || strings.Contains(err.Error(), "warren recover") {
			t.Errorf("ForgetNode() = %v, want an error that does not suggest warren recover while a majority is running", err)
		}
		two.stop()
		await(t, "ForgetNode to suggest warren recover", func() bool {
			err := one.members.ForgetNode(t.Context(), "three")
			return err != nil && strings.Contains(err.Error(), "warren recover")
		})
	})
}
