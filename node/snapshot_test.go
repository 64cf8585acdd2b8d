package node

import (
	"path/filepath"
	"testing"

	"warren/cluster/raftgroup"
	"warren/internal/longtest"
	"warren/mq"
)

// snapshotSegments returns the segments in the snapshots of all groups.
func (r *testNode) snapshotSegments() []string {
	names, err := filepath.Glob(filepath.Join(r.cfg.DataDir, "groups", "*", "snapshots", "*", "*.seg"))
	if err != nil {
		r.t.Fatal(err)
	}
	return names
}

func (r *testNode) takeSnapshot(id mq.GroupID) {
	r.t.Helper()
	if err := r.groups.Get(id).Snapshot(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
}

func TestRestartFromSnapshotReadsNoBodies(t *testing.T) {
	longtest.Require(t, "fills a deep queue")
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups, cfg.BodyMemoryBytes = 1, 1<<20
		n := start(t, cfg).awaitReady()
		const count = 2400
		publishNumbered(t, n.channel(), "q", count)
		n.takeSnapshot(1)
		if len(n.snapshotSegments()) == 0 {
			t.Fatal("the snapshot has no segment files")
		}
		ch := n.channel()
		for range 20 { // after the snapshot: these come from the log
			publish(t, ch, "q", "more")
		}
		n.stop()

		n = start(t, cfg).awaitReady()
		await(t, "the queue group to be restored", func() bool { return n.broker.Shard(1).Applied() > 0 })
		st := n.pager.Stats()
		if st.HotBytes > 1<<20 || st.BytesOut > 0 {
			t.Errorf("after the start %d bytes are in memory, %d were written; want at most 1 MiB and 0", st.HotBytes, st.BytesOut)
		}
		ch = n.channel()
		wantNumberedMessages(t, ch, "q", 0, 1199)
		publish(t, ch, "q", "more") // its confirm implies that the earlier settlements are committed
		n.takeSnapshot(1)           // covers the restored segments and the removals since
		n.stop()
		n = start(t, cfg).awaitReady()
		ch = n.channel()
		wantNumberedMessages(t, ch, "q", 1200, count-1)
		for range 21 {
			if got := getBody(t, ch, "q"); got != "more" {
				t.Fatalf("body = %s, want more", got)
			}
		}
	})
}

func TestLaggingFollowerGetsSnapshotBodies(t *testing.T) {
	longtest.Require(t, "transfers a deep queue")
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups, cfg.BodyMemoryBytes = 1, 1<<20
		one := start(t, cfg).awaitReady()
		two, three := start(t, joinConfig(t, "two", one)), joinConfig(t, "three", one)
		laggingNode := start(t, three)
		nodes := []*testNode{one, two, laggingNode}
		await(t, "three voters", func() bool { return len(voters(t, nodes, 1)) == 3 })
		laggingNode.stop()
		const count = 500
		publishNumbered(t, two.channel(), "q", count)
		ch := two.channel()
		for range 300 { // more entries than the log keeps behind a snapshot
			publish(t, ch, "q", "more")
		}
		one.takeSnapshot(1)
		two.takeSnapshot(1)

		laggingNode = start(t, three).awaitReady()
		await(t, "the lagging node to catch up", func() bool {
			g, leader := laggingNode.groups.Get(1), one.groups.Get(1)
			return g != nil && g.AppliedIndex() >= leader.AppliedIndex()
		})
		states, err := filepath.Glob(filepath.Join(three.DataDir, "groups", "00000001", "snapshots", "*", "state.bin"))
		if err != nil || len(states) == 0 {
			t.Errorf("the lagging node has no snapshot (%v)", err)
		}
		laggingNode.takeLeadership(1, one, two)
		ch = laggingNode.channel()
		wantNumberedMessages(t, ch, "q", 0, count-1)
		for range 300 {
			if got := getBody(t, ch, "q"); got != "more" {
				t.Fatalf("body = %s, want more", got)
			}
		}
	})
}

// takeLeadership transfers a group's leadership from one of others to r.
func (r *testNode) takeLeadership(id mq.GroupID, others ...*testNode) {
	r.t.Helper()
	await(r.t, "the leadership to be handed over", func() bool {
		if _, leads := r.groups.Get(id).LeadingTerm(); leads {
			return true
		}
		for _, n := range others {
			if g := n.groups.Get(id); g != nil {
				transferLeadership(r, g)
			}
		}
		return false
	})
}

func transferLeadership(r *testNode, g *raftgroup.Group) {
	if _, leads := g.LeadingTerm(); leads {
		_ = g.TransferTo(r.t.Context(), r.cluster.ID()) // the next round retries
	}
}
