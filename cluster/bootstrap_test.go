package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/identity"
)

// newIdentityDir returns a data directory whose node has an id and has never run.
func newIdentityDir(t testing.TB) (dir, id string) {
	t.Helper()
	dir = t.TempDir()
	i, err := identity.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer i.Close()
	return dir, i.Get().ID
}

func editIdentity(t testing.TB, dir string, change func(*identity.File)) {
	t.Helper()
	i, err := identity.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer i.Close()
	if err := i.Update(func(f *identity.File) bool { change(f); return true }); err != nil {
		t.Fatal(err)
	}
}

// threeIdentityDirs returns three directories from newIdentityDir, sorted by node id.
func threeIdentityDirs(t testing.TB) (dirs, ids []string) {
	t.Helper()
	byID := map[string]string{}
	for range 3 {
		dir, id := newIdentityDir(t)
		byID[id] = dir
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range ids {
		dirs = append(dirs, byID[id])
	}
	return dirs, ids
}

// startAll starts the directories in the given order, each with the earlier ones in its join list, and checks
// that they form one cluster.
func startAll(t testing.TB, dirs []string, order []int) string {
	t.Helper()
	var nodes []*node
	var join []string
	for _, i := range order {
		cfg := loopbackConfig(t)
		cfg.DataDir, cfg.BootstrapExpect, cfg.Join = dirs[i], 3, slices.Clone(join)
		n := startNode(t, cfg, nil)
		join = append(join, n.Advertised())
		nodes = append(nodes, n)
	}
	id := nodes[0].waitFormed(t).ClusterID
	for _, n := range nodes {
		if f := n.waitFormed(t); f.ClusterID != id || len(f.InitialMembers) != 3 || !f.Bootstrap {
			t.Errorf("formation %+v, want cluster %s", f, id)
		}
	}
	return id
}

func TestAnyStartOrderFormsOneCluster(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 2, 0}} {
			dirs, _ := threeIdentityDirs(t)
			startAll(t, dirs, order)
		}
	})
}

// The nodes start from the state that a crash at each step of the bootstrap leaves.
func TestCrashDuringBootstrapFormsOneCluster(t *testing.T) {
	prepare := func(p *identity.BootstrapAttempt) func(*identity.File) {
		return func(f *identity.File) { f.Prepared = p }
	}
	commit := func(p *identity.BootstrapAttempt) func(*identity.File) {
		return func(f *identity.File) { f.ClusterID, f.InitialMembers, f.Prepared = p.ClusterID, p.InitialMembers, nil }
	}
	for _, c := range []struct {
		name         string
		stateAtCrash func(p *identity.BootstrapAttempt) [3]func(*identity.File)
		wantCommit   bool // the interrupted attempt must commit
	}{
		{"coordinator prepared", func(p *identity.BootstrapAttempt) [3]func(*identity.File) {
			return [3]func(*identity.File){prepare(p), nil, nil}
		}, true},
		{"coordinator and one participant prepared", func(p *identity.BootstrapAttempt) [3]func(*identity.File) {
			return [3]func(*identity.File){prepare(p), nil, prepare(p)}
		}, true},
		{"all prepared", func(p *identity.BootstrapAttempt) [3]func(*identity.File) {
			return [3]func(*identity.File){prepare(p), prepare(p), prepare(p)}
		}, true},
		{"coordinator committed", func(p *identity.BootstrapAttempt) [3]func(*identity.File) {
			return [3]func(*identity.File){commit(p), prepare(p), prepare(p)}
		}, true},
		{"coordinator and one participant committed", func(p *identity.BootstrapAttempt) [3]func(*identity.File) {
			return [3]func(*identity.File){commit(p), commit(p), prepare(p)}
		}, true},
		{"coordinator aborted and one participant still prepared", func(p *identity.BootstrapAttempt) [3]func(*identity.File) {
			return [3]func(*identity.File){nil, nil, prepare(p)}
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			runSimulated(t, func(t testing.TB) {
				dirs, ids := threeIdentityDirs(t)
				p := &identity.BootstrapAttempt{ClusterID: clustertest.ClusterA, InitialMembers: ids}
				for i, change := range c.stateAtCrash(p) {
					if change != nil {
						editIdentity(t, dirs[i], change)
					}
				}
				id := startAll(t, dirs, []int{2, 0, 1})
				if (id == clustertest.ClusterA) != c.wantCommit {
					t.Errorf("unexpected cluster id %s", id)
				}
			})
		})
	}
}

func TestFreshNodeDoesNotBootstrapIfClusterExists(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, nil)
		cfg := loopbackConfig(t)
		cfg.BootstrapExpect, cfg.Join = 3, []string{nodes[2].Advertised()}
		for _, n := range nodes {
			n.bootstrapper.OnJoin = nil // no node admits it
		}
		newNode := startNode(t, cfg, nil)
		clustertest.Eventually(t, "the new node sees the members", func() bool { return len(newNode.Members()) == 4 })
		if f := newNode.identity.Get(); f.ClusterID != "" || f.Prepared != nil {
			t.Errorf("the new node started a bootstrap: %+v", f)
		}
	})
}

func TestStandaloneNodeBootstrapsOnce(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		n := startNode(t, loopbackConfig(t), nil)
		f := n.waitFormed(t)
		if !f.Bootstrap || len(f.InitialMembers) != 1 || f.InitialMembers[0] != n.id {
			t.Errorf("formation %+v", f)
		}
		if err := n.MarkBootstrapped(); err != nil {
			t.Fatal(err)
		}
		n.stop(t)
		restarted := startNode(t, n.cfg, nil)
		if g := restarted.waitFormed(t); g.Bootstrap || g.ClusterID != f.ClusterID || restarted.id != n.id {
			t.Errorf("formation after the restart = %+v", g)
		}
	})
}

func TestLostIdentityIsNotReplaced(t *testing.T) {
	dir, _ := newIdentityDir(t)
	if err := os.Mkdir(filepath.Join(dir, identity.GroupsDir), 0o750); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, identity.FileName)); err != nil {
		t.Fatal(err)
	}
	if _, err := identity.Open(dir); err == nil {
		t.Error("a new id was generated although groups exist")
	}
	if err := os.WriteFile(filepath.Join(dir, identity.FileName), []byte(`{"id":"../etc"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := identity.Open(dir); err == nil {
		t.Error("a malformed id was accepted")
	}
}

// Gossip still lists the crashed node as alive. It has the lowest id, so it would keep the name from its
// replacement.
func TestCrashedInitialNodeReplacedUnderSameName(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		dirs, _ := threeIdentityDirs(t)
		config := func(dir, name string, join ...string) Config {
			cfg := loopbackConfig(t)
			cfg.DataDir, cfg.Name, cfg.BootstrapExpect, cfg.Join = dir, name, 3, join
			return cfg
		}
		first := startNode(t, config(dirs[1], "first"), nil)
		crashed := startNode(t, config(dirs[0], "second", first.Advertised()), nil)
		clustertest.Eventually(t, "the nodes discover each other", func() bool { return len(first.Members()) == 2 })
		crashed.crash(t)
		successor := startNode(t, config(dirs[2], "second", first.Advertised()), nil)
		startNode(t, config(t.TempDir(), "third", first.Advertised()), nil)
		if f := successor.waitFormed(t); !slices.Contains(f.InitialMembers, successor.ID()) || slices.Contains(f.InitialMembers, crashed.ID()) {
			t.Errorf("the initial nodes are %v", f.InitialMembers)
		}
	})
}
