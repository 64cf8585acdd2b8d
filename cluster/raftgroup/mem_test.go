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
	"warren/internal/testwait"
	"warren/internal/tuning"
	"warren/storage/background"
	"warren/storage/raftlog"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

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
	opening  atomic.Bool // surveys report it as Opening while it is down
}

// memCluster is one group on several nodes in one process.
type memCluster struct {
	t     testing.TB
	net   *memNet
	opts  Options
	wal   bool // use a WAL instead of a Bolt file
	nodes []*memNode

	heartbeat  time.Duration
	awaitNodes time.Duration   // how long a first election waits for nodes that are down
	cache      int64           // cache size in bytes; 0: the default, -1: none
	memory     *budget.Account // of all nodes; may be nil
	aheadLimit int64           // apply-ahead limit in bytes; 0: the default
	applyGate  chan struct{}   // if set, each Apply call first receives from it
	limits     tuning.Limits
	background *background.Scheduler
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
	g, err := Open(c.t.Context(), c.withSurveys(Environment{
		Node: n.id, Folder: Folder(n.dir), Log: log,
		Fatal:     func(err error) { n.fatal <- err },
		Heartbeat: c.heartbeat, CacheMax: c.cache, aheadMax: c.aheadLimit, Memory: c.memory,
		WAL:        n.wal,
		Background: c.background,
		Tuning:     tuning.Tuning{Limits: c.limits},
		Report:     c.report,
		SaveCopy:   n.saveCopy,
		Terms:      func(ctx context.Context, _ uint64) (uint64, error) { return c.newestTerm(ctx, n.id) },
		Transport:  func(_ uint64, s *transport.Health, _ *snapshot.Store) Transport { return c.net.join(n.id, s) },
	}), testGroup, m, o)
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

// followerWithVote returns a follower that has stored a vote. One that hears from the new leader before it gets the
// request for its vote has none.
func (c *memCluster) followerWithVote(leader *memNode) *memNode {
	c.t.Helper()
	for _, n := range c.others(leader) {
		term, err := n.group.stores.stable.GetUint64(keyVoteTerm)
		if err == nil && term > 0 {
			return n
		}
	}
	c.t.Fatal("no follower has voted")
	return nil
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
