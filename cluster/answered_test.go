package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/identity"
)

// reopenAckedPeers opens the set as the next process would after a crash.
func reopenAckedPeers(t testing.TB, dir string) *ackedPeers {
	t.Helper()
	a, err := openAckedPeers(dir)
	clustertest.Must(t, err)
	return a
}

func TestAckedPeersSurviveRestart(t *testing.T) {
	dir := t.TempDir()
	a := reopenAckedPeers(t, dir)
	clustertest.Must(t, os.Mkdir(filepath.Join(dir, identity.GroupsDir), 0o750))
	checkReopened := func(when string, want ...string) {
		t.Helper()
		a = reopenAckedPeers(t, dir)
		if !a.priorKnown || !slices.Equal(a.priorPeers, want) {
			t.Errorf("%s: known %v, %q; want %q", when, a.priorKnown, a.priorPeers, want)
		}
	}
	checkReopened("new node")
	clustertest.Must(t, a.add("y"))
	clustertest.Must(t, a.add("x"))
	checkReopened("after two peers", "x", "y")
	clustertest.Must(t, a.add("z"))
	checkReopened("peers of all earlier processes", "x", "y", "z")
	clustertest.Must(t, a.add("x"))
	clustertest.Must(t, a.expirePrior())
	checkReopened("after expiry", "x")
}

func TestAckedPeersUnknownIfFileMissingOrCorrupt(t *testing.T) {
	for name, tamper := range map[string]func(path string) error{
		"missing file": os.Remove,
		"corrupt file": func(path string) error { return os.WriteFile(path, []byte("00000000\nx\n"), 0o600) },
	} {
		dir := t.TempDir()
		a := reopenAckedPeers(t, dir)
		clustertest.Must(t, os.Mkdir(filepath.Join(dir, identity.GroupsDir), 0o750))
		clustertest.Must(t, a.add("x"))
		clustertest.Must(t, tamper(a.path()))
		for range 2 { // the second restart happens before the unknown peers' leases expire
			if a = reopenAckedPeers(t, dir); a.priorKnown {
				t.Fatalf("%s: prior peers = %q, want unknown", name, a.priorPeers)
			}
			clustertest.Must(t, a.add("y"))
		}
		clustertest.Must(t, a.expirePrior())
		if a = reopenAckedPeers(t, dir); !a.priorKnown || !slices.Equal(a.priorPeers, []string{"y"}) {
			t.Errorf("%s: after expiry: known = %v, prior peers = %q", name, a.priorKnown, a.priorPeers)
		}
	}
}

func TestAckedPeersAddFailsIfUnwritable(t *testing.T) {
	dir := t.TempDir()
	a := reopenAckedPeers(t, dir)
	clustertest.Must(t, os.Remove(a.path()))
	clustertest.Must(t, os.MkdirAll(filepath.Join(a.path(), "full"), 0o750)) // can be neither replaced nor removed
	if err := a.add("x"); err == nil {
		t.Error("add succeeded, want an error")
	}
}
