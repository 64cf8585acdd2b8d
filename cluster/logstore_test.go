package cluster

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/raftgroup"
)

// createGroup bootstraps a group on a node, and closes it.
func createGroup(t testing.TB, n *Cluster, gid uint64, meta bool) {
	t.Helper()
	g, err := n.OpenGroup(gid, new(journal), raftgroup.Options{Bootstrap: []string{n.id}, Meta: meta})
	clustertest.Must(t, err)
	clustertest.Must(t, g.Close(t.Context()))
}

// A start with the wrong log store fails with an error that names the setting. A later start with the right
// one succeeds.
func TestLogStoreChangeRejected(t *testing.T) {
	for _, c := range []struct{ first, second string }{{LogStoreWAL, LogStoreBolt}, {LogStoreBolt, LogStoreWAL}} {
		t.Run(c.first+" then "+c.second, func(t *testing.T) {
			cfg := Config{DataDir: t.TempDir(), LogStore: c.first, Listen: "127.0.0.1:0"}
			open := func(store string) (*Cluster, error) {
				cfg.LogStore = store
				return New(cfg, slog.New(slog.DiscardHandler))
			}
			n, err := open(c.first)
			clustertest.Must(t, err)
			for gid, meta := range []bool{true, false} {
				createGroup(t, n, uint64(gid), meta)
			}
			clustertest.Must(t, n.Close(t.Context()))
			if _, err := open(c.second); err == nil || !strings.Contains(err.Error(), "raft.log_store = "+c.first) {
				t.Errorf("started with %s: %v", c.second, err)
			}
			n, err = open(c.first)
			clustertest.Must(t, err)
			clustertest.Must(t, n.Close(t.Context()))
		})
	}
}

// A deleted WAL must not be treated as an empty one.
func TestMissingWALRejected(t *testing.T) {
	cfg := Config{DataDir: t.TempDir(), Listen: "127.0.0.1:0"}
	n, err := New(cfg, slog.New(slog.DiscardHandler))
	clustertest.Must(t, err)
	createGroup(t, n, 1, false)
	clustertest.Must(t, n.Close(t.Context()))
	clustertest.Must(t, os.RemoveAll(filepath.Join(cfg.DataDir, walDir)))
	for range 2 {
		if _, err := New(cfg, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "restore the data directory") {
			t.Errorf("got %v", err)
		}
	}
}
