package nemesis

import (
	"fmt"
	"os"
	"os/exec"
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

// Testbed is a cluster together with the faults that a test injects into it.
type Testbed struct {
	Cluster *harness.Cluster

	t              *testing.T
	nodeCount      int      // number of nodes started so far
	net            *network // nil for a cluster on loopback
	history        *past.Record
	latencyMonitor *latencyMonitor
	dir            string
	disks          []*Disk // size-limited disks of the nodes, if any

	// Owned by the test's goroutine.
	conditions   []past.Condition // injected state of each node, without the effects of link faults
	links        map[Link]Verdict
	clockOffsets map[int]time.Duration // wall clock offset by node
	linksDelayed bool                  // links between nodes have added latency
}

type testbedConfig struct {
	loopback bool // use loopback instead of a virtual network
	flags    []string
	env      []string
	exe      string // initial binary; "" is the binary under test
	disk     string // subdirectory of each node to put on a small disk; "" for none
}

// NewTestbed starts a cluster of n nodes on a virtual network. If the test fails, the nodes' data is kept and
// its path is logged.
func NewTestbed(t *testing.T, n int, flags ...string) *Testbed {
	t.Helper()
	return startTestbed(t, n, testbedConfig{flags: flags})
}

// NewTestbedOf is like NewTestbed, with another program in place of the binary under test.
func NewTestbedOf(t *testing.T, exe string, n int, flags ...string) *Testbed {
	t.Helper()
	return startTestbed(t, n, testbedConfig{exe: exe, flags: flags})
}

// Address returns the IP address of a host. The host after the last node is unused.
func (b *Testbed) Address(host int) string { return b.net.address(host) }

// Command returns a command that runs on a host, and is killed when the test ends.
func (b *Testbed) Command(host int, words ...string) *exec.Cmd {
	line := append(b.net.execPrefix(host), words...)
	return exec.CommandContext(b.t.Context(), line[0], line[1:]...)
}

func startTestbed(t *testing.T, n int, cfg testbedConfig) *Testbed {
	t.Helper()
	b := &Testbed{t: t, nodeCount: n, history: &past.Record{}, conditions: make([]past.Condition, n+1), links: map[Link]Verdict{}, clockOffsets: map[int]time.Duration{}}
	b.createCluster(cfg)
	for i := 1; i <= n; i++ {
		node := b.Cluster.Node(i)
		node.Env(cfg.env...)
		if cfg.exe != "" {
			node.SetExe(cfg.exe)
		}
		if cfg.disk != "" {
			b.disks = append(b.disks, SmallDisk(t, filepath.Join(node.Dir(), cfg.disk)))
		}
		if cfg.disk == wholeDisk {
			redirectLog(t, node)
		}
		node.Start()
		b.conditions[i] = past.Healthy
	}
	b.Cluster.WaitReady()
	harness.Await(t, "the cluster is healthy", func() bool { return b.healthProblem() == "" }, b.healthProblem)
	b.recordEvent("cluster healthy")
	return b
}

// createCluster creates the network, directory and cluster without starting nodes.
func (b *Testbed) createCluster(cfg testbedConfig) {
	b.t.Helper()
	b.t.Cleanup(b.cleanup)
	if cfg.loopback {
		b.Cluster = harness.New(b.t, b.nodeCount, cfg.flags...)
		b.dir = filepath.Dir(b.Cluster.Node(1).Dir())
		b.latencyMonitor = startLatencyMonitor(b.t, dialLoopbackEcho(b.t), b.dir)
		return
	}
	b.net = newNetwork(b.t, b.nodeCount+1)
	b.dir = filepath.Join(os.Getenv(dirEnv), strings.ReplaceAll(b.t.Name(), "/", "."))
	if err := os.MkdirAll(b.dir, 0o755); err != nil {
		b.t.Fatal(err)
	}
	b.latencyMonitor = startLatencyMonitor(b.t, b.net.dialEcho(Clients, b.net.probeHost()), b.dir)
	hosts := make([]harness.Host, b.nodeCount+1) // the last is for a node that joins later
	for i := range hosts {
		hosts[i] = b.net.host(i + 1)
	}
	b.Cluster = harness.NewOn(b.t, hosts, b.dir, append([]string{"--bootstrap-expect", strconv.Itoa(b.nodeCount)}, cfg.flags...)...)
}

// cleanup removes the data of a passed test. For a failed test it logs the data directory and the fault
// history.
func (b *Testbed) cleanup() {
	if !b.t.Failed() {
		if b.net != nil {
			os.RemoveAll(b.dir)
		}
		return
	}
	b.t.Logf("fault history:\n%s", b.history)
	if b.net == nil {
		return
	}
	report := fmt.Sprintf("%s\ndata and logs of the nodes (NODE/warren.log) are in %s\n", b.history, b.dir)
	b.t.Logf("data and logs of the nodes (NODE/warren.log) are in %s", b.dir)
	if err := os.WriteFile(filepath.Join(b.dir, reportFile), []byte(report), 0o644); err != nil {
		b.t.Log(err)
	}
}

// addNode starts an additional node. It can be called only once, because the network has only one unused
// host.
func (b *Testbed) addNode() {
	b.t.Helper()
	b.nodeCount++
	b.conditions = append(b.conditions, past.Dead)
	b.Start(b.nodeCount)
}

func (b *Testbed) recordEvent(format string, args ...any) {
	links := map[Link]past.Fault{}
	if b.linksDelayed { // frames are lost if this process cannot forward them in time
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
	b.history.AddEvent(fmt.Sprintf(format, args...), b.conditions, links)
}

// Pause sleeps for d or until the test ends.
func (b *Testbed) Pause(d time.Duration) { load.Pause(b.t.Context(), d) }

// SetLinks applies a verdict to the given links and leaves the others unchanged.
func (b *Testbed) SetLinks(description string, v Verdict, links ...Link) {
	b.t.Helper()
	if b.net == nil {
		b.t.Fatalf("%s: link faults need a virtual network, but the nodes run on loopback", description)
	}
	for _, l := range links {
		b.links[l] = v
	}
	b.applyLinks()
	b.recordEvent("%s: %v", description, v)
}

func (b *Testbed) heal() {
	b.t.Helper()
	clear(b.links)
	b.recordEvent("network restored") // record first, so that no confirm precedes the record
	if b.net != nil {
		b.applyLinks()
	}
}

// setOnlyLinks applies a verdict to the given links and restores all other links.
func (b *Testbed) setOnlyLinks(description string, v Verdict, links ...Link) {
	b.t.Helper()
	clear(b.links)
	b.SetLinks(description, v, links...)
}

// Kill sends SIGKILL to the nodes concurrently.
func (b *Testbed) Kill(nodes ...int) {
	b.t.Helper()
	var wg sync.WaitGroup
	for _, i := range nodes {
		b.conditions[i] = past.Draining // they may confirm messages until the signal arrives
	}
	b.recordEvent("kill %v", nodes)
	for _, i := range nodes {
		wg.Go(b.Cluster.Node(i).Kill)
	}
	wg.Wait()
	for _, i := range nodes {
		b.conditions[i] = past.Dead
	}
	b.recordEvent("%v are dead", nodes)
}

// Stop shuts a node down gracefully. The node responds until it exits.
func (b *Testbed) Stop(node int) {
	b.t.Helper()
	b.conditions[node] = past.Draining
	b.recordEvent("stop %d", node)
	b.Cluster.Node(node).Stop()
	b.conditions[node] = past.Dead
	b.recordEvent("%d has stopped", node)
}

// Start restarts stopped nodes.
func (b *Testbed) Start(nodes ...int) {
	b.t.Helper()
	for _, i := range nodes {
		b.Cluster.Node(i).Start()
		b.conditions[i] = past.Healthy
	}
	b.recordEvent("start %v", nodes)
	for _, i := range nodes {
		if b.clockOffsets[i] != 0 {
			b.setClockOffset(i, b.clockOffsets[i])
		}
	}
}

// Freeze suspends a node's process. Its sockets stay open.
func (b *Testbed) Freeze(node int) {
	b.t.Helper()
	b.conditions[node] = past.Draining // it may store and confirm messages until all its threads have stopped
	b.recordEvent("freeze %d", node)
	b.Cluster.Node(node).Pause()
	b.conditions[node] = past.Frozen
	b.recordEvent("%d is frozen", node)
}

// Thaw resumes a frozen node.
func (b *Testbed) Thaw(node int) {
	b.t.Helper()
	b.conditions[node] = past.Healthy
	b.recordEvent("resume %d", node)
	b.Cluster.Node(node).Resume()
}

// BothDirections returns the two links between two hosts.
func BothDirections(a, b int) []Link { return fault.CutPair.Links(a, b, []int{a, b}) }

// LinksBetween returns all links between two sets of hosts.
func LinksBetween(side, other []int) (links []Link) {
	for _, a := range side {
		for _, b := range other {
			links = append(links, BothDirections(a, b)...)
		}
	}
	return links
}

// NodeLinks returns all links between a node and the others.
func (b *Testbed) NodeLinks(node int) []Link { return b.linksOf(fault.Isolate, node, 0) }

// OutboundLinks returns the links from a node to the others.
func (b *Testbed) OutboundLinks(node int) []Link { return b.linksOf(fault.IsolateOutbound, node, 0) }

// linksOf returns the links between the nodes that a fault affects.
func (b *Testbed) linksOf(kind fault.Kind, node, peer int) []Link {
	return kind.Links(node, peer, b.AllNodes())
}

// AllNodes returns the numbers of all nodes.
func (b *Testbed) AllNodes() (nodes []int) {
	for i := 1; i <= b.nodeCount; i++ {
		nodes = append(nodes, i)
	}
	return nodes
}
