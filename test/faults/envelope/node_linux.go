package envelope

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"warren/test/harness"
)

const (
	memoryLimit = 256 << 20
	filesMin    = 1024
	dumpTimeout = 5 * time.Second
)

// node is a harness node and the state that the suite observes.
type node struct {
	*harness.Node
	namePrefix   string
	listeners    map[string]string // by protocol
	pprofAddress string
	memory       int64        // its limit in bytes
	pid          atomic.Int64 // 0 while it has no process
	socketBytes  atomic.Int64 // see watchSockets
	down         atomic.Bool  // set from when the load's event stops the node until it is ready again

	// lastServed and lastCtlResponse are the times, on the run's clock, of the last success of the bystander
	// (a client unrelated to the load) and of `warren ctl`. They also advance while no success is expected.
	lastServed, lastCtlResponse atomic.Int64
	blocked                     atomic.Bool             // the bystander has received connection.blocked
	lastError                   atomic.Pointer[string]  // the last error of the bystander or of ctl
	newClient                   atomic.Pointer[outcome] // see runProbes
}

// Name distinguishes the nodes of both clusters.
func (n *node) Name() string { return n.namePrefix + n.Node.Name() }

// setMemory changes the limit of a node that has not started.
func (n *node) setMemory(bytes int64) {
	n.memory = bytes
	n.Env(fmt.Sprint("WARREN_TOTAL_MEMORY=", bytes))
}

// fileLimit returns an open-file limit that suffices for the active connections, but not for many idle ones.
func (l Load) fileLimit() int {
	if l.flood == floodConnections || drives[l.drive].manyFiles {
		return floodFilesMax
	}
	return max(filesMin, filesMin/2+2*(l.consumerConnections()+l.Publishers+l.Redeclarers)/l.Nodes)
}

// createNodes prepares the nodes in the run's directory.
func (r *run) createNodes(binary string) {
	cluster, nodes := r.createCluster(binary, r.dir, r.load.Nodes)
	r.nodes = nodes
	if r.load.Standby != none {
		r.createStandby(binary, cluster)
	}
}

// createCluster prepares nodes that have the default settings, apart from their memory.
func (r *run) createCluster(binary, dir string, size int) (_ *harness.Cluster, nodes []*node) {
	config := filepath.Join(r.dir, "warren.conf")
	if err := os.WriteFile(config, fmt.Appendf(nil, "total_memory_available_override_value = %d\n", memoryLimit), 0o600); err != nil {
		r.Fatal(err)
	}
	hosts := make([]harness.Host, size)
	for i := range hosts {
		hosts[i] = harness.Loopback(r)
		hosts[i].Run = []string{"sh", "-c", fmt.Sprintf(`ulimit -n %d && exec "$@"`, r.load.fileLimit()), "sh"}
	}
	cluster := harness.NewOn(r, hosts, dir, "--config", config, "--disk-ballast", "1MiB")
	for i := range hosts {
		n := &node{Node: cluster.Node(i + 1), memory: memoryLimit, pprofAddress: harness.FreeAddress(r)}
		n.listeners = map[string]string{amqp: n.AMQP(), amqpV10: n.AMQP(), stomp: harness.FreeAddress(r), stream: harness.FreeAddress(r)}
		n.SetExe(binary)
		n.Env("TEST_WARREN_ACCOUNT_OFF=" + r.load.accountOff)
		if len(hosts) == 1 {
			n.Flags("--join", "")
		}
		n.Flags("--stomp-listen", n.listeners[stomp], "--stream-listen", n.listeners[stream], "--pprof-listen", n.pprofAddress)
		if r.load.usesMQTT() {
			n.listeners[mqtt] = harness.FreeAddress(r)
			n.Flags("--mqtt-listen", n.listeners[mqtt])
		}
		n.down.Store(true)
		nodes = append(nodes, n)
	}
	return cluster, nodes
}

// startNodes starts the given nodes, and waits until all nodes are ready.
func (r *run) startNodes(nodes ...*node) {
	for _, n := range nodes {
		n.Start()
		n.pid.Store(int64(n.PID()))
	}
	r.awaitReady()
}

func (r *run) awaitReady() {
	for _, n := range r.nodes {
		r.await(func() bool {
			code, _, _ := n.Site().Readiness()
			return code == http.StatusOK
		})
		r.recordProgress()
	}
	for _, n := range r.nodes {
		n.down.Store(false)
	}
}

// dial returns a connection that is closed when ctx ends.
func (r *run) dial(ctx context.Context, node int, protocol string) (net.Conn, error) {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", r.nodes[node].listeners[protocol])
	if err == nil {
		context.AfterFunc(ctx, func() { socket.Close() })
	}
	return socket, err
}

func (r *run) dialAMQP(ctx context.Context, node int, vhost string) (*amqpConn, error) {
	socket, err := r.dial(ctx, node, amqp)
	if err != nil {
		return nil, err
	}
	return openAMQP(socket, vhost)
}

// nodeWithAlarm returns the name of a node that has a resource alarm, or "".
func (r *run) nodeWithAlarm() string {
	for _, n := range r.nodes {
		if n.down.Load() {
			continue
		}
		if _, metrics, _ := n.Site().Get("/metrics"); alarmSample.Match(metrics) {
			return n.Name()
		}
	}
	return ""
}

var (
	alarmSample = regexp.MustCompile(`\nrabbitmq_alarms_\w+ 1\n`)
	labelPair   = regexp.MustCompile(`(\w+)="([^"]*)"`)
)

// queueState summarizes the nodes' metrics for the load's queues.
type queueState struct {
	messages int // ready or unacknowledged, except in streams
	removed  removalCounts
}

func (r *run) readQueueState() (queueState, error) {
	state := queueState{removed: removalCounts{}}
	for _, n := range r.nodes {
		code, text, err := n.Site().AsGuest().Get("/metrics/detailed?family=queue_coarse_metrics&family=queue_removal_metrics")
		if err != nil || code != http.StatusOK {
			return state, fmt.Errorf("%s serves no metrics: status %d, %v", n.Name(), code, err)
		}
		for line := range strings.Lines(string(text)) {
			state.addSample(line, r.load)
		}
	}
	return state, nil
}

func (s *queueState) addSample(sample string, l Load) {
	name, rest, _ := strings.Cut(sample, "{")
	isLength := name == "rabbitmq_detailed_queue_messages"
	if !isLength && name != "warren_detailed_queue_messages_removed_total" {
		return
	}
	labels := map[string]string{}
	for _, pair := range labelPair.FindAllStringSubmatch(rest, -1) {
		labels[pair[1]] = pair[2]
	}
	value, _ := strconv.ParseFloat(strings.TrimSpace(rest[strings.LastIndexByte(rest, ' ')+1:]), 64)
	switch queue, isDefaultVHost := labels["queue"], labels["vhost"] == "/"; {
	case strings.HasPrefix(queue, bystanderQueue):
	case isLength && (l.Kind != stream || !isDefaultVHost):
		s.messages += int(value)
	case !isLength && isDefaultVHost:
		if s.removed[queue] == nil {
			s.removed[queue] = map[string]int{}
		}
		s.removed[queue][labels["reason"]] = int(value)
	}
}

// saveState writes a node's profiles and metrics to a directory. It skips those that the node does not
// return.
func (n *node) saveState(dir string) {
	client := http.Client{Timeout: dumpTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	profiles := "http://" + n.pprofAddress + "/debug/pprof/"
	for _, file := range [][2]string{{"heap.pprof", profiles + "heap?gc=1"}, {"goroutines.txt", profiles + "goroutine?debug=1"}, {"metrics.txt", n.HTTP() + "/metrics"}} {
		response, err := client.Get(file[1])
		if err != nil {
			return
		}
		content, _ := io.ReadAll(response.Body) // keep partial content
		response.Body.Close()
		_ = os.WriteFile(filepath.Join(dir, n.Name()+"-"+file[0]), content, 0o600)
	}
}
