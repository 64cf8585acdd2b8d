package upgrade

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/cluster/identity"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/test/harness"
)

const (
	clusterNodes = 3
	// groupsSetting is the default of a single node. With more groups, some would have too little for a snapshot.
	groupsSetting = "WARREN_GROUPS=2"
)

var (
	allNodes            = []int{1, 2, 3}
	clusterFixtureKinds = []string{stoppedClusterFixture, killedClusterFixture, heldClusterFixture}
)

func TestOpenReleasedClusters(t *testing.T) {
	forEachCluster(t, clusterFixtureKinds, func(t *testing.T, archive string) {
		f := unpackCluster(t, archive)
		f.start(allNodes...)
		f.check(t, cmp.Or(f.expected.Behind, 1))
	})
}

// The member that is gone has the longest log, so the others depend on the one that is behind.
func TestOpenReleasedClustersWithoutAMember(t *testing.T) {
	forEachCluster(t, []string{killedClusterFixture, heldClusterFixture}, func(t *testing.T, archive string) {
		f := unpackCluster(t, archive)
		f.checkWithout(t, f.expected.Ahead)
	})
}

func TestLongOpenReleasedClustersWithoutEachMember(t *testing.T) {
	forEachCluster(t, clusterFixtureKinds, func(t *testing.T, archive string) {
		for _, gone := range allNodes {
			t.Run(fmt.Sprint("node", gone), func(t *testing.T) { unpackCluster(t, archive).checkWithout(t, gone) })
		}
	})
}

// The contents are checked only once each commit needs the member that has missed the migration.
func TestLongMemberReturnsAfterTheMigration(t *testing.T) {
	forEachCluster(t, clusterFixtureKinds, func(t *testing.T, archive string) {
		f := unpackCluster(t, archive)
		late := cmp.Or(f.expected.Behind, 1)
		f.start(otherNodes(late)...)
		f.awaitLevelWithoutAMember(t)

		f.rejoin(t, late)
		f.check(t, late)
	})
}

// forEachCluster runs a parallel subtest for each archive of some kinds.
func forEachCluster(t *testing.T, kinds []string, test func(t *testing.T, archive string)) {
	harness.Binary(t) // skips unless long tests are enabled
	for _, kind := range kinds {
		for _, rev := range fixtureRevisions(t, kind) {
			t.Run(rev+"."+kind, func(t *testing.T) {
				t.Parallel()
				test(t, fixturePath(rev, kind))
			})
		}
	}
}

// unpackCluster prepares three nodes, and does not start them. It replaces the addresses that they have stored of
// each other, because those ports may now belong to other programs.
func unpackCluster(t *testing.T, archive string) openedFixture {
	f := unpackFixture(t, archive, clusterNodes)
	f.level = storedLevel(t, f.Node(1))

	var identities []*identity.Identity
	addresses := map[string]string{}
	for _, i := range allNodes {
		f.Node(i).Env(groupsSetting)
		id, err := identity.Open(f.Node(i).Dir())
		if err != nil {
			t.Fatal(err)
		}
		defer id.Close()
		identities = append(identities, id)
		addresses[id.Get().ID] = f.Node(i).Cluster()
	}

	for _, id := range identities {
		err := id.Update(func(file *identity.File) bool {
			for member := range file.Members {
				file.Members[member] = addresses[member]
			}
			return true
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return f
}

// storedLevel returns the feature level in a data directory, or 0 if its release recorded none.
func storedLevel(t *testing.T, n *harness.Node) (level int) {
	text, err := os.ReadFile(filepath.Join(n.Dir(), "feature_level"))
	if errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	if err == nil {
		_, err = fmt.Sscan(string(text), &level)
	}
	if err != nil {
		t.Fatal(err)
	}
	return level
}

func (f openedFixture) start(nodes ...int) {
	for _, i := range nodes {
		f.Node(i).Start()
	}
}

func otherNodes(node int) []int {
	return slices.DeleteFunc(slices.Clone(allNodes), func(i int) bool { return i == node })
}

// checkWithout opens the fixture without one member, which returns after the others have changed every queue.
func (f openedFixture) checkWithout(t *testing.T, gone int) {
	others := otherNodes(gone)
	f.start(others...)
	f.awaitLevelWithoutAMember(t)
	f.checkAt(t, others[0])

	f.rejoin(t, gone)
	n := f.Node(gone)
	for queue := range f.expected.Queues {
		awaitMessageCount(t, connect(t, n.URL()), queue, 0)
	}
	if gone == f.expected.Ahead {
		checkTailIsDropped(t, n)
	}
}

// awaitLevelWithoutAMember waits until a majority serves. It migrates older data. The level of the last release
// stays, as in a rolling upgrade, because the absent member may still run that release.
func (f openedFixture) awaitLevelWithoutAMember(t *testing.T) {
	f.WaitReady()
	if f.level < meta.LevelOldest {
		awaitLevel(t, f.Cluster, workingTreeLevel(t))
		return
	}
	awaitLevel(t, f.Cluster, f.level)
}

// rejoin starts a member that has missed the migration, and waits until it has caught up. It then kills another
// one, so that each further commit needs the first.
func (f openedFixture) rejoin(t *testing.T, node int) {
	other := otherNodes(node)[0]
	f.start(node)
	f.WaitReady()
	awaitLevel(t, f.Cluster, workingTreeLevel(t))
	awaitCaughtUp(t, f.Cluster, node, other)

	ctl(t, f.Node(other), "await_online_quorum_plus_one")
	f.Node(other).Kill()
	awaitRunningLeaders(t, f.Cluster, node, f.Node(other))
}

// awaitRunningLeaders waits until a node knows a leader of each group that is not the killed node.
func awaitRunningLeaders(t *testing.T, c *harness.Cluster, node int, killed *harness.Node) {
	harness.Await(t, "each group has a running leader", func() bool {
		st, err := c.Status(node)
		at := slices.IndexFunc(st.Members, func(m api.Member) bool { return m.Name == killed.Name() })
		if err != nil || at < 0 {
			return false
		}
		return !slices.ContainsFunc(st.Groups, func(g api.Group) bool { return g.Leader == "" || g.Leader == st.Members[at].ID })
	}, nil)
}

// checkTailIsDropped checks that an entry that the majority has overwritten does not return with its node.
func checkTailIsDropped(t *testing.T, n *harness.Node) {
	ch := connect(t, n.URL())
	if err := publishConfirmed(ch, "", tailQueue, amqp091.Publishing{MessageId: "new"}); err != nil {
		t.Fatal(err)
	}
	if d := receive(t, consume(t, ch, tailQueue, false, nil)); d.MessageId != "new" {
		t.Errorf("%s begins with %q, want the new message", tailQueue, d.Body)
	}
}

// awaitCaughtUp waits until a node has applied all that another one has now.
func awaitCaughtUp(t testing.TB, c *harness.Cluster, node, other int) {
	t.Helper()
	want, err := c.Status(other)
	if err != nil {
		t.Fatal(err)
	}

	var got api.Status
	isBehind := func(goal api.Group) bool {
		return !slices.ContainsFunc(got.Groups, func(g api.Group) bool { return g.ID == goal.ID && g.AppliedIndex >= goal.AppliedIndex })
	}
	harness.Await(t, fmt.Sprintf("node %d has caught up", node), func() bool {
		got, err = c.Status(node)
		return err == nil && !slices.ContainsFunc(want.Groups, isBehind)
	}, func() string { return fmt.Sprintf("%+v, %v; want %+v", got.Groups, err, want.Groups) })
}
