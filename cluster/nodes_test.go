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
)

// openGroups opens groups 1..n on every node, with all of them as members.
func openGroups(t *testing.T, nodes []*node, n int) (groups map[*node][]*raftgroup.Group, machines map[*node][]*journal) {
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

// leaderOf waits until one of nodes may act as leader of the i-th group.
func leaderOf(t *testing.T, nodes []*node, groups map[*node][]*raftgroup.Group, i int) (leader *node) {
	t.Helper()
	clustertest.Eventually(t, fmt.Sprintf("a leader with a lease in group %d", i+1), func() bool {
		for _, n := range nodes {
			if _, ok := groups[n][i].Leading(); ok && groups[n][i].Lease() {
				leader = n
				return true
			}
		}
		return false
	})
	return leader
}

// commit proposes entries on a leader and waits until all are committed.
func commit(t *testing.T, g *raftgroup.Group, entries int) {
	t.Helper()
	var work sync.WaitGroup
	var mu sync.Mutex
	var first error
	work.Add(entries)
	for i := range entries {
		g.Propose(fmt.Appendf(nil, "entry %d", i), func(_ any, err error) {
			mu.Lock()
			if err != nil && first == nil {
				first = err
			}
			mu.Unlock()
			work.Done()
		})
	}
	work.Wait()
	if first != nil {
		t.Fatalf("group %d: %v", g.ID(), first)
	}
}

func appliedCount(m *journal) int {
	entries, _ := m.Read()
	return len(entries)
}

func TestGroupsSurviveLeaderLoss(t *testing.T) {
	t.Parallel() // mostly waits
	for _, store := range []string{LogStoreWAL, LogStoreBolt} {
		t.Run(store, func(t *testing.T) { checkLeaderLoss(t, store) })
	}
}

func checkLeaderLoss(t *testing.T, store string) {
	nodes := startThree(t, func(c *Config) { c.LogStore = store })
	waitConnected(t, nodes)
	const count, entries = 3, 1000
	groups, machines := openGroups(t, nodes, count)
	var work sync.WaitGroup
	for i := range count {
		leader := leaderOf(t, nodes, groups, i)
		work.Go(func() { commit(t, groups[leader][i], entries) })
	}
	work.Wait()
	for i := range count {
		for _, n := range nodes {
			clustertest.Eventually(t, "every replica has every entry", func() bool { return appliedCount(machines[n][i]) == entries })
		}
	}
	lost := leaderOf(t, nodes, groups, 0)
	var rest []*node
	for _, n := range nodes {
		if n != lost {
			rest = append(rest, n)
		}
	}
	begin := time.Now()
	lost.crash(t)
	for i := range count {
		leader := leaderOf(t, rest, groups, i)
		commit(t, groups[leader][i], 10)
	}
	t.Logf("all groups commit again after %s (heartbeat timeout %s)", time.Since(begin), lost.cfg.HeartbeatTimeout)
}

func TestFastFailoverAfterLeaderCrash(t *testing.T) {
	const heartbeat = 15 * time.Second
	nodes := startThree(t, func(c *Config) { c.HeartbeatTimeout = heartbeat })
	waitConnected(t, nodes)
	groups, _ := openGroups(t, nodes, 1)
	lost := leaderOf(t, nodes, groups, 0)
	commit(t, groups[lost][0], 1)
	var rest []*node
	for _, n := range nodes {
		if n != lost {
			rest = append(rest, n)
		}
	}
	for _, n := range rest {
		clustertest.Eventually(t, "followers know their leader", func() bool { id, _, _ := groups[n][0].Leader(); return id == lost.id })
	}
	begin := time.Now()
	lost.crash(t)
	leader := leaderOf(t, rest, groups, 0)
	took := time.Since(begin)
	commit(t, groups[leader][0], 1)
	if took > heartbeat*3/4 { // a timeout-based failover takes at least this long
		t.Errorf("took %s", took)
	}
	t.Logf("a new leader after %s", took)
}

func TestLeaseEndsOnLeadershipTransfer(t *testing.T) {
	nodes := startThree(t, nil)
	waitConnected(t, nodes)
	groups, _ := openGroups(t, nodes, 1)
	old := leaderOf(t, nodes, groups, 0)
	target := nodes[0]
	if target == old {
		target = nodes[1]
	}
	commit(t, groups[old][0], 1)
	clustertest.Eventually(t, "the follower has caught up", func() bool { // a node that lost the first election may still be a candidate
		g := groups[target][0]
		return g.LastIndex() == groups[old][0].LastIndex() && g.Stats().State == raft.Follower.String()
	})
	ctx, cancel := context.WithTimeout(t.Context(), clustertest.Timeout)
	defer cancel()
	if err := groups[old][0].TransferTo(ctx, target.id); err != nil {
		t.Fatal(err)
	}
	if groups[old][0].Lease() {
		t.Error("the old leader still has a lease")
	}
	if got := leaderOf(t, nodes, groups, 0); got != target {
		t.Errorf("%s leads, want %s", got.id, target.id)
	}
}

func TestRequestForUnknownGroupFails(t *testing.T) {
	t.Parallel() // mostly waits
	nodes := startThree(t, nil)
	waitConnected(t, nodes)
	tr := nodes[0].newTransport(77, new(transport.Health), time.Time{}, nil)
	defer tr.Close()
	var r raft.RequestVoteResponse
	err := tr.RequestVote("", raft.ServerAddress(nodes[1].id), &raft.RequestVoteRequest{Term: 1}, &r)
	if err == nil || nodes[1].HasGroup(77) {
		t.Errorf("got %v", err)
	}
}

func TestRestartedNodeWithholdsVote(t *testing.T) {
	nodes := startThree(t, func(c *Config) { c.HeartbeatTimeout = time.Minute })
	waitConnected(t, nodes)
	from := nodes[0].newTransport(7, new(transport.Health), time.Time{}, nil)
	defer from.Close()
	restarted := nodes[1].newTransport(7, new(transport.Health), time.Now(), nil)
	defer restarted.Close()
	var v raft.RequestVoteResponse
	if err := from.RequestVote("", raft.ServerAddress(nodes[1].id), &raft.RequestVoteRequest{Term: 9}, &v); err != nil || v.Granted || v.Term != 0 {
		t.Errorf("got %+v, %v", v, err)
	}
	var p raft.RequestPreVoteResponse
	if err := from.RequestPreVote("", raft.ServerAddress(nodes[1].id), &raft.RequestPreVoteRequest{Term: 9}, &p); err != nil || p.Granted {
		t.Errorf("got %+v, %v", p, err)
	}
}

func TestSnapshotStateTransfer(t *testing.T) {
	t.Parallel() // mostly waits
	nodes := startThree(t, nil)
	waitConnected(t, nodes)
	from := nodes[0].newTransport(7, new(transport.Health), time.Time{}, nil)
	defer from.Close()
	to := nodes[1].newTransport(7, new(transport.Health), time.Time{}, clustertest.Snapshots(t))
	defer to.Close()
	for _, size := range []int{0, 1, 256 << 10, 3*256<<10 + 17, 8 << 20} {
		want := bytes.Repeat([]byte("snapshot"), size/8+1)[:size]
		got := make(chan []byte, 1)
		go func() {
			rpc := <-to.Consumer()
			var b bytes.Buffer
			b.ReadFrom(rpc.Reader)
			got <- b.Bytes()
			rpc.Respond(&raft.InstallSnapshotResponse{Term: 3, Success: true}, nil)
		}()
		var r raft.InstallSnapshotResponse
		q := &raft.InstallSnapshotRequest{Term: 3, LastLogIndex: 9, Size: int64(size)}
		err := from.InstallSnapshot("", raft.ServerAddress(nodes[1].id), q, &r, bytes.NewReader(want))
		if err != nil || !r.Success || r.Term != 3 {
			t.Fatalf("size %d: %+v, %v", size, r, err)
		}
		if !bytes.Equal(<-got, want) {
			t.Errorf("size %d: received wrong data", size)
		}
	}
}

func TestCanRemoveLeaderWithHealthyFollowers(t *testing.T) {
	t.Parallel() // mostly waits
	nodes := startThree(t, nil)
	groups, _ := openGroups(t, nodes, 1)
	leader := leaderOf(t, nodes, groups, 0)
	for _, n := range nodes {
		clustertest.Eventually(t, "the leader can be removed", func() bool {
			return n.CanRemove(t.Context(), groups[n][0].ID(), leader.id) == nil
		})
	}
	if err := leader.CanRebuild(t.Context(), groups[leader][0].ID()); err == nil {
		t.Error("CanRebuild succeeded without a leader on another node")
	}
}
