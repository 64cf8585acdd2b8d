package raftgroup

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/transport"
	"warren/internal/budget"
	"warren/internal/buffer"
	"warren/internal/testwait"
	"warren/storage/raftlog"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

// memNet connects the replicas of a test through channels.
type memNet struct {
	mu           sync.Mutex
	nodes        map[string]*memTransport
	disconnected map[string]bool
	openGroups   map[string]*Group // for reports
	// startPromise is how long a newly opened node withholds its vote, and heartbeat is the groups' heartbeat
	// timeout.
	startPromise, heartbeat time.Duration
	exitedNodes             map[string]bool
	// onScanned, if set, is called when Raft has finished its initial log scan.
	onScanned func()
	// extraLastIndex is added to the last index in reports.
	extraLastIndex uint64
	// mutedID is the id of a node whose responses to AppendEntries are lost.
	mutedID atomic.Value
	// hungID is the id of a node that responds to heartbeats, but not to replication requests.
	hungID atomic.Value
}

func (n *memNet) setGroup(id string, g *Group) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.openGroups[id] = g
}

// memTransport extends Raft's in-memory transport to implement Transport.
type memTransport struct {
	*raft.InmemTransport
	net    *memNet
	id     string
	health *transport.Health
	rpcs   chan raft.RPC
	closed chan struct{}
	// onSendAhead, if set, is called with the entries passed to SendAhead.
	onSendAhead  func(entries []*raft.Log)
	once         sync.Once
	pacer        atomic.Pointer[transport.Pacer]
	notifier     transport.CommitNotifier
	promise      *transport.VotePromise
	injected     chan raft.RPC
	lastAccepted sync.Map // by follower: the term and the last index of its latest request, if that succeeded
}

// serve filters incoming requests as the real transport does.
func (t *memTransport) serve() {
	for {
		select {
		case rpc := <-t.InmemTransport.Consumer():
			if r, refused := t.health.CheckRequest(rpc.Command, raft.RPCHeader{}); refused {
				rpc.Respond(r.Response, r.Error)
				continue
			}
			rpc.Command = cloneCommand(rpc.Command)
			t.promise.Observe(senderOf(rpc.Command), rpc.Command)
			if r, handled := t.promise.Enforce(rpc.Command, raft.RPCHeader{}); handled {
				rpc.Respond(r.Response, r.Error)
				continue
			}
			t.forward(rpc)
		case rpc := <-t.injected:
			t.forward(rpc)
		case <-t.closed:
			return
		}
	}
}

// SetHeartbeatHandler is Raft's last call before it runs.
func (t *memTransport) SetHeartbeatHandler(f func(raft.RPC)) {
	t.InmemTransport.SetHeartbeatHandler(f)
	if t.net.onScanned != nil {
		t.net.onScanned()
	}
}

func (t *memTransport) Consumer() <-chan raft.RPC { return t.rpcs }

func (t *memTransport) Close() error {
	t.once.Do(func() { close(t.closed) })
	return t.InmemTransport.Close()
}

func (t *memTransport) RequestVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	if !t.health.MayLead() {
		return transport.ErrMustNotLead
	}
	return t.InmemTransport.RequestVote(id, to, t.promise.OutgoingRequest(*q), r)
}

func (t *memTransport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	if !t.health.MayLead() {
		return transport.ErrMustNotLead
	}
	return t.InmemTransport.RequestPreVote(id, to, q, r)
}

// AppendEntries reports successes to the notifier, as the real transport does.
func (t *memTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	isReplication := len(a.Entries) > 0 || a.PrevLogEntry > 0
	if isReplication && t.net.hungID.Load() == string(to) {
		t.lastAccepted.Delete(string(to))
		<-t.closed
	}
	err := t.InmemTransport.AppendEntries(id, to, a, r)
	if t.net.mutedID.Load() == string(to) {
		err = clustertest.Err
	}
	if err == nil && r.Success && r.Term == a.Term {
		t.notifier.RecordSuccess(string(to), a)
		if isReplication {
			t.lastAccepted.Store(string(to), [2]uint64{a.Term, a.PrevLogEntry + uint64(len(a.Entries))})
		}
	} else if isReplication {
		t.lastAccepted.Delete(string(to))
	}
	return err
}

func (t *memTransport) Progress(follower string, term uint64) (match uint64, accepts bool) {
	stored, _ := t.lastAccepted.Load(follower)
	last, _ := stored.([2]uint64)
	return last[1], last[0] == term
}

func (t *memTransport) AnnounceCommit(n transport.CommitNotice) { t.notifier.Announce(n) }

func (t *memTransport) sendNotice(to string, a *raft.AppendEntriesRequest) (bool, error) {
	a.RPCHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.id), Addr: []byte(t.id)}
	var r raft.AppendEntriesResponse
	err := t.InmemTransport.AppendEntries(raft.ServerID(to), raft.ServerAddress(to), a, &r)
	return r.Success, err
}

func (t *memTransport) Lease(uint64, []string, string, time.Duration) bool { return true }

// forward passes a request to Raft as the real transport does.
func (t *memTransport) forward(rpc raft.RPC) {
	if a, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		clone := *a // copy: the sender may send it to others
		rpc.Command = &clone
	}
	closed := false
	r := t.pacer.Load().Forward(rpc, func(rpc raft.RPC) (r raft.RPCResponse) {
		resp := make(chan raft.RPCResponse, 1)
		rpc.RespChan = resp
		select {
		case t.rpcs <- rpc:
		case <-t.closed:
		}
		select {
		case r = <-resp:
		case <-t.closed:
			closed = true
		}
		return r
	})
	if !closed {
		t.promise.RecordResponse(rpc.Command, r)
		rpc.RespChan <- r
	}
}

func (t *memTransport) SetPacer(p *transport.Pacer) { t.pacer.Store(p) }

// cloneCommand copies a vote request, so that the receiver can modify it.
func cloneCommand(cmd any) any {
	switch c := cmd.(type) {
	case *raft.RequestVoteRequest:
		v := *c
		return &v
	case *raft.RequestPreVoteRequest:
		v := *c
		return &v
	}
	return cmd
}

func senderOf(cmd any) string {
	if h, ok := cmd.(raft.WithRPCHeader); ok {
		return string(h.GetRPCHeader().ID)
	}
	return ""
}

func (t *memTransport) Promise() *transport.VotePromise { return t.promise }

func (t *memTransport) Inject(cmd any) {
	select {
	case t.injected <- raft.RPC{Command: cmd, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-t.closed:
	}
}

// TimeoutNow is like the real transport's, without the lease.
func (t *memTransport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, q *raft.TimeoutNowRequest, r *raft.TimeoutNowResponse) error {
	t.promise.RecordTransfer()
	return t.InmemTransport.TimeoutNow(id, to, q, r)
}

// AppendEntriesPipeline is not supported, as in the real transport.
func (t *memTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// SkipDelay does nothing: no follower is spare.
func (t *memTransport) SkipDelay() {}

func (t *memTransport) Replicated(uint64) uint64 { return 1 }

func (t *memTransport) MemoryOf(*raft.Log) *buffer.Shared { return nil }

func (t *memTransport) Recycle(upTo uint64, uncache func(uint64), _ func() uint64) { uncache(upTo) }

// SendAhead sends nothing: Raft's own requests follow.
func (t *memTransport) SendAhead(entries []*raft.Log, _ uint64) {
	if t.onSendAhead != nil {
		t.onSendAhead(entries)
	}
}

func (n *memNet) join(id string, s *transport.Health) *memTransport {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, in := raft.NewInmemTransportWithTimeout(raft.ServerAddress(id), 500*time.Millisecond)
	t := &memTransport{InmemTransport: in, net: n, id: id, health: s, rpcs: make(chan raft.RPC), closed: make(chan struct{}), injected: make(chan raft.RPC, 8)}
	t.promise = transport.NewVotePromise(n.heartbeat, time.Time{}, n.hasExited)
	t.promise.ShortLeases = func() bool { return true }
	t.promise.PriorUntil = time.Now().Add(n.startPromise)
	t.notifier.Send = t.sendNotice
	go t.serve()
	n.nodes[id] = t
	n.connect()
	return t
}

func (n *memNet) hasExited(id string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.exitedNodes[id]
}

// isolate disconnects or reconnects a node.
func (n *memNet) isolate(id string, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.disconnected[id] = cut
	n.connect()
}

// cutLink disconnects two nodes from each other only.
func (n *memNet) cutLink(a, b string) { n.isolate(a+b, true) }

func (n *memNet) connect() {
	for a, t := range n.nodes {
		for b, u := range n.nodes {
			if a == b {
				continue
			}
			if n.disconnected[a] || n.disconnected[b] || n.disconnected[a+b] || n.disconnected[b+a] {
				t.Disconnect(raft.ServerAddress(b))
			} else {
				t.Connect(raft.ServerAddress(b), u.InmemTransport)
			}
		}
	}
}

// journal is a Machine that records its entries and role changes.
type journal struct {
	clustertest.Journal
	applyGate <-chan struct{}
}

func (j *journal) Apply(batch []Entry) []any {
	if j.applyGate != nil {
		<-j.applyGate
	}
	j.Mu.Lock()
	defer j.Mu.Unlock()
	results := make([]any, len(batch))
	for i, e := range batch {
		results[i] = j.AppendLocked(e.Index, e.Data)
	}
	return results
}

func (j *journal) Snapshot() (Snapshot, error) { return j.Capture(), nil }

// memNode is one member of a memCluster.
type memNode struct {
	id      string
	dir     string
	machine *journal
	group   *Group // nil while it is down
	fatal   chan error
	wal     *raftlog.WAL // open while the node is up, if the cluster has wal
	// copies counts the calls of saveCopy, which fail while diskFull is set.
	copies   atomic.Int32
	diskFull atomic.Bool
}

// memCluster is one group on several nodes in one process.
type memCluster struct {
	t     testing.TB
	net   *memNet
	opts  Options
	wal   bool // use a WAL instead of a Bolt file
	nodes []*memNode

	heartbeat  time.Duration
	cache      int64           // cache size in bytes; 0: the default, -1: none
	memory     *budget.Account // of all nodes; may be nil
	aheadLimit int64           // apply-ahead limit in bytes; 0: the default
	applyGate  chan struct{}   // if set, each Apply call first receives from it
	// wrapMachine, if set, returns the Machine to use instead of the node's journal.
	wrapMachine func(n *memNode) Machine
}

const testGroup = 5

// newMemCluster prepares n nodes, of which the first initial are the group's initial members.
func newMemCluster(t testing.TB, n, initial int, meta bool) *memCluster {
	c := &memCluster{t: t, wal: !meta, heartbeat: time.Second, net: &memNet{nodes: map[string]*memTransport{}, disconnected: map[string]bool{}, exitedNodes: map[string]bool{}, openGroups: map[string]*Group{}}, opts: Options{Meta: meta}}
	for i := range n {
		id := string(rune('a' + i))
		if i < initial {
			c.opts.Bootstrap = append(c.opts.Bootstrap, id)
		}
		c.nodes = append(c.nodes, &memNode{id: id, dir: t.TempDir(), fatal: make(chan error, 8)})
	}
	return c
}

// startMemCluster starts a memCluster that runs until the end of the test, and returns it with its leader.
func startMemCluster(t *testing.T, n, initial int, meta bool) (c *memCluster, leader *memNode) {
	t.Helper()
	c = newMemCluster(t, n, initial, meta)
	c.start()
	t.Cleanup(c.stop)
	return c, c.leader()
}

func (c *memCluster) open(n *memNode) error {
	n.machine = &journal{applyGate: c.applyGate}
	o := c.opts
	if !slices.Contains(o.Bootstrap, n.id) {
		o.Bootstrap = nil
	}
	log := slog.New(slog.DiscardHandler)
	if testing.Verbose() && os.Getenv("RAFT_LOG") != "" {
		log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("node", n.id)
	}
	c.net.mu.Lock()
	c.net.heartbeat = c.heartbeat
	c.net.mu.Unlock()
	n.openWAL(c.t, c.wal, c.cache)
	var m Machine = n.machine
	if c.wrapMachine != nil {
		m = c.wrapMachine(n)
	}
	g, err := Open(c.t.Context(), Environment{
		Node: n.id, Folder: Folder(n.dir), Log: log,
		Fatal:     func(err error) { n.fatal <- err },
		Heartbeat: c.heartbeat, CacheMax: c.cache, aheadMax: c.aheadLimit, Memory: c.memory,
		WAL:       n.wal,
		Report:    c.report,
		SaveCopy:  n.saveCopy,
		Terms:     func(ctx context.Context, _ uint64) (uint64, error) { return c.newestTerm(ctx, n.id) },
		Transport: func(_ uint64, s *transport.Health, _ *snapshot.Store) Transport { return c.net.join(n.id, s) },
	}, testGroup, m, o)
	n.group = g
	c.net.setGroup(n.id, g)
	if err != nil {
		n.closeWAL(c.t)
	}
	return err
}

// report returns a reachable node's Report.
func (c *memCluster) report(_ context.Context, id string, _ uint64) (Report, error) {
	c.net.mu.Lock()
	g, cut, extra := c.net.openGroups[id], c.net.disconnected[id], c.net.extraLastIndex
	c.net.mu.Unlock()
	if g == nil || cut {
		return Report{}, clustertest.Err
	}
	r, err := g.Report()
	r.lastIndex += extra
	return r, err
}

// newestTerm returns the newest term of all other nodes, like Cluster.newestTerm.
func (c *memCluster) newestTerm(ctx context.Context, self string) (term uint64, err error) {
	for _, n := range c.nodes {
		if n.id == self {
			continue
		}
		r, err := c.report(ctx, n.id, testGroup)
		if err != nil {
			return 0, err
		}
		term = max(term, r.Term)
	}
	return term, nil
}

func (n *memNode) openWAL(t testing.TB, enabled bool, cache int64) {
	t.Helper()
	if !enabled {
		return
	}
	w, err := raftlog.OpenWAL(vfs.OS{}, filepath.Join(n.dir, "wal"), raftlog.Options{
		Log: slog.New(slog.DiscardHandler), Fatal: func(err error) { n.fatal <- err }, FileBytes: 1 << 20, CacheBytes: cache,
	})
	if err != nil {
		t.Fatal(err)
	}
	n.wal = w
}

func (n *memNode) closeWAL(t testing.TB) {
	t.Helper()
	if n.wal == nil {
		return
	}
	if err := n.wal.Close(); err != nil {
		t.Errorf("close the log of %s: %v", n.id, err)
	}
	n.wal = nil
}

func (c *memCluster) start() {
	c.t.Helper()
	for _, n := range c.nodes {
		if err := c.open(n); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *memCluster) stop() {
	c.t.Helper()
	for _, n := range c.nodes {
		c.close(n)
	}
	clustertest.Pause(time.Minute) // Raft leaves calls running until their timeouts
}

func (c *memCluster) close(n *memNode) {
	c.t.Helper()
	if n.group == nil {
		return
	}
	c.net.setGroup(n.id, nil)
	if err := n.group.Close(c.t.Context()); err != nil {
		c.t.Errorf("close %s: %v", n.id, err)
	}
	n.closeWAL(c.t)
	n.group = nil
}

// eventually waits on the fake clock until f returns true.
func (c *memCluster) eventually(what string, f func() bool) {
	c.t.Helper()
	testwait.For(c.t, what, f)
}

// newConvergedCluster starts a cluster of three whose replicas have the same ten entries. The caller stops
// it.
func newConvergedCluster(t testing.TB) (c *memCluster, leader *memNode) {
	c = newMemCluster(t, 3, 3, false)
	c.start()
	leader = c.leader()
	c.mustProposeMany(leader, "e", 10)
	c.waitConverged(leader)
	return c, leader
}

// leader waits for a node whose Machine leads.
func (c *memCluster) leader(candidates ...*memNode) (leader *memNode) {
	c.t.Helper()
	if len(candidates) == 0 {
		candidates = c.nodes
	}
	c.eventually("a leader", func() bool {
		for _, n := range candidates {
			if n.group == nil {
				continue
			}
			r := n.group.raft.Load() // Raft learns of a lost leadership first
			if _, ok := n.group.LeadingTerm(); ok && r != nil && r.State() == raft.Leader {
				leader = n
				return true
			}
		}
		return false
	})
	return leader
}

func (c *memCluster) others(except *memNode) (others []*memNode) {
	for _, n := range c.nodes {
		if n != except {
			others = append(others, n)
		}
	}
	return others
}

// propose proposes one entry and waits for its result.
func propose(g *Group, text string) (any, error) {
	type outcome struct {
		result any
		err    error
	}
	done := make(chan outcome, 1)
	g.Propose([]byte(text), func(r any, err error) { done <- outcome{r, err} })
	a := <-done
	return a.result, a.err
}

func (c *memCluster) mustPropose(n *memNode, text string) {
	c.t.Helper()
	if _, err := propose(n.group, text); err != nil {
		c.t.Fatalf("propose %q: %v", text, err)
	}
}

func (c *memCluster) mustProposeMany(n *memNode, prefix string, count int) {
	c.t.Helper()
	var wg sync.WaitGroup
	for i := range count {
		wg.Add(1)
		n.group.Propose([]byte(fmt.Sprintf("%s%d", prefix, i)), func(_ any, err error) {
			if err != nil {
				c.t.Errorf("propose %s%d: %v", prefix, i, err)
			}
			wg.Done()
		})
	}
	wg.Wait()
}

// waitConverged waits until all nodes that are up have applied the same entries as n.
func (c *memCluster) waitConverged(n *memNode) {
	c.t.Helper()
	c.eventually("every replica has applied the same entries", func() bool {
		want, _ := n.machine.Read()
		for _, o := range c.nodes {
			if o.group == nil {
				continue
			}
			if got, _ := o.machine.Read(); !slices.Equal(got, want) {
				return false
			}
		}
		return true
	})
}

// checkRolesAlternate checks that there is a Follow between two Leads.
func checkRolesAlternate(t *testing.T, roles []string) {
	t.Helper()
	for i, r := range roles {
		if lead := strings.HasPrefix(r, "lead"); lead != (i%2 == 0) {
			t.Fatalf("leads and follows do not alternate: %q", roles)
		}
	}
}
