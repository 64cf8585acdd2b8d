package brokertest

import (
	"cmp"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"testing"
	"time"

	"warren/broker"
	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/internal/wallclock"
	"warren/mq"
	"warren/storage/segment"
	"warren/storage/vfs"
)

// Cluster is an in-memory cluster of real brokers. Lanes are queues, and logs commit at once on every
// live node. Tests choose leaders, disconnect lanes and crash nodes.
type Cluster struct {
	T      *testing.T
	Nodes  []*Node
	Groups map[mq.GroupID]*Log

	Mu         sync.Mutex
	OnFrame    func(from, to mq.NodeID, frame []byte)        // called for every frame sent; may be nil
	AlterFrame func(from, to mq.NodeID, frame []byte) []byte // returns the frame to deliver instead; may be nil
	DropFrame  func(from, to mq.NodeID, frame []byte) bool   // reports whether to drop a frame; may be nil
	HoldFrame  func(from, to mq.NodeID, frame []byte) bool   // reports whether the test holds a frame back; may be nil
}

// Node returns the node with an ID.
func (h *Cluster) Node(id mq.NodeID) *Node {
	for _, n := range h.Nodes {
		if n.ID == id {
			return n
		}
	}
	h.T.Fatalf("no node %s", id)
	return nil
}

// NewCluster starts n nodes with the metadata group and queue groups 1..groups,
// group g led by node (g-1) mod n. Like a real new cluster, it has the newest feature level and the trash.
func NewCluster(t *testing.T, n, groups int) *Cluster {
	t.Helper()
	return NewPagingCluster(t, n, groups, 0)
}

// WithCluster runs a test in simulated time on three nodes that know their leaders.
func WithCluster(t *testing.T, groups int, test func(t *testing.T, h *Cluster)) {
	t.Helper()
	RunSimulated(t, func(t *testing.T) {
		h := NewCluster(t, 3, groups)
		h.AwaitLeaders(t)
		test(t, h)
	})
}

// NewPagingCluster is NewCluster with nodes that keep no more than bodyMemory bytes
// of bodies in memory; 0 means all.
func NewPagingCluster(t *testing.T, n, groups int, bodyMemory int64) *Cluster {
	t.Helper()
	return BuildCluster(t, n, groups, bodyMemory, func(int, *broker.Options) {})
}

// BuildCluster is NewPagingCluster with a hook to change each node's options.
func BuildCluster(t *testing.T, n, groups int, bodyMemory int64, tune func(i int, o *broker.Options)) *Cluster {
	t.Helper()
	h := &Cluster{T: t, Groups: map[mq.GroupID]*Log{}}
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	level := meta.LevelNewest
	for i := range n {
		node := &Node{ID: mq.NodeID(fmt.Sprintf("node%d", i+1)), Cluster: h, ConnectedTo: map[mq.NodeID]bool{}, DisconnectedAt: map[mq.NodeID]time.Time{}}
		node.Cond = sync.NewCond(&node.Mu)
		if bodyMemory > 0 {
			node.disk = vfs.NewMem()
			node.Pager = segment.NewPager(node.disk, bodyMemory, math.MaxInt64, shard.BodySense(), log)
			t.Cleanup(node.Pager.Close)
			node.TransientPager = segment.NewScratchPager(node.disk, segment.Scratch{Dir: transientDir}, segment.Limits{CacheBytes: bodyMemory}, shard.BodySense(), log)
			t.Cleanup(node.TransientPager.Close)
		}
		o := broker.Options{Clock: wallclock.Func(func() int64 { return time.Now().UnixMilli() }), Log: log.With("node", node.ID), TransientPager: node.TransientPager}
		tune(i, &o)
		level = min(level, cmp.Or(o.Level, level)) // a cluster has the level of its oldest build
		node.Broker = broker.New(node, o)
		h.Nodes = append(h.Nodes, node)
	}
	var replicas []mq.NodeID
	for _, a := range h.Nodes {
		replicas = append(replicas, a.ID)
		for _, b := range h.Nodes {
			if a != b {
				a.ConnectedTo[b.ID] = true
				a.Fanout.PeerUp(b.ID)
			}
		}
	}
	for g := range mq.GroupID(groups + 1) {
		h.Groups[g] = &Log{Cluster: h, Group: g, Applied: map[mq.NodeID]int{}, LaggingNodes: map[mq.NodeID]bool{}}
		for _, n := range h.Nodes {
			if g == mq.MetadataGroup {
				n.Metadata().Start(Replica{h.Groups[g], n})
			} else {
				n.AddShard(g, n.folder(t, g)).Start(Replica{h.Groups[g], n})
			}
		}
	}
	for _, n := range h.Nodes {
		n.Start()
	}
	t.Cleanup(h.close)
	t.Cleanup(func() {
		if !t.Failed() {
			h.checkLoad(t)
		}
	})
	h.SetLeader(mq.MetadataGroup, h.Nodes[0])
	clusterInit := meta.ClusterInit{ClusterID: "test", DefaultUser: "guest", DefaultVHost: "/"}
	for range groups {
		clusterInit.Groups = append(clusterInit.Groups, replicas)
	}
	if _, err := h.Nodes[0].Propose(t.Context(), append(h.Nodes[0].View().PrepareCluster(level, nil), clusterInit)...); err != nil {
		t.Fatal(err)
	}
	for _, n := range h.Nodes {
		if err := n.BeginIncarnation(t.Context(), string(n.ID), "addr"); err != nil {
			t.Fatal(err)
		}
	}
	for g := range mq.GroupID(groups) {
		h.SetLeader(g+1, h.Nodes[int(g)%n])
	}
	return h
}

func (h *Cluster) close() {
	for _, n := range h.Nodes {
		h.Crash(n)
	}
	for _, n := range h.Nodes {
		n.Goroutines.Wait()
	}
}

// Crash stops a node permanently.
func (h *Cluster) Crash(n *Node) {
	n.Mu.Lock()
	alreadyCrashed := n.crashed
	n.crashed = true
	n.Cond.Broadcast()
	n.Mu.Unlock()
	if alreadyCrashed {
		return
	}
	for _, other := range h.Nodes {
		if other != n {
			h.Disconnect(other, n)
		}
	}
	n.stopTasks()
	n.Broker.Close()
	for g, l := range h.Groups {
		l.Mu.Lock()
		if l.Leader == n.ID {
			l.Leader = ""
		}
		l.Mu.Unlock()
		if g != mq.MetadataGroup {
			n.Shard(g).Follow()
		} else {
			n.Metadata().Follow()
		}
	}
}

// Disconnect breaks the connection between two nodes and drops the frames in transit.
func (h *Cluster) Disconnect(a, b *Node) {
	for _, p := range [][2]*Node{{a, b}, {b, a}} {
		p[0].Mu.Lock()
		p[0].ConnectedTo[p[1].ID] = false
		p[0].DisconnectedAt[p[1].ID] = time.Now()
		p[0].Mu.Unlock()
	}
	for _, p := range [][2]*Node{{a, b}, {b, a}} {
		done := make(chan struct{})
		if p[0].IsCrashed() {
			continue
		}
		p[0].EnqueueFrame(Frame{From: p[0].ID, Do: func() {
			p[0].dropFramesFrom(p[1].ID)
			p[0].PeerDown(p[1].ID)
			close(done)
		}})
		<-done
	}
}

// Reconnect undoes Disconnect.
func (h *Cluster) Reconnect(a, b *Node) {
	for _, p := range [][2]*Node{{a, b}, {b, a}} {
		p[0].Mu.Lock()
		p[0].ConnectedTo[p[1].ID] = true
		p[0].Mu.Unlock()
	}
	for _, p := range [][2]*Node{{a, b}, {b, a}} {
		p[0].EnqueueFrame(Frame{From: p[0].ID, Do: func() { p[0].PeerUp(p[1].ID) }})
	}
}

// AwaitLeaders waits until every node knows the groups' leaders, so that it places queues in the groups that
// it leads.
func (h *Cluster) AwaitLeaders(t *testing.T) {
	t.Helper()
	testwait.For(t, "leaders", func() bool {
		for g := range h.Groups {
			for _, n := range h.Nodes {
				if _, _, known := n.Leader(g); !known {
					return false
				}
			}
		}
		return true
	})
}

// NewSplitCluster returns a cluster whose first node leads the metadata group, and whose second leads group 1.
func NewSplitCluster(t *testing.T, n int) *Cluster {
	t.Helper()
	h := NewCluster(t, n, 1)
	h.SetLeader(1, h.Nodes[1])
	return h
}
