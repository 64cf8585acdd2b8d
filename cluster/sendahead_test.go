package cluster

import (
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/raftgroup"
	"warren/storage/vfs"
)

// gatedDisk is the real file system, with syncs that can be blocked and writes that can be made to fail.
type gatedDisk struct {
	vfs.OS
	syncGate atomic.Pointer[chan struct{}] // if set, syncs block until it is closed
	full     atomic.Bool
}

type gatedFile struct {
	vfs.File
	disk *gatedDisk
}

func (d *gatedDisk) Create(name string) (vfs.File, error) {
	f, err := d.OS.Create(name)
	return gatedFile{f, d}, err
}

func (f gatedFile) WriteAt(b []byte, off int64) (int, error) {
	if f.disk.full.Load() {
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(b, off)
}

func (f gatedFile) SyncData() error {
	if gate := f.disk.syncGate.Load(); gate != nil {
		<-*gate
	}
	return f.File.SyncData()
}

func (d *gatedDisk) blockSyncs() (release func()) {
	gate := make(chan struct{})
	d.syncGate.Store(&gate)
	return func() {
		d.syncGate.Store(nil)
		close(gate)
	}
}

// startGatedGroup starts a group of three nodes that use gatedDisks.
func startGatedGroup(t testing.TB) (leader *node, nodes []*node, groups map[*node]*raftgroup.Group, journals map[*node]*journal) {
	t.Helper()
	nodes = startThreeNodes(t, func(c *Config) { c.Files = new(gatedDisk) })
	waitConnected(t, nodes)
	groupLists, machines := openGroups(t, nodes, 1)
	groups, journals = map[*node]*raftgroup.Group{}, map[*node]*journal{}
	for _, n := range nodes {
		groups[n], journals[n] = groupLists[n][0], machines[n][0]
	}
	leader = waitForLeader(t, nodes, groupLists, 0)
	commitEntries(t, groups[leader], 3)
	clustertest.Eventually(t, "the followers have all of the leader's entries", func() bool {
		return !slices.ContainsFunc(nodes, func(n *node) bool { return groups[n].LastIndex() < groups[leader].LastIndex() })
	})
	return leader, nodes, groups, journals
}

func (n *node) disk() *gatedDisk { return n.cfg.Files.(*gatedDisk) }

func TestFollowerWritesDuringLeaderSync(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		leader, nodes, groups, _ := startGatedGroup(t)
		g := groups[leader]
		release := sync.OnceFunc(leader.disk().blockSyncs())
		defer release() // otherwise a failure would block the shutdown
		next := g.LastIndex() + 1
		result := make(chan error, 1)
		g.Propose([]byte("x"), func(_ any, err error) { result <- err })
		clustertest.Eventually(t, "the follower that is not spare has the entry", func() bool {
			return slices.ContainsFunc(nodes, func(n *node) bool { return n != leader && groups[n].LastIndex() == next })
		})
		if got := g.CommitIndex(); got >= next || len(result) > 0 {
			t.Errorf("commit index = %d; entry %d must not commit before the leader has synced it", got, next)
		}
		release()
		clustertest.Must(t, <-result)
	})
}

// The replicas must converge even though the entry was sent ahead to a follower before the leader's write
// failed.
func TestReplicasAgreeAfterLeaderWriteFailure(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		leader, nodes, groups, journals := startGatedGroup(t)
		leader.disk().full.Store(true)
		if _, err := proposeTo(groups[leader], "refused"); err == nil {
			t.Error("an entry was committed although the leader failed to write it")
		}
		leader.disk().full.Store(false)
		clustertest.Eventually(t, "a proposal succeeds", func() bool {
			return slices.ContainsFunc(nodes, func(n *node) bool {
				_, err := proposeTo(groups[n], "after")
				return err == nil
			})
		})
		clustertest.Eventually(t, "all replicas have the same entries", func() bool {
			first, _ := journals[nodes[0]].Read()
			return slices.Contains(first, "after") && !slices.ContainsFunc(nodes, func(n *node) bool {
				entries, _ := journals[n].Read()
				return !slices.Equal(entries, first)
			})
		})
	})
}

func TestEntryResentAfterConnectionLoss(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		leader, nodes, groups, _ := startGatedGroup(t)
		var releases []func()
		for _, n := range nodes {
			releases = append(releases, n.disk().blockSyncs())
		}
		result := make(chan error, 1)
		groups[leader].Propose([]byte("x"), func(_ any, err error) { result <- err })
		for i, n := range nodes {
			if n != leader {
				leader.client.Disconnect(n.id)
			}
			releases[i]()
		}
		clustertest.Must(t, <-result)
	})
}

// One of the two followers is spare, so blocking each in turn covers both the spare and the needed follower.
func TestCommitsContinueWhenEitherFollowerDiskHangs(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		leader, nodes, groups, _ := startGatedGroup(t)
		for _, n := range slices.Concat(nodes, nodes) {
			if n != leader {
				release := n.disk().blockSyncs()
				commitEntries(t, groups[leader], 3)
				release()
			}
		}
	})
}
