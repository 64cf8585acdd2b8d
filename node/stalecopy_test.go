package node

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"warren/node/recovery"
)

// Two nodes lack some committed messages, and elect a leader before the third node, the witness, returns with
// those messages. The witness must save the entries that the new leader overwrites.
func TestEntriesOverwrittenAfterStaleRestoreAreRecoverable(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		var nodes []*testNode
		for _, cfg := range bootstrapConfigs(t, "witness", "absent", "restored") {
			cfg.Groups = 1
			nodes = append(nodes, start(t, cfg))
		}
		witness, laggingNode, restoredNode := nodes[0].awaitReady(), nodes[1].awaitReady(), nodes[2].awaitReady()
		ch := witness.channel()
		declare(t, ch, "q")
		restoredNode.stop()
		staleCopy := restoredNode.cfg
		staleCopy.DataDir = filepath.Join(t.TempDir(), "old")
		if err := os.CopyFS(staleCopy.DataDir, os.DirFS(restoredNode.cfg.DataDir)); err != nil {
			t.Fatal(err)
		}
		restoredNode = start(t, restoredNode.cfg).awaitReady()
		laggingNode.stop()
		for i := range 20 {
			publish(t, ch, "q", fmt.Sprint(i))
		}
		await(t, "the witness to learn the commit index", func() bool {
			return witness.groups.Get(1).AppliedIndex() >= restoredNode.groups.Get(1).LastIndex()
		})
		restoredNode.stop()
		witness.stop()
		laggingNode, restoredNode = start(t, laggingNode.cfg), start(t, staleCopy)
		laggingNode.awaitReady()
		restoredNode.awaitReady()
		witness = start(t, witness.cfg).awaitReady()
		await(t, "the witness to catch up with the new leader", func() bool { return witness.groups.Get(1).AppliedIndex() == laggingNode.groups.Get(1).AppliedIndex() })
		for _, n := range []*testNode{witness, laggingNode, restoredNode} {
			n.stop()
		}

		savedDirs, _ := filepath.Glob(filepath.Join(witness.cfg.DataDir, "overwritten", "*"))
		if len(savedDirs) != 1 {
			t.Fatalf("files saved by the witness = %q, want one directory", savedDirs)
		}
		log, fatal := newLog(t), func(err error) { t.Error(err) }
		report, err := recovery.Inspect(t.Context(), savedDirs[0], fatal, log)
		if err != nil {
			t.Fatal(err)
		}
		plan, err := recovery.Decide([]recovery.Report{report})
		if err == nil {
			err = recovery.ApplyPlan(t.Context(), savedDirs[0], report, plan, fatal, log)
		}
		if err != nil {
			t.Fatal(err)
		}
		cfg := singleNodeConfig(t, "witness")
		cfg.DataDir, cfg.LogStore = savedDirs[0], "boltdb"
		ch = start(t, cfg).awaitReady().channel()
		for i := range 20 {
			if got := getBody(t, ch, "q"); got != fmt.Sprint(i) {
				t.Fatalf("message %d is %q", i, got)
			}
		}
	})
}
