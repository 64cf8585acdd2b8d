package cluster

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/raftgroup"
	"warren/cluster/transport"
	"warren/internal/longtest"
)

// openGroups opens groups 1..n on every node, with all of them as members.
func openGroups(t testing.TB, nodes []*node, n int) (groups map[*node][]*raftgroup.Group, machines map[*node][]*journal) {
	t.Helper()
	groups, machines = map[*node][]*raftgroup.Group{}, map[*node][]*journal{}
	for _, node := range nodes {
		for gid := range n {
			m := &journal{}
			g, err := node.OpenGroup(uint64(gid+1), m, raftgroup.Options{Bootstrap: node.waitFormed(t).InitialMembers})
			if err != nil {
				t.Fatal(err)
			}
			groups[node] = append(groups[node], g)
			machines[node] = append(machines[node], m)
		}
	}
	return groups, machines
}

// waitForLeader waits until one of nodes may act as leader of the i-th group.
func waitForLeader(t testing.TB, nodes []*node, groups map[*node][]*raftgroup.Group, i int) (leader *node) {
	t.Helper()
	clustertest.Eventually(t, fmt.Sprintf("a leader with a lease in group %d", i+1), func() bool {
		for _, n := range nodes {
			if _, ok := groups[n][i].LeadingTerm(); ok && groups[n][i].Lease() {
				leader = n
				return true
			}
		}
		return false
	})
	return leader
}

// commitEntries proposes entries on a leader and waits until all are committed.
func commitEntries(t testing.TB, g *raftgroup.Group, entries int) {
	t.Helper()
	var work sync.WaitGroup
	var mu sync.Mutex
	var firstErr error
	work.Add(entries)
	for i := range entries {
		g.Propose(fmt.Appendf(nil, "entry %d", i), func(_ any, err error) {
			mu.Lock()
			if err != nil && firstErr == nil {
				firstErr = err
			}
			mu.Unlock()
			work.Done()
		})
	}
	work.Wait()
	if firstErr != nil {
		t.Fatalf("group %d: %v", g.ID(), firstErr)
	}
}

func appliedCount(m *journal) int {
	entries, _ := m.Read()
	return len(entries)
}

func TestGroupsSurviveLeaderLoss(t *testing.T) {
	for _, store := range []string{LogStoreWAL, LogStoreBolt} {
		t.Run(store, func(t *testing.T) {
			runSimulated(t, func(t testing.TB) { checkLeaderLoss(t, store) })
		})
	}
}

func checkLeaderLoss(t testing.TB, store string) {
	nodes := startThreeNodes(t, func(c *Config) { c.LogStore = store })
	waitConnected(t, nodes)
	const count = 3
	entries := 1000
	if !longtest.Enabled() {
		entries = 100
	}
	groups, machines := openGroups(t, nodes, count)
	var work sync.WaitGroup
	for i := range count {
		leader := waitForLeader(t, nodes, groups, i)
		work.Go(func() { commitEntries(t, groups[leader][i], entries) })
	}
	work.Wait()
	for i := range count {
		for _, n := range nodes {
			clustertest.Eventually(t, "every replica has every entry", func() bool { return appliedCount(machines[n][i]) == entries })
		}
	}
	oldLeader := waitForLeader(t, nodes, groups, 0)
	var survivors []*node
	for _, n := range nodes {
		if n != oldLeader {
			survivors = append(survivors, n)
		}
	}
	begin := time.Now()
	oldLeader.crash(t)
	for i := range count {
		leader := waitForLeader(t, survivors, groups, i)
		commitEntries(t, groups[leader][i], 10)
	}
	t.Logf("all groups commit again after %s (heartbeat timeout %s)", time.Since(begin), oldLeader.cfg.HeartbeatTimeout)
}

func TestFastFailoverAfterLeaderCrash(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		const heartbeat = 15 * time.Second
		nodes := startThreeNodes(t, func(c *Config) { c.HeartbeatTimeout = heartbeat })
		waitConnected(t, nodes)
		groups, _ := openGroups(t, nodes, 1)
		oldLeader := waitForLeader(t, nodes, groups, 0)
		commitEntries(t, groups[oldLeader][0], 1)
		var survivors []*node
		for _, n := range nodes {
			if n != oldLeader {
				survivors = append(survivors, n)
			}
		}
		for _, n := range survivors {
			clustertest.Eventually(t, "followers know their leader", func() bool { id, _, _ := groups[n][0].Leader(); return id == oldLeader.id })
		}
		begin := time.Now()
		oldLeader.crash(t)
		leader := waitForLeader(t, survivors, groups, 0)
		took := time.Since(begin)
		commitEntries(t, groups[leader][0], 1)
		if took > heartbeat*3/4 { // a timeout-based failover takes at least this long
			t.Errorf("the failover took %s", took)
		}
		t.Logf("a new leader after %s", took)
	})
}

func TestLeaseEndsOnLeadershipTransfer(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, nil)
		waitConnected(t, nodes)
		groups, _ := openGroups(t, nodes, 1)
		oldLeader := waitForLeader(t, nodes, groups, 0)
		target := nodes[0]
		if target == oldLeader {
			target = nodes[1]
		}
		commitEntries(t, groups[oldLeader][0], 1)
		clustertest.Eventually(t, "the follower has caught up", func() bool { // a node that lost the first election may still be a candidate
			g := groups[target][0]
			return g.LastIndex() == groups[oldLeader][0].LastIndex() && g.Stats().State == raft.Follower.String()
		})
		ctx, cancel := context.WithTimeout(t.Context(), clustertest.Timeout)
		defer cancel()
		if err := groups[oldLeader][0].TransferTo(ctx, target.id); err != nil {
			t.Fatal(err)
		}
		if groups[oldLeader][0].Lease() {
			t.Error("the old leader still has a lease")
		}
		if got := waitForLeader(t, nodes, groups, 0); got != target {
			t.Errorf("%s leads, want %s", got.id, target.id)
		}
	})
}

func TestRequestForUnknownGroupFails(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, nil)
		waitConnected(t, nodes)
		tr := nodes[0].newTransport(77, new(transport.Health), time.Time{}, nil, raftgroup.Options{})
		defer tr.Close()
		var r raft.RequestVoteResponse
		err := tr.RequestVote("", raft.ServerAddress(nodes[1].id), &raft.RequestVoteRequest{Term: 1}, &r)
		if err == nil || nodes[1].HasGroup(77) {
			t.Errorf("got %v", err)
		}
	})
}

func TestRestartedNodeWithholdsVote(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, func(c *Config) { c.HeartbeatTimeout = time.Minute })
		waitConnected(t, nodes)
		sender := nodes[0].newTransport(7, new(transport.Health), time.Time{}, nil, raftgroup.Options{})
		defer sender.Close()
		restarted := nodes[1].newTransport(7, new(transport.Health), time.Now(), nil, raftgroup.Options{})
		defer restarted.Close()
		var v raft.RequestVoteResponse
		if err := sender.RequestVote("", raft.ServerAddress(nodes[1].id), &raft.RequestVoteRequest{Term: 9}, &v); err != nil || v.Granted || v.Term != 0 {
			t.Errorf("got %+v, %v", v, err)
		}
		var p raft.RequestPreVoteResponse
		if err := sender.RequestPreVote("", raft.ServerAddress(nodes[1].id), &raft.RequestPreVoteRequest{Term: 9}, &p); err != nil || p.Granted {
			t.Errorf("got %+v, %v", p, err)
		}
	})
}

func TestSnapshotStateTransfer(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, nil)
		waitConnected(t, nodes)
		sender := nodes[0].newTransport(7, new(transport.Health), time.Time{}, nil, raftgroup.Options{})
		defer sender.Close()
		receiver := nodes[1].newTransport(7, new(transport.Health), time.Time{}, clustertest.Snapshots(t), raftgroup.Options{})
		defer receiver.Close()
		for _, size := range []int{0, 1, 256 << 10, 3*256<<10 + 17, 8 << 20} {
			want := bytes.Repeat([]byte("snapshot"), size/8+1)[:size]
			got := make(chan []byte, 1)
			go func() {
				rpc := <-receiver.Consumer()
				var b bytes.Buffer
				b.ReadFrom(rpc.Reader)
				got <- b.Bytes()
				rpc.Respond(&raft.InstallSnapshotResponse{Term: 3, Success: true}, nil)
			}()
			var r raft.InstallSnapshotResponse
			q := &raft.InstallSnapshotRequest{Term: 3, LastLogIndex: 9, Size: int64(size)}
			err := sender.InstallSnapshot("", raft.ServerAddress(nodes[1].id), q, &r, bytes.NewReader(want))
			if err != nil || !r.Success || r.Term != 3 {
				t.Fatalf("size %d: %+v, %v", size, r, err)
			}
			if !bytes.Equal(<-got, want) {
				t.Errorf("size %d: received wrong data", size)
			}
		}
	})
}

func TestCanRemoveLeaderWithHealthyFollowers(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, nil)
		groups, _ := openGroups(t, nodes, 1)
		leader := waitForLeader(t, nodes, groups, 0)
		for _, n := range nodes {
			clustertest.Eventually(t, "the leader can be removed", func() bool {
				return n.CanRemove(t.Context(), groups[n][0].ID(), leader.id) == nil
			})
		}
		if err := leader.CanRebuild(t.Context(), groups[leader][0].ID()); err == nil {
			t.Error("CanRebuild succeeded without a leader on another node")
		}
	})
}
