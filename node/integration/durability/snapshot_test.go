package durability

import (
	"path/filepath"
	"testing"

	"warren/internal/longtest"
	"warren/node/nodetest"
)

// snapshotSegments returns the segments in the snapshots of all groups.
func snapshotSegments(r *nodetest.Node) []string {
	names, err := filepath.Glob(filepath.Join(r.Config.DataDir, "groups", "*", "snapshots", "*", "*.seg"))
	if err != nil {
		r.T.Fatal(err)
	}
	return names
}

func TestRestartFromSnapshotReadsNoBodies(t *testing.T) {
	longtest.Require(t, "fills a deep queue")
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups, cfg.BodyMemoryBytes = 1, 1<<20
		n := nodetest.Start(t, cfg).AwaitReady()
		const count = 2400
		publishNumbered(t, n.Channel(), "q", count)
		n.TakeSnapshot(1)
		if len(snapshotSegments(n)) == 0 {
			t.Fatal("the snapshot has no segment files")
		}
		ch := n.Channel()
		for range 20 { // after the snapshot: these come from the log
			nodetest.Publish(t, ch, "q", "more")
		}
		n.Stop()

		n = nodetest.Start(t, cfg).AwaitReady()
		nodetest.Await(t, "the queue group to be restored", func() bool { return n.Broker.Shard(1).Applied() > 0 })
		st := n.Pager.Stats()
		if st.HotBytes > 1<<20 || st.BytesOut > 0 {
			t.Errorf("after the start %d bytes are in memory, %d were written; want at most 1 MiB and 0", st.HotBytes, st.BytesOut)
		}
		ch = n.Channel()
		wantNumberedMessages(t, ch, "q", 0, 1199)
		nodetest.Publish(t, ch, "q", "more") // its confirm implies that the earlier settlements are committed
		n.TakeSnapshot(1)                    // covers the restored segments and the removals since
		n.Stop()
		n = nodetest.Start(t, cfg).AwaitReady()
		ch = n.Channel()
		wantNumberedMessages(t, ch, "q", 1200, count-1)
		for range 21 {
			if got := nodetest.GetBody(t, ch, "q"); got != "more" {
				t.Fatalf("body = %s, want more", got)
			}
		}
	})
}

func TestLaggingFollowerGetsSnapshotBodies(t *testing.T) {
	longtest.Require(t, "transfers a deep queue")
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups, cfg.BodyMemoryBytes = 1, 1<<20
		one := nodetest.Start(t, cfg).AwaitReady()
		two, three := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)), nodetest.JoinConfig(t, "three", one)
		laggingNode := nodetest.Start(t, three)
		nodes := []*nodetest.Node{one, two, laggingNode}
		nodetest.Await(t, "three voters", func() bool { return len(nodetest.Voters(t, nodes, 1)) == 3 })
		laggingNode.Stop()
		const count = 500
		publishNumbered(t, two.Channel(), "q", count)
		ch := two.Channel()
		for range 300 { // more entries than the log keeps behind a snapshot
			nodetest.Publish(t, ch, "q", "more")
		}
		one.TakeSnapshot(1)
		two.TakeSnapshot(1)

		laggingNode = nodetest.Start(t, three).AwaitReady()
		nodetest.Await(t, "the lagging node to catch up", func() bool {
			g, leader := laggingNode.Groups.Get(1), one.Groups.Get(1)
			return g != nil && g.AppliedIndex() >= leader.AppliedIndex()
		})
		states, err := filepath.Glob(filepath.Join(three.DataDir, "groups", "00000001", "snapshots", "*", "state.bin"))
		if err != nil || len(states) == 0 {
			t.Errorf("the lagging node has no snapshot (%v)", err)
		}
		laggingNode.TakeLeadership(1, one, two)
		ch = laggingNode.Channel()
		wantNumberedMessages(t, ch, "q", 0, count-1)
		for range 300 {
			if got := nodetest.GetBody(t, ch, "q"); got != "more" {
				t.Fatalf("body = %s, want more", got)
			}
		}
	})
}
