package durability

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"warren/node/nodetest"
	"warren/node/recovery"
)

// Two nodes lack some committed messages, and elect a leader before the third node, the witness, returns with
// those messages. The witness must save the entries that the new leader overwrites.
func TestEntriesOverwrittenAfterStaleRestoreAreRecoverable(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		var nodes []*nodetest.Node
		for _, cfg := range nodetest.BootstrapConfigs(t, "witness", "absent", "restored") {
			cfg.Groups = 1
			nodes = append(nodes, nodetest.Start(t, cfg))
		}
		witness, laggingNode, restoredNode := nodes[0].AwaitReady(), nodes[1].AwaitReady(), nodes[2].AwaitReady()
		ch := witness.Channel()
		nodetest.Declare(t, ch, "q")
		restoredNode.Stop()
		staleCopy := *restoredNode.Config
		staleCopy.DataDir = filepath.Join(t.TempDir(), "old")
		if err := os.CopyFS(staleCopy.DataDir, os.DirFS(restoredNode.Config.DataDir)); err != nil {
			t.Fatal(err)
		}
		restoredNode = nodetest.Start(t, *restoredNode.Config).AwaitReady()
		laggingNode.Stop()
		for i := range 20 {
			nodetest.Publish(t, ch, "q", fmt.Sprint(i))
		}
		nodetest.Await(t, "the witness to learn the commit index", func() bool {
			return witness.Groups.Get(1).AppliedIndex() >= restoredNode.Groups.Get(1).LastIndex()
		})
		restoredNode.Stop()
		witness.Stop()
		laggingNode, restoredNode = nodetest.Start(t, *laggingNode.Config), nodetest.Start(t, staleCopy)
		laggingNode.AwaitReady()
		restoredNode.AwaitReady()
		witness = nodetest.Start(t, *witness.Config).AwaitReady()
		nodetest.Await(t, "the witness to catch up with the new leader", func() bool { return witness.Groups.Get(1).AppliedIndex() == laggingNode.Groups.Get(1).AppliedIndex() })
		for _, n := range []*nodetest.Node{witness, laggingNode, restoredNode} {
			n.Stop()
		}

		savedDirs, _ := filepath.Glob(filepath.Join(witness.Config.DataDir, "overwritten", "*"))
		if len(savedDirs) != 1 {
			t.Fatalf("files saved by the witness = %q, want one directory", savedDirs)
		}
		log, fatal := nodetest.NewLog(t), func(err error) { t.Error(err) }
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
		cfg := nodetest.SingleNodeConfig(t, "witness")
		cfg.DataDir, cfg.LogStore = savedDirs[0], "boltdb"
		ch = nodetest.Start(t, cfg).AwaitReady().Channel()
		for i := range 20 {
			if got := nodetest.GetBody(t, ch, "q"); got != fmt.Sprint(i) {
				t.Fatalf("message %d is %q", i, got)
			}
		}
	})
}
