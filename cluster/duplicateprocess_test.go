package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/identity"
)

func startTwoNodes(t testing.TB, prepare func(*Cluster)) (first, second *node) {
	t.Helper()
	cfg := loopbackConfig(t)
	cfg.BootstrapExpect = 2
	first = startNode(t, cfg, prepare)
	cfg = loopbackConfig(t)
	cfg.BootstrapExpect, cfg.Join = 2, []string{first.Advertised()}
	second = startNode(t, cfg, nil)
	first.waitFormed(t)
	second.waitFormed(t)
	waitConnected(t, []*node{first, second})
	return first, second
}

// copyIdentity returns n's Config with a new data directory that has a copy of its identity.
func copyIdentity(t testing.TB, n *node) Config {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(n.cfg.DataDir, identity.FileName))
	if err != nil {
		t.Fatal(err)
	}
	cfg := n.cfg
	cfg.DataDir = t.TempDir()
	if err := os.WriteFile(filepath.Join(cfg.DataDir, identity.FileName), b, 0o640); err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestDuplicateProcessRefusedAndExits(t *testing.T) {
	for _, c := range []struct {
		name     string
		sameAddr bool // the copy advertises the original's address
	}{{"at another address", false}, {"at the same address", true}} {
		t.Run(c.name, func(t *testing.T) {
			runSimulated(t, func(t testing.TB) {
				a, b := startTwoNodes(t, nil)
				cfg := copyIdentity(t, b)
				cfg.Join = []string{a.Advertised()}
				if c.sameAddr {
					cfg.Advertise = b.Advertised()
				}
				var mu sync.Mutex
				var fatalText string
				cfg.Fatal = func(err error) {
					mu.Lock()
					defer mu.Unlock()
					fatalText = err.Error()
				}
				duplicate := startNode(t, cfg, nil)
				clustertest.Eventually(t, "the duplicate exits", func() bool {
					mu.Lock()
					defer mu.Unlock()
					return strings.Contains(fatalText, "is already running") && strings.Contains(fatalText, "start this process with an empty data directory")
				})
				if duplicate.rec.upCount(a.id) != 0 || a.rec.upCount(b.id) != 1 || b.rec.upCount(a.id) != 1 {
					t.Error("the duplicate connected, or made a lane reconnect")
				}
				if addrs := a.addresses.Find(b.id); len(addrs) == 0 || addrs[0] != b.Advertised() {
					t.Errorf("addresses = %q, want the original's first", addrs)
				}
			})
		})
	}
}

// A restarted node must be accepted whether its old address is the same as the new one, refuses connections,
// or does not respond, as after the loss of its machine.
func TestRestartedNodeIsNotDuplicate(t *testing.T) {
	for _, c := range []struct {
		name     string
		samePort bool
		silent   bool
	}{{"same address", true, false}, {"another address", false, false}, {"the old machine is silent", false, true}} {
		t.Run(c.name, func(t *testing.T) {
			runSimulated(t, func(t testing.TB) {
				w := &faultyLinks{states: map[[2]string]linkState{}}
				a, b := startTwoNodes(t, w.attach)
				if got := a.port.IncarnationOf(b.id); got != b.port.OwnIncarnation() {
					t.Fatalf("recorded incarnation = %d", got)
				}
				if c.silent {
					w.setState(a, b, linkBlackhole)
				}
				b.crash(t)
				b.stop(t)
				cfg := b.cfg
				if c.samePort {
					cfg.Listen = b.Advertised()
				}
				cfg.Join = []string{a.Advertised()}
				restarted := startNode(t, cfg, nil)
				waitConnected(t, []*node{a, restarted})
			})
		})
	}
}
