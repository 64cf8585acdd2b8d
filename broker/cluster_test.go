package broker

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/buffer"
	"warren/internal/simtime"
	"warren/mq"
	"warren/storage/segment"
	"warren/storage/vfs"
)

// testCluster is an in-memory cluster of real brokers. Lanes are queues, and logs commit at once on every
// live node. Tests choose leaders, disconnect lanes and crash nodes.
type testCluster struct {
	t      *testing.T
	nodes  []*testNode
	groups map[mq.GroupID]*testLog

	mu         sync.Mutex
	onFrame    func(from, to mq.NodeID, frame []byte)        // called for every frame sent; may be nil
	alterFrame func(from, to mq.NodeID, frame []byte) []byte // returns the frame to deliver instead; may be nil
	dropFrame  func(from, to mq.NodeID, frame []byte) bool   // reports whether to drop a frame; may be nil
	holdFrame  func(from, to mq.NodeID, frame []byte) bool   // reports whether the test holds a frame back; may be nil
}

type testNode struct {
	*Broker
	id         mq.NodeID
	cluster    *testCluster
	goroutines sync.WaitGroup
	buffers    buffer.Pool
	pager      *segment.Pager // nil: bodies stay in memory
	disk       *vfs.Mem       // the pager's file system

	noLease atomic.Bool // makes Lease return false for all of this node's groups

	mu             sync.Mutex
	cond           *sync.Cond
	inbox          []testFrame
	connectedTo    map[mq.NodeID]bool
	disconnectedAt map[mq.NodeID]time.Time
	crashed        bool
}

// testFrame is a frame or, if do is set, a function that runs in order with the frames.
type testFrame struct {
	from  mq.NodeID
	frame []byte
	do    func()
}

// folder returns the folder for a group's paged-out bodies.
func (n *testNode) folder(t *testing.T, g mq.GroupID) *segment.Folder {
	if n.pager == nil {
		return nil
	}
	f, err := n.pager.Folder(fmt.Sprintf("/groups/%d/segments", g))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func (n *testNode) Self() mq.NodeID { return n.id }

func (n *testNode) Peers() (out []mq.NodeID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, up := range n.connectedTo {
		if up {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out
}

func (n *testNode) Dead(id mq.NodeID) bool { return n.cluster.node(id).isCrashed() }

func (n *testNode) DisconnectedFor(id mq.NodeID) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.connectedTo[id] || id == n.id {
		return 0
	}
	return time.Since(n.disconnectedAt[id])
}

func (n *testNode) isCrashed() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.crashed
}

func (n *testNode) Send(to mq.NodeID, frame []byte) bool {
	if to != n.id {
		n.mu.Lock()
		up := n.connectedTo[to]
		n.mu.Unlock()
		if !up {
			return false
		}
	}
	if n.cluster.intercept(n.id, to, frame) {
		return true
	}
	n.cluster.node(to).enqueueFrame(testFrame{from: n.id, frame: n.cluster.applyAlterFrame(n.id, to, frame)})
	return true
}

func (n *testNode) RunDirect(send func()) { send() }

// SendOwned sends a copy, which a test may keep.
func (n *testNode) SendOwned(to mq.NodeID, frame []byte) bool {
	defer n.buffers.Put(frame)
	return n.Send(to, bytes.Clone(frame))
}

func (n *testNode) Buffers() *buffer.Pool { return &n.buffers }

// copyToPool copies b into a pooled buffer. With the race detector, released buffers are overwritten at once,
// so every test also detects use after release.
func (n *testNode) copyToPool(b []byte) []byte { return append(n.buffers.Get(len(b)), b...) }

// intercept runs the frame hooks and reports whether the frame is held or dropped.
func (h *testCluster) intercept(from, to mq.NodeID, frame []byte) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.holdFrame != nil && h.holdFrame(from, to, frame) {
		return true
	}
	if h.onFrame != nil {
		h.onFrame(from, to, frame)
	}
	return h.dropFrame != nil && h.dropFrame(from, to, frame)
}

func (h *testCluster) applyAlterFrame(from, to mq.NodeID, frame []byte) []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.alterFrame != nil {
		return h.alterFrame(from, to, frame)
	}
	return frame
}

func (n *testNode) enqueueFrame(f testFrame) {
	if f.frame != nil {
		f.frame = n.copyToPool(f.frame)
	}
	n.mu.Lock()
	n.inbox = append(n.inbox, f)
	n.cond.Signal()
	n.mu.Unlock()
}

func (n *testNode) run() {
	for {
		n.mu.Lock()
		for len(n.inbox) == 0 && !n.crashed {
			n.cond.Wait()
		}
		if n.crashed {
			n.mu.Unlock()
			return
		}
		f := n.inbox[0]
		n.inbox = n.inbox[1:]
		up := f.from == n.id || n.connectedTo[f.from]
		n.mu.Unlock()
		switch {
		case f.do != nil:
			f.do()
		case up:
			n.Frame(f.from, f.frame)
		}
	}
}

func (h *testCluster) node(id mq.NodeID) *testNode {
	for _, n := range h.nodes {
		if n.id == id {
			return n
		}
	}
	h.t.Fatalf("no node %s", id)
	return nil
}

// testLog is one group's log on all nodes.
type testLog struct {
	cluster *testCluster
	group   mq.GroupID

	mu              sync.Mutex
	entries         []peer.LogEntry
	term            uint64
	leader          mq.NodeID
	applied         map[mq.NodeID]int
	laggingNodes    map[mq.NodeID]bool // nodes that currently apply no entries
	shouldFail      func() bool        // if set, reports whether the next proposal fails without a leader change
	failAfterCommit func() bool        // if set, reports whether the next proposal commits but returns an error

	commitDelay    time.Duration
	delayedCommits []func() // in order
}

// testReplica is one node's handle on a testLog.
type testReplica struct {
	log  *testLog
	node *testNode
}

func (s testReplica) Lease() bool { return !s.node.noLease.Load() }

func (s testReplica) VerifyLeader(context.Context) error { return nil }

func (s testReplica) TransferTo(_ context.Context, node string) error {
	to := s.log.cluster.node(mq.NodeID(node))
	if to.isCrashed() {
		return errors.New("not reached")
	}
	s.log.cluster.setLeader(s.log.group, to)
	return nil
}

func (s testReplica) Propose(entry []byte, done func(any, error)) {
	l := s.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.commitDelay == 0 {
		s.commit(entry, done)
		return
	}
	l.delayedCommits = append(l.delayedCommits, func() { s.commit(entry, done) })
	time.AfterFunc(l.commitDelay, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		next := l.delayedCommits[0]
		l.delayedCommits = l.delayedCommits[1:]
		next()
	})
}

// setCommitDelay delays each later commit of a group, so that several entries are in flight.
func (h *testCluster) setCommitDelay(g mq.GroupID, d time.Duration) {
	l := h.groups[g]
	l.mu.Lock()
	defer l.mu.Unlock()
	l.commitDelay = d
}

// commit runs with the log's lock held.
func (s testReplica) commit(entry []byte, done func(any, error)) {
	l := s.log
	if l.leader != s.node.id || s.node.isCrashed() || l.shouldFail != nil && l.shouldFail() {
		done(nil, errors.New("not the leader"))
		return
	}
	l.entries = append(l.entries, peer.LogEntry{Index: uint64(len(l.entries) + 1), Term: l.term, Data: entry})
	var proposerResult any
	for _, n := range l.cluster.nodes {
		if n.isCrashed() || l.laggingNodes[n.id] {
			continue
		}
		r := l.catchUp(n)
		if n == s.node {
			proposerResult = r
		}
	}
	if l.failAfterCommit != nil && l.failAfterCommit() {
		done(nil, errors.New("commit unknown"))
		return
	}
	done(proposerResult, nil)
}

// catchUp applies a node's missing entries and returns the last result.
func (l *testLog) catchUp(n *testNode) (result any) {
	for at := l.applied[n.id]; at < len(l.entries); at++ {
		l.applied[n.id] = at + 1
		if l.group == mq.MetadataGroup {
			result = n.Metadata().Apply(l.entries[at : at+1])[0]
		} else {
			e := l.entries[at]
			e.Data = n.copyToPool(e.Data)
			e.Memory = n.buffers.Share(e.Data)
			n.Shard(l.group).Apply([]peer.LogEntry{e})
			e.Memory.Release()
		}
	}
	return result
}

// lag stops a node from applying a group's entries until catchUp is called.
func (h *testCluster) lag(g mq.GroupID, n *testNode) (catchUp func()) {
	l := h.groups[g]
	l.mu.Lock()
	defer l.mu.Unlock()
	l.laggingNodes[n.id] = true
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.laggingNodes, n.id)
		l.catchUp(n)
	})
}

// restoreFromPeer installs a snapshot of another node's replica on a follower. Like Raft, it runs between two
// entries: an entry applied between the snapshot and the restore would be lost.
func (h *testCluster) restoreFromPeer(g mq.GroupID, n, from *testNode) {
	h.t.Helper()
	l := h.groups[g]
	l.mu.Lock()
	defer l.mu.Unlock()
	snap, err := from.Shard(g).Snapshot()
	if err != nil {
		h.t.Fatal(err)
	}
	defer snap.Release()
	var b bytes.Buffer
	if _, err := snap.WriteTo(&b); err != nil {
		h.t.Fatal(err)
	}
	if err := n.Shard(g).Restore(&b); err != nil {
		h.t.Fatal(err)
	}
	l.applied[n.id] = l.applied[from.id]
}

// restoreFromOwnSnapshot simulates a restart of a follower's replica.
func (h *testCluster) restoreFromOwnSnapshot(g mq.GroupID, n *testNode) {
	h.t.Helper()
	h.restoreFromPeer(g, n, n)
}

// setLeader makes a node the leader of a group, in a new term.
func (h *testCluster) setLeader(g mq.GroupID, to *testNode) {
	l := h.groups[g]
	l.mu.Lock()
	old := l.leader
	l.term++
	l.leader = to.id
	term := l.term
	l.catchUp(to)
	l.mu.Unlock()
	if old != "" && !h.node(old).isCrashed() {
		if g == mq.MetadataGroup {
			h.node(old).Metadata().Follow()
		} else {
			h.node(old).Shard(g).Follow()
		}
	}
	if g == mq.MetadataGroup {
		to.Metadata().Lead(term)
	} else {
		to.Shard(g).Lead(term)
	}
}

// newCluster starts n nodes with the metadata group and queue groups 1..groups,
// group g led by node (g-1) mod n.
func newCluster(t *testing.T, n, groups int) *testCluster {
	t.Helper()
	return newPagingCluster(t, n, groups, 0)
}

// newPagingCluster is newCluster with nodes that keep no more than bodyMemory bytes
// of bodies in memory; 0 means all.
func newPagingCluster(t *testing.T, n, groups int, bodyMemory int64) *testCluster {
	t.Helper()
	return buildCluster(t, n, groups, bodyMemory, func(int, *Options) {})
}

// buildCluster is newPagingCluster with a hook to change each node's options.
func buildCluster(t *testing.T, n, groups int, bodyMemory int64, tune func(i int, o *Options)) *testCluster {
	t.Helper()
	h := &testCluster{t: t, groups: map[mq.GroupID]*testLog{}}
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	for i := range n {
		node := &testNode{id: mq.NodeID(fmt.Sprintf("node%d", i+1)), cluster: h, connectedTo: map[mq.NodeID]bool{}, disconnectedAt: map[mq.NodeID]time.Time{}}
		node.cond = sync.NewCond(&node.mu)
		if bodyMemory > 0 {
			node.disk = vfs.NewMem()
			node.pager = segment.NewPager(node.disk, bodyMemory, math.MaxInt64, shard.BodySense(), log)
			t.Cleanup(node.pager.Close)
		}
		o := Options{NowMs: func() int64 { return time.Now().UnixMilli() }, Log: log.With("node", node.id)}
		tune(i, &o)
		node.Broker = New(node, o)
		h.nodes = append(h.nodes, node)
	}
	var replicas []mq.NodeID
	for _, a := range h.nodes {
		replicas = append(replicas, a.id)
		for _, b := range h.nodes {
			if a != b {
				a.connectedTo[b.id] = true
				a.Fanout.PeerUp(b.id)
			}
		}
	}
	for g := range mq.GroupID(groups + 1) {
		h.groups[g] = &testLog{cluster: h, group: g, applied: map[mq.NodeID]int{}, laggingNodes: map[mq.NodeID]bool{}}
		for _, n := range h.nodes {
			if g == mq.MetadataGroup {
				n.Metadata().Start(testReplica{h.groups[g], n})
			} else {
				n.AddShard(g, n.folder(t, g)).Start(testReplica{h.groups[g], n})
			}
		}
	}
	for _, n := range h.nodes {
		n.goroutines.Go(n.run)
	}
	t.Cleanup(h.close)
	t.Cleanup(func() {
		if !t.Failed() {
			h.checkLoad(t)
		}
	})
	h.setLeader(mq.MetadataGroup, h.nodes[0])
	clusterInit := meta.ClusterInit{ClusterID: "test", DefaultUser: "guest", DefaultVHost: "/"}
	for range groups {
		clusterInit.Groups = append(clusterInit.Groups, replicas)
	}
	if _, err := h.nodes[0].Propose(t.Context(), clusterInit); err != nil {
		t.Fatal(err)
	}
	for _, n := range h.nodes {
		if err := n.BeginIncarnation(t.Context(), string(n.id), "addr"); err != nil {
			t.Fatal(err)
		}
	}
	for g := range mq.GroupID(groups) {
		h.setLeader(g+1, h.nodes[int(g)%n])
	}
	return h
}

func (h *testCluster) close() {
	for _, n := range h.nodes {
		h.crash(n)
	}
	for _, n := range h.nodes {
		n.goroutines.Wait()
	}
}

// crash stops a node permanently.
func (h *testCluster) crash(n *testNode) {
	n.mu.Lock()
	alreadyCrashed := n.crashed
	n.crashed = true
	n.cond.Broadcast()
	n.mu.Unlock()
	if alreadyCrashed {
		return
	}
	for _, other := range h.nodes {
		if other != n {
			h.disconnect(other, n)
		}
	}
	n.Broker.Close()
	for g, l := range h.groups {
		l.mu.Lock()
		if l.leader == n.id {
			l.leader = ""
		}
		l.mu.Unlock()
		if g != mq.MetadataGroup {
			n.Shard(g).Follow()
		} else {
			n.Metadata().Follow()
		}
	}
}

// disconnect breaks the connection between two nodes and drops the frames in transit.
func (h *testCluster) disconnect(a, b *testNode) {
	for _, p := range [][2]*testNode{{a, b}, {b, a}} {
		p[0].mu.Lock()
		p[0].connectedTo[p[1].id] = false
		p[0].disconnectedAt[p[1].id] = time.Now()
		p[0].mu.Unlock()
	}
	for _, p := range [][2]*testNode{{a, b}, {b, a}} {
		done := make(chan struct{})
		if p[0].isCrashed() {
			continue
		}
		p[0].enqueueFrame(testFrame{from: p[0].id, do: func() {
			p[0].dropFramesFrom(p[1].id)
			p[0].PeerDown(p[1].id)
			close(done)
		}})
		<-done
	}
}

// saveShard returns a snapshot of a replica.
func saveShard(t *testing.T, s *shard.Replica) []byte {
	t.Helper()
	snap, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Release()
	var b bytes.Buffer
	if _, err := snap.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// rawState returns the encoded state of a node's replica of a group.
func (n *testNode) rawState(t *testing.T, g mq.GroupID) []byte {
	t.Helper()
	b := saveShard(t, n.Shard(g))
	return b[9:][:binary.BigEndian.Uint64(b[1:])]
}

// state returns a copy of the state of a node's replica of a group.
func (n *testNode) state(t *testing.T, g mq.GroupID) *queue.State {
	t.Helper()
	s := queue.New()
	if err := s.Restore(n.rawState(t, g)); err != nil {
		t.Fatal(err)
	}
	return s
}

// drainInbox waits until a node has handled all frames that are queued for it.
func (n *testNode) drainInbox() {
	done := make(chan struct{})
	n.enqueueFrame(testFrame{from: n.id, do: func() { close(done) }})
	<-done
}

// dropFramesFrom discards the queued frames of a lost connection.
func (n *testNode) dropFramesFrom(from mq.NodeID) {
	n.mu.Lock()
	n.inbox = slices.DeleteFunc(n.inbox, func(f testFrame) bool { return f.do == nil && f.from == from })
	n.mu.Unlock()
}

// reconnect undoes disconnect.
func (h *testCluster) reconnect(a, b *testNode) {
	for _, p := range [][2]*testNode{{a, b}, {b, a}} {
		p[0].mu.Lock()
		p[0].connectedTo[p[1].id] = true
		p[0].mu.Unlock()
	}
	for _, p := range [][2]*testNode{{a, b}, {b, a}} {
		p[0].enqueueFrame(testFrame{from: p[0].id, do: func() { p[0].PeerUp(p[1].id) }})
	}
}

// runSimulated runs a test in simulated time, so that timeouts do not depend on the machine's load.
func runSimulated(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	simtime.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(2 * peer.ChangeWait) }) // let abandoned calls time out
		f(t)
	})
}

// captureFrame returns the last frame of a kind that is sent during do.
func (h *testCluster) captureFrame(kind byte, do func()) (frame []byte) {
	h.mu.Lock()
	h.onFrame = func(_, _ mq.NodeID, f []byte) {
		if f[0] == kind {
			frame = slices.Clone(f)
		}
	}
	h.mu.Unlock()
	do()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.onFrame = nil
	return frame
}
