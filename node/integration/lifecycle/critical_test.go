package lifecycle

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"warren/node/groups"
	"warren/node/nodetest"
	"warren/node/settings"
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
func startThreeWithFailingLogFS(t *testing.T) []*nodetest.Node {
	configure := func(c settings.Config) settings.Config { c.Groups, c.Files = 1, new(failingLogFS); return c }
	one := nodetest.Start(t, configure(nodetest.SingleNodeConfig(t, "one"))).AwaitReady()
	nodes := []*nodetest.Node{one, nodetest.Start(t, configure(nodetest.JoinConfig(t, "two", one))).AwaitReady(), nodetest.Start(t, configure(nodetest.JoinConfig(t, "three", one))).AwaitReady()}
	nodetest.Await(t, "three voters", func() bool {
		return len(nodetest.Voters(t, nodes, 1)) == 3 && len(nodetest.Voters(t, nodes, groups.Metadata)) == 3
	})
	return nodes
}

// criticalGroups returns the groups that would lose their majority if this node stopped.
func criticalGroups(r *nodetest.Node) []uint64 {
	r.T.Helper()
	ids, err := r.Reporter.Critical(r.T.Context())
	if err != nil {
		r.T.Fatal(err)
	}
	return ids
}

// A follower that cannot append to its log still responds to heartbeats and lags by only one entry. It must
// not count toward the majority.
func TestCriticalWhileOtherVoterCannotAppend(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes := startThreeWithFailingLogFS(t)
		ch := nodes[0].Channel()
		nodetest.Declare(t, ch, "q")
		nodetest.Await(t, "every node to be non-critical", func() bool {
			return !slices.ContainsFunc(nodes, func(n *nodetest.Node) bool { return len(criticalGroups(n)) > 0 })
		})
		stuckFollower := nodes[slices.IndexFunc(nodes, func(n *nodetest.Node) bool { _, leads := n.Groups.Get(1).LeadingTerm(); return !leads })]
		stuckFollower.Config.Files.(*failingLogFS).failing.Store(true)
		nodetest.Publish(t, ch, "q", "on two of three")
		for _, n := range nodes {
			if got := criticalGroups(n); slices.Contains(got, 1) != (n != stuckFollower) {
				t.Errorf("while %s cannot append, %s reports the wrong critical groups: %v", stuckFollower.Config.Name, n.Config.Name, got)
			}
		}
		stuckFollower.Config.Files.(*failingLogFS).failing.Store(false)
		nodetest.Await(t, "the follower to replicate again", func() bool {
			return !slices.ContainsFunc(nodes, func(n *nodetest.Node) bool { return len(criticalGroups(n)) > 0 })
		})
	})
}

func TestFirstNodeCriticalOnceSecondJoins(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configure := func(c settings.Config) settings.Config { c.Groups = 1; return c }
		one := nodetest.Start(t, configure(nodetest.SingleNodeConfig(t, "one"))).AwaitReady()
		if got := criticalGroups(one); len(got) > 0 {
			t.Errorf("a single node is critical for the groups %v", got)
		}
		nodetest.Start(t, configure(nodetest.JoinConfig(t, "two", one)))
		nodetest.Await(t, "the second node to be a member", func() bool { return len(one.Broker.View().Nodes()) == 2 })
		if got := criticalGroups(one); !slices.Equal(got, []uint64{0, 1}) {
			t.Errorf("critical for the groups %v, want both", got)
		}
	})
}

// While every group has a majority, warren recover refuses to run and suggests forget_cluster_node.
func TestForgetNodeSuggestsRecoveryOnlyWithoutMajority(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes := startThreeWithFailingLogFS(t)
		one, two := nodes[0], nodes[1]
		nodetest.Await(t, "the other two nodes to catch up", func() bool { return len(criticalGroups(nodes[2])) == 0 })
		nodes[2].Stop()
		nodetest.Await(t, "one of the two remaining nodes to become leader", func() bool { return len(one.Cluster.Peers()) == 1 && len(nodetest.Voters(t, nodes[:2], 1)) == 3 })
		follower := one
		if _, leads := one.Groups.Get(1).LeadingTerm(); leads {
			follower = two
		}
		follower.Groups.Get(1).MarkDamaged(errors.New("for the test"))
		if err := one.Members.ForgetNode(t.Context(), "three"); err == nil || strings.Contains(err.Error(), "warren recover") {
			t.Errorf("ForgetNode() = %v, want an error that does not suggest warren recover while a majority is running", err)
		}
		two.Stop()
		nodetest.Await(t, "ForgetNode to suggest warren recover", func() bool {
			err := one.Members.ForgetNode(t.Context(), "three")
			return err != nil && strings.Contains(err.Error(), "warren recover")
		})
	})
}
