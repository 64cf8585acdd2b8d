package cluster

import (
	"log/slog"
	"testing"

	"warren/cluster/clustertest"
)

// A recreated group uses the node's configured log store, even if it is the node's first queue group.
func TestRecoveryKeepsLogStore(t *testing.T) {
	for _, store := range []string{LogStoreWAL, LogStoreBolt} {
		t.Run(store, func(t *testing.T) {
			cfg, log := Config{DataDir: t.TempDir(), LogStore: store, Listen: "127.0.0.1:0"}, slog.New(slog.DiscardHandler)
			n, err := New(cfg, log)
			clustertest.Must(t, err)
			createGroup(t, n, 0, true)
			clustertest.Must(t, n.Close(t.Context()))
			s, err := OpenSurvivor(cfg.DataDir, func(err error) { t.Error(err) }, log)
			clustertest.Must(t, err)
			clustertest.Must(t, s.Recover(RecoveryPlan{Recreate: []uint64{3}, Term: 9, Incarnation: 1}))
			clustertest.Must(t, s.Close(t.Context()))
			n, err = New(cfg, log)
			clustertest.Must(t, err)
			if !n.HasGroup(3) {
				t.Error("the group was not recreated")
			}
			clustertest.Must(t, n.Close(t.Context()))
		})
	}
}
