package cluster

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"warren/cluster/await"
	"warren/cluster/clustertest"
	"warren/cluster/lane"
	"warren/cluster/member"
	"warren/cluster/port"
	"warren/cluster/rpc"
	"warren/internal/simtime"
	"warren/test/sim/network"
)

// laneRecorder is a lane.Handler that records events, and checks the order of PeerUp, Frame and PeerDown.
type laneRecorder struct {
	mu              sync.Mutex
	up              map[string]bool
	upCounts        map[string]int
	downCounts      map[string]int
	frames          map[string][][]byte
	orderViolations []string
	block           chan struct{} // if set, Frame waits for it
}

func newLaneRecorder() *laneRecorder {
	return &laneRecorder{up: map[string]bool{}, upCounts: map[string]int{}, downCounts: map[string]int{}, frames: map[string][][]byte{}}
}

func (r *laneRecorder) PeerUp(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.up[id] {
		r.orderViolations = append(r.orderViolations, "up while up: "+id)
	}
	r.up[id] = true
	r.upCounts[id]++
}

func (r *laneRecorder) PeerDown(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.up[id] {
		r.orderViolations = append(r.orderViolations, "down while down: "+id)
	}
	r.up[id] = false
	r.downCounts[id]++
}

func (r *laneRecorder) Frame(from string, frame []byte) {
	if r.block != nil {
		<-r.block
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.up[from] {
		r.orderViolations = append(r.orderViolations, "frame while down: "+from)
	}
	r.frames[from] = append(r.frames[from], frame)
}

func (r *laneRecorder) isUp(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.up[id]
}

func (r *laneRecorder) frameCount(id string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.frames[id])
}

func (r *laneRecorder) upCount(id string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.upCounts[id]
}

func (r *laneRecorder) checkOrder(t testing.TB) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.orderViolations {
		t.Error(f)
	}
}

// node is a Cluster under test.
type node struct {
	*Cluster
	rec *laneRecorder
	cfg Config
}

// simulatedTest is a test in runSimulated, with the machine that its nodes share.
type simulatedTest struct {
	*testing.T
	host port.Network
}

// runSimulated runs a test in simulated time, on an in-memory network. The data directories are real.
func runSimulated(t *testing.T, f func(t testing.TB)) {
	t.Helper()
	simtime.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(5 * time.Minute) }) // let the calls of stopped nodes time out
		f(simulatedTest{t, network.New(1).Host(1)})
	})
}

// networkOf returns the test's in-memory network, or the operating system's outside runSimulated.
func networkOf(t testing.TB) port.Network {
	if simulated, ok := t.(simulatedTest); ok {
		return simulated.host
	}
	return port.System{}
}

func loopbackConfig(t testing.TB) Config {
	return Config{DataDir: t.TempDir(), Listen: "127.0.0.1:0", Network: networkOf(t), HeartbeatTimeout: 3 * time.Second,
		LogFileBytes: 1 << 20, // a restart reads the whole file
		Fatal:        func(err error) { t.Errorf("fatal: %v", err) }}
}

// startNode starts a node. prepare, if not nil, runs before networking starts.
func startNode(t testing.TB, cfg Config, prepare func(*Cluster)) *node {
	t.Helper()
	return startNodeWithLog(t, cfg, clustertest.Log(t), prepare)
}

func startNodeWithLog(t testing.TB, cfg Config, log *slog.Logger, prepare func(*Cluster)) *node {
	t.Helper()
	c, err := New(cfg, log)
	if err != nil {
		t.Fatal(err)
	}
	n := &node{Cluster: c, rec: newLaneRecorder(), cfg: cfg}
	c.Handle(n.rec)
	if prepare != nil {
		prepare(c)
	}
	if err := c.Start(t.Context()); err != nil {
		c.Close(t.Context())
		t.Fatal(err)
	}
	t.Cleanup(func() { n.stop(t) })
	return n
}

func (n *node) stop(t testing.TB) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), clustertest.Timeout)
	defer cancel()
	if err := n.Close(ctx); err != nil {
		t.Errorf("close: %v", err)
	}
	n.rec.checkOrder(t)
}

// crash stops a node as kill -9 would: the port and the connections close first.
func (n *node) crash(t testing.TB) {
	t.Helper()
	n.port.Abort()
	n.stopRaft()
	n.cancel()
}

// stopRaft stops the groups' Raft without a leadership transfer.
func (n *node) stopRaft() {
	for _, g := range n.groups.all() {
		g.Abort()
	}
}

func (n *node) waitFormed(t testing.TB) member.Formation {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), clustertest.Timeout)
	defer cancel()
	f, err := n.WaitFormed(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// startThreeNodes starts three nodes that bootstrap a cluster.
func startThreeNodes(t testing.TB, change func(*Config)) []*node {
	t.Helper()
	return startThreeNodesWith(t, change, nil)
}

func startThreeNodesWith(t testing.TB, change func(*Config), prepare func(*Cluster)) []*node {
	t.Helper()
	var nodes []*node
	var join []string
	for range 3 {
		cfg := loopbackConfig(t)
		cfg.BootstrapExpect = 3
		cfg.Join = slices.Clone(join)
		if change != nil {
			change(&cfg)
		}
		n := startNode(t, cfg, prepare)
		join = append(join, n.Advertised())
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		n.waitFormed(t)
	}
	return nodes
}

func waitConnected(t testing.TB, nodes []*node) {
	t.Helper()
	clustertest.Eventually(t, "all lanes and lifelines to be connected", func() bool {
		for _, a := range nodes {
			for _, b := range nodes {
				if !a.rec.isUp(b.id) || a != b && !a.lifelines.IsConnected(b.id) {
					return false
				}
			}
		}
		return true
	})
}

func TestThreeNodesFormOneCluster(t *testing.T) {
	begin := time.Now()
	nodes := startThreeNodes(t, nil)
	t.Logf("formed after %s", time.Since(begin))
	first := nodes[0].waitFormed(t)
	if !first.Bootstrap || first.Join || len(first.InitialMembers) != 3 || !slices.IsSorted(first.InitialMembers) {
		t.Errorf("formation %+v", first)
	}
	for _, n := range nodes {
		if f := n.waitFormed(t); f.ClusterID != first.ClusterID || !slices.Equal(f.InitialMembers, first.InitialMembers) {
			t.Errorf("got %+v, want %+v", f, first)
		}
	}
	waitConnected(t, nodes)
	t.Logf("connected after %s", time.Since(begin))
}

func TestFramesArriveInOrderIncludingLoopback(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, nil)
		waitConnected(t, nodes)
		const frames = 5000
		for i := range frames {
			for _, to := range nodes {
				f := make([]byte, 8+(i%5)*700)
				binary.BigEndian.PutUint64(f, uint64(i))
				if !nodes[1].Send(to.id, f) {
					t.Fatalf("send %d to %s refused", i, to.id)
				}
			}
		}
		for _, to := range nodes {
			clustertest.Eventually(t, "all frames have arrived", func() bool { return to.rec.frameCount(nodes[1].id) == frames })
			to.rec.mu.Lock()
			for i, f := range to.rec.frames[nodes[1].id] {
				if got := binary.BigEndian.Uint64(f); got != uint64(i) || len(f) != 8+(i%5)*700 {
					t.Fatalf("frame %d is number %d of %d bytes", i, got, len(f))
				}
			}
			to.rec.mu.Unlock()
		}
	})
}

func TestLaneReconnectsOnBothSides(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, nil)
		waitConnected(t, nodes)
		a, b := nodes[0], nodes[1]
		for range 3 {
			upsAtA, upsAtB := a.rec.upCount(b.id), b.rec.upCount(a.id)
			a.lanes.Disconnect(b.id)
			clustertest.Eventually(t, "the lane has reconnected on both nodes", func() bool { return a.rec.upCount(b.id) > upsAtA && b.rec.upCount(a.id) > upsAtB })
			framesBefore := b.rec.frameCount(a.id)
			clustertest.Eventually(t, "a frame on the new lane", func() bool {
				a.Send(b.id, []byte("again"))
				return b.rec.frameCount(a.id) > framesBefore
			})
		}
		if a.HasCrashed(b.id) || b.HasCrashed(a.id) {
			t.Error("a disconnection was reported as a crash")
		}
	})
}

func TestLargeFrame(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		big := make([]byte, 20<<20)
		for i := range big {
			big[i] = byte(i * 7)
		}
		want := slices.Clone(big)
		nodes := startThreeNodes(t, nil)
		waitConnected(t, nodes)
		if !nodes[0].Send(nodes[1].id, big) {
			t.Fatal("Send refused the frame")
		}
		clustertest.Eventually(t, "the frame has arrived", func() bool { return nodes[1].rec.frameCount(nodes[0].id) == 1 })
		nodes[1].rec.mu.Lock()
		defer nodes[1].rec.mu.Unlock()
		if !slices.Equal(nodes[1].rec.frames[nodes[0].id][0], want) {
			t.Error("the frame was corrupted")
		}
		if nodes[0].Send(nodes[1].id, make([]byte, lane.FrameBytesMax+1)) {
			t.Error("a frame above the limit was accepted")
		}
	})
}

func TestCrashDetectedImmediately(t *testing.T) {
	nodes := startThreeNodes(t, nil)
	waitConnected(t, nodes)
	begin := time.Now()
	nodes[2].crash(t)
	for _, n := range nodes[:2] {
		clustertest.Eventually(t, "the crash to be detected", func() bool { return n.HasCrashed(nodes[2].id) && !n.rec.isUp(nodes[2].id) })
		if n.HasCrashed(nodes[0].id) || n.HasCrashed(nodes[1].id) {
			t.Error("a live node is reported as dead")
		}
	}
	t.Logf("noticed after %s", time.Since(begin))
}

func TestRestartOnAnotherPort(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, nil)
		waitConnected(t, nodes)
		for i := range nodes {
			n := nodes[i]
			clustertest.Eventually(t, "the members' addresses to be saved", func() bool {
				for _, other := range nodes {
					if other != n && n.identity.Get().Members[other.id] != other.Advertised() {
						return false
					}
				}
				return true
			})
			n.crash(t)
			n.stop(t)
			cfg := n.cfg
			cfg.Join = nil // use only the addresses in node.json
			restarted := startNode(t, cfg, nil)
			if f := restarted.waitFormed(t); restarted.id != n.id || f.Join || f.ClusterID != nodes[0].identity.Get().ClusterID {
				t.Errorf("restarted with id %s and formation %+v", restarted.id, f)
			}
			nodes[i] = restarted
			waitConnected(t, nodes)
		}
	})
}

func TestFourthNodeJoins(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		var leader string
		var requests sync.Map
		cfgs := []Config{loopbackConfig(t), loopbackConfig(t), loopbackConfig(t)}
		var nodes []*node
		for i := range cfgs {
			cfgs[i].BootstrapExpect = 3
			for _, n := range nodes {
				cfgs[i].Join = append(cfgs[i].Join, n.Advertised())
			}
			nodes = append(nodes, startNode(t, cfgs[i], func(c *Cluster) {
				c.OnJoin(func(_ context.Context, joiner member.Joiner) error {
					if c.id != leader {
						return &member.Redirect{ID: leader}
					}
					requests.Store(joiner.ID, joiner.Name+" "+joiner.Addr)
					return nil
				})
				leader = max(leader, c.id)
			}))
		}
		for _, n := range nodes {
			n.waitFormed(t)
		}
		cfg := loopbackConfig(t)
		cfg.Name = "fourth"
		cfg.Join = []string{nodes[0].Advertised()}
		fourth := startNode(t, cfg, nil)
		f := fourth.waitFormed(t)
		if !f.Join || f.Bootstrap || f.ClusterID != nodes[0].waitFormed(t).ClusterID {
			t.Errorf("formation %+v", f)
		}
		if v, _ := requests.Load(fourth.id); v != "fourth "+fourth.Advertised() {
			t.Errorf("the leader's join request = %q", v)
		}
		waitConnected(t, append(nodes, fourth))
	})
}

func TestJoinerAddressIsSaved(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		first := startNode(t, loopbackConfig(t), func(c *Cluster) {
			c.OnJoin(func(_ context.Context, joiner member.Joiner) error {
				clustertest.Eventually(t, "the joiner's address to be known before it is a member", func() bool { return len(c.addresses.Find(joiner.ID)) > 0 })
				await.For(t.Context(), time.Second)
				return nil
			})
		})
		first.waitFormed(t)
		cfg := loopbackConfig(t)
		cfg.Join = []string{first.Advertised()}
		joinedNode := startNode(t, cfg, nil)
		clustertest.Eventually(t, "the joiner's address in node.json", func() bool { return first.identity.Get().Members[joinedNode.ID()] == joinedNode.Advertised() })
	})
}

func TestCall(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		cfg := loopbackConfig(t)
		a := startNode(t, cfg, func(c *Cluster) {
			c.OnCall(rpc.KindNode.Number(), func(_ context.Context, from string, req []byte) ([]byte, error) {
				if len(req) == 0 {
					return nil, fmt.Errorf("nothing asked")
				}
				return append([]byte(from+" said "), req...), nil
			})
			c.OnJoin(func(context.Context, member.Joiner) error { return nil })
		})
		a.waitFormed(t)
		cfg = loopbackConfig(t)
		cfg.Join = []string{a.Advertised()}
		b := startNode(t, cfg, nil)
		b.waitFormed(t)
		got, err := b.Call(t.Context(), a.id, rpc.KindNode.Number(), []byte("hi"))
		if err != nil || string(got) != b.id+" said hi" {
			t.Errorf("got %q, %v", got, err)
		}
		if _, err := b.Call(t.Context(), a.id, rpc.KindNode.Number(), nil); err == nil || err.Error() != "nothing asked" {
			t.Errorf("got %v, want the handler's error", err)
		}
		if _, err := b.Call(t.Context(), a.id, rpc.KindNode.Number()+1, nil); err == nil {
			t.Error("a call of an unknown kind succeeded")
		}
		if got, err := a.Call(t.Context(), a.id, rpc.KindNode.Number(), []byte("me")); err != nil || string(got) != a.id+" said me" {
			t.Errorf("call to the node itself = %q, %v", got, err)
		}
	})
}

func TestDataDirectoryIsLocked(t *testing.T) {
	n := startNode(t, loopbackConfig(t), nil)
	if _, err := New(n.cfg, clustertest.Log(t)); err == nil {
		t.Error("New succeeded on a locked data directory")
	}
}

func startNodeWithLogBuffer(t testing.TB, cfg Config, w *clustertest.LogBuffer) *node {
	t.Helper()
	return startNodeWithLog(t, cfg, slog.New(slog.NewTextHandler(w, nil)), nil)
}
