package nemesis

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/test/harness"
	"warren/test/harness/fault"
	"warren/test/harness/load"
	"warren/test/harness/past"
)

// Burrow is a cluster, and what a test does to it.
type Burrow struct {
	Cluster *harness.Cluster

	t       *testing.T
	n       int      // nodes that are or were started
	net     *network // nil for a cluster on loopback
	history *past.Record
	machine *latencyMonitor
	dir     string
	disks   []*Disk // small ones of the nodes, if they have any

	// Owned by the test's goroutine.
	nodes        []past.Condition // what was done to each: not what follows from links
	links        map[Link]Verdict
	clockOffsets map[int]time.Duration // that clocks of nodes are
	delayed      bool                  // nodes are from each other
}

// testbedConfig is what a burrow is dug in.
type testbedConfig struct {
	loopback bool // and no network of its own
	flags    []string
	env      []string
	exe      string // that nodes begin with; "" is the one under test
	disk     string // folder of a node that has a small disk of its own; "" is none
}

// Dig starts a cluster of n nodes on a network of its own. What it leaves on disk is kept if
// the test fails, and the test says where.
func Dig(t *testing.T, n int, flags ...string) *Burrow {
	t.Helper()
	return startTestbed(t, n, testbedConfig{flags: flags})
}

func startTestbed(t *testing.T, n int, cfg testbedConfig) *Burrow {
	t.Helper()
	b := &Burrow{t: t, n: n, history: &past.Record{}, nodes: make([]past.Condition, n+1), links: map[Link]Verdict{}, clockOffsets: map[int]time.Duration{}}
	b.createCluster(cfg)
	for i := 1; i <= n; i++ {
		node := b.Cluster.Node(i)
		node.Env(cfg.env...)
		if cfg.exe != "" {
			node.Use(cfg.exe)
		}
		if cfg.disk != "" {
			b.disks = append(b.disks, SmallDisk(t, filepath.Join(node.Dir(), cfg.disk)))
		}
		if cfg.disk == wholeDisk {
			redirectLog(t, node)
		}
		node.Start()
		b.nodes[i] = past.Well
	}
	b.Cluster.WaitReady()
	harness.Await(t, "the cluster is whole", func() bool { return b.healthProblem() == "" }, b.healthProblem)
	// Some promises hold from the first raise on, which a network that fails at once would prevent.
	harness.Await(t, "the feature level has risen", func() bool {
		for i := 1; i <= n; i++ {
			if st, err := b.Cluster.Status(i); err != nil || st.Level <= 1 {
				return false
			}
		}
		return true
	}, func() string { return "a node has no level yet" })
	b.record("all is well")
	return b
}

// createCluster finds room for the nodes.
func (b *Burrow) createCluster(cfg testbedConfig) {
	b.t.Helper()
	b.t.Cleanup(b.cleanup)
	if cfg.loopback {
		b.Cluster = harness.New(b.t, b.n, cfg.flags...)
		b.dir = filepath.Dir(b.Cluster.Node(1).Dir())
		b.machine = startLatencyMonitor(b.t, loopbackEcho(b.t), b.dir)
		return
	}
	b.net = newNetwork(b.t, b.n+1)
	b.dir = filepath.Join(os.Getenv(dirEnv), strings.ReplaceAll(b.t.Name(), "/", "."))
	if err := os.MkdirAll(b.dir, 0o755); err != nil {
		b.t.Fatal(err)
	}
	b.machine = startLatencyMonitor(b.t, b.net.echoTo(Clients, b.net.witness()), b.dir)
	hosts := make([]harness.Host, b.n+1) // the last is for a node that joins later
	for i := range hosts {
		hosts[i] = b.net.host(i + 1)
	}
	b.Cluster = harness.NewOn(b.t, hosts, b.dir, append([]string{"--bootstrap-expect", strconv.Itoa(b.n)}, cfg.flags...)...)
}

// cleanup removes the data of a test that went well. Of one that failed it says
// where they are, and what was done when.
func (b *Burrow) cleanup() {
	if !b.t.Failed() {
		if b.net != nil {
			os.RemoveAll(b.dir)
		}
		return
	}
	b.t.Logf("what was done:\n%s", b.history)
	if b.net == nil {
		return
	}
	report := fmt.Sprintf("%s\ndata and logs of the nodes (NODE/warren.log) are in %s\n", b.history, b.dir)
	b.t.Logf("data and logs of the nodes (NODE/warren.log) are in %s", b.dir)
	if err := os.WriteFile(filepath.Join(b.dir, reportFile), []byte(report), 0o644); err != nil {
		b.t.Log(err)
	}
}

// addNode starts one more node, which there is room for once.
func (b *Burrow) addNode() {
	b.t.Helper()
	b.n++
	b.nodes = append(b.nodes, past.Dead)
	b.Start(b.n)
}

func (b *Burrow) record(format string, args ...any) {
	links := map[Link]past.Fault{}
	if b.delayed { // and what this process has no time to carry is lost
		for _, l := range b.linksOf(fault.SlowLinks, 0, 0) {
			links[l] = past.Loss
		}
	}
	for l, v := range b.links {
		if v.cuts() {
			links[l] = past.Cut
		} else if v != "" {
			links[l] = past.Loss
		}
	}
	b.history.Note(fmt.Sprintf(format, args...), b.nodes, links)
}

// Pause lets things be for a while.
func (b *Burrow) Pause(d time.Duration) { load.Pause(b.t.Context(), d) }

// Set says what becomes of packets of some links, and leaves the others as they are.
func (b *Burrow) Set(what string, v Verdict, links ...Link) {
	b.t.Helper()
	if b.net == nil {
		b.t.Fatalf("%s: nodes on loopback have no network of their own", what)
	}
	for _, l := range links {
		b.links[l] = v
	}
	b.applyLinks()
	b.record("%s: %v", what, v)
}

// heal lets all through again.
func (b *Burrow) heal() {
	b.t.Helper()
	clear(b.links)
	b.record("the network is whole") // before something is confirmed that could not be until now
	if b.net != nil {
		b.applyLinks()
	}
}

// setOnly is Set with all other links whole.
func (b *Burrow) setOnly(what string, v Verdict, links ...Link) {
	b.t.Helper()
	clear(b.links)
	b.Set(what, v, links...)
}

// Kill ends nodes as kill -9 does, all at once.
func (b *Burrow) Kill(nodes ...int) {
	b.t.Helper()
	var dying sync.WaitGroup
	for _, i := range nodes {
		b.nodes[i] = past.Resting // the signal is on its way, and until it arrives they may confirm something
	}
	b.record("kill %v", nodes)
	for _, i := range nodes {
		dying.Go(b.Cluster.Node(i).Kill)
	}
	dying.Wait()
	for _, i := range nodes {
		b.nodes[i] = past.Dead
	}
	b.record("%v are dead", nodes)
}

// Stop ends a node in order. It answers until it has ended.
func (b *Burrow) Stop(node int) {
	b.t.Helper()
	b.nodes[node] = past.Resting
	b.record("stop %d", node)
	b.Cluster.Node(node).Stop()
	b.nodes[node] = past.Dead
	b.record("%d has stopped", node)
}

// Start starts nodes that have ended.
func (b *Burrow) Start(nodes ...int) {
	b.t.Helper()
	for _, i := range nodes {
		b.Cluster.Node(i).Start()
		b.nodes[i] = past.Well
	}
	b.record("start %v", nodes)
	for _, i := range nodes {
		if b.clockOffsets[i] != 0 {
			b.setClockOffset(i, b.clockOffsets[i])
		}
	}
}

// Freeze stops a node where it is; its sockets stay open and say nothing.
func (b *Burrow) Freeze(node int) {
	b.t.Helper()
	b.nodes[node] = past.Frozen
	b.record("freeze %d", node)
	b.Cluster.Node(node).Pause()
}

// Thaw lets a frozen node go on.
func (b *Burrow) Thaw(node int) {
	b.t.Helper()
	b.nodes[node] = past.Well
	b.record("%d goes on", node)
	b.Cluster.Node(node).Resume()
}

// Both are the two directions between two hosts.
func Both(a, b int) []Link { return fault.CutPair.Links(a, b, []int{a, b}) }

// Between are all links between two sides.
func Between(side, other []int) (links []Link) {
	for _, a := range side {
		for _, b := range other {
			links = append(links, Both(a, b)...)
		}
	}
	return links
}

// Around returns all links between a node and the others.
func (b *Burrow) Around(node int) []Link { return b.linksOf(fault.Isolate, node, 0) }

// OutOf returns the links from a node to the others.
func (b *Burrow) OutOf(node int) []Link { return b.linksOf(fault.Mute, node, 0) }

// linksOf returns the links between the nodes that a fault affects.
func (b *Burrow) linksOf(kind fault.Kind, node, peer int) []Link {
	return kind.Links(node, peer, b.All())
}

// All are the numbers of all nodes.
func (b *Burrow) All() (nodes []int) {
	for i := 1; i <= b.n; i++ {
		nodes = append(nodes, i)
	}
	return nodes
}
