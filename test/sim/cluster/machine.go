package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/internal/tuning"
	"warren/node"
	"warren/node/settings"
	"warren/test/sim/network"
	"warren/test/sim/scheduler"
)

const (
	amqpPort    = 5672
	stompPort   = 61613
	httpPort    = 15672
	clusterPort = 25672
)

const (
	stopTimeout  = time.Minute // for a graceful stop
	restartDelay = time.Second // after a process has exited on its own
)

// memoryBytes is the memory of a machine, from which a node derives its budgets.
const memoryBytes = 16 << 30

func address(node int, port uint16) string {
	return netip.AddrPortFrom(network.Address(node), port).String()
}

// httpAddress is a loopback address, because a node serves its status to local clients only.
func httpAddress(node int) string {
	return netip.AddrPortFrom(network.Loopback(node), httpPort).String()
}

// machine runs the processes of one node, one after another. Its disk is in memory, except for bolt files and
// small files, which are in a real directory. Cluster.mu guards it.
//
// A simulated process consists of goroutines, which cannot be killed. A crash therefore gives the machine
// copies of the disk and the directory, and disconnects the old process, whose shutdown then affects nothing.
type machine struct {
	number          int
	name            string
	zone            string
	id              string // node ID, once a status has reported it
	bootstrapExpect int
	dir             string
	copies          int // of its files
	disk            *disk
	space           space
	process         *process // nil while none runs
	downCount       int      // number of faults that keep the machine down
	beingRemoved    bool
	retired         bool // it never starts again
	lags            []*lag
	clockOffset     atomic.Int64 // of its wall clock, besides Cluster.sharedClockOffset
	checkedProcess  *process     // the process with which the cluster was last healthy

	changedSecret bool // its latest process started after the cluster was bootstrapped
}

// process is one run of a node.
type process struct {
	dir           string
	disk          *disk
	host          *network.Host
	httpClient    *http.Client // for health checks
	cancel        context.CancelFunc
	stopping      bool             // a graceful stop was requested; Cluster.mu guards it
	serving       chan struct{}    // closed when it accepts clients
	detached      chan struct{}    // closed when it is detached from its machine
	restoreCounts map[snapshot]int // guarded by Cluster.mu
	goroutines    *scheduler.Process
	unfreeze      func()             // nil unless it is frozen; Cluster.mu guards it
	listQueues    tuning.QueueLister // guarded by Cluster.mu
}

// addMachine adds a machine with an empty disk. The caller holds c.mu.
func (c *Cluster) addMachine(bootstrapExpect int) *machine {
	m := &machine{number: c.base + len(c.machines) + 1, bootstrapExpect: bootstrapExpect}
	m.name = fmt.Sprint("node", m.number-c.base)
	if zones := c.cfg.Zones; zones != "" {
		m.zone = string(zones[len(c.machines)%len(zones)])
	}
	m.dir = filepath.Join(c.dir, m.name)
	m.disk = c.diskFor(m, newFileSystem(m.dir))
	c.machines = append(c.machines, m)
	return m
}

// nodeConfig returns the configuration of a process. The caller holds c.mu.
func (c *Cluster) nodeConfig(m *machine, p *process) settings.Config {
	cfg := settings.Default()
	cfg.DataDir, cfg.Name, cfg.Groups, cfg.LogStore = p.dir, m.name, c.cfg.Groups, c.logStore
	cfg.AMQPListen, cfg.HTTPListen, cfg.MetricsListen = address(m.number, amqpPort), httpAddress(m.number), ""
	cfg.STOMP.Listen = address(m.number, stompPort)
	cfg.ClusterListen, cfg.ClusterAdvertise = address(m.number, clusterPort), address(m.number, clusterPort)
	cfg.BootstrapExpect, cfg.Replicas, cfg.Zone = m.bootstrapExpect, c.cfg.Replicas, m.zone
	if m.bootstrapExpect != 1 {
		for _, other := range c.members {
			cfg.Join = append(cfg.Join, address(other.number, clusterPort))
		}
	}
	cfg.ReplaceLost = true
	cfg.Access, cfg.LoopbackUsers = c.nextAccess(m), nil
	cfg.DiskFreeLimitBytes, cfg.BallastBytes = diskFreeLimit, 1 // the ballast would be a real file
	cfg.MemoryHighWatermark = 1                                 // all nodes share one process
	cfg.TotalMemoryBytes = memoryBytes
	cfg.Network, cfg.Files = p.host, p.disk
	cfg.Tuning = tuning.Tuning{
		Limits:      c.cfg.Limits,
		BeforeApply: func(group uint32) { c.delayApply(m, p, group) },
		ClockOffset: func() time.Duration { return c.clockOffset(m) },
		DiskSpace:   m.space.measure,
		WatchQueues: func(list tuning.QueueLister) {
			c.mu.Lock()
			defer c.mu.Unlock()
			p.listQueues = list
		},
	}
	cfg.Served = sync.OnceFunc(func() { // a node can restart itself
		p.host.Refuse(amqpPort, false)
		p.host.Refuse(stompPort, false)
		close(p.serving)
	})
	if c.cfg.Configure != nil {
		c.cfg.Configure(&cfg)
	}
	return cfg
}

// startProcess starts a process unless one is running or the machine must stay down. The caller holds c.mu.
func (c *Cluster) startProcess(m *machine) {
	if m.process != nil || m.downCount > 0 || m.retired || c.ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &process{
		dir: m.dir, disk: m.disk, host: c.net.Host(m.number), httpClient: &http.Client{Transport: c.transport(true)},
		cancel: cancel, serving: make(chan struct{}), detached: make(chan struct{}), restoreCounts: map[snapshot]int{},
		goroutines: scheduler.NewProcess(),
	}
	for _, port := range []uint16{amqpPort, stompPort} {
		p.host.Refuse(port, true)
		p.host.SetWindow(port, c.clientWindow)
	}
	p.host.Expose(httpPort)
	m.process = p
	c.journal.addEvent("%s starts", m.name)
	c.recordClocks(false)
	cfg := c.nodeConfig(m, p)
	var failed atomic.Bool
	cfg.Fatal = func(err error) {
		p.host.Kill()
		if !failed.Swap(true) {
			c.goOutside(func() { c.handleFailure(m, p, err) })
		}
	}
	c.goroutines.Go(func() {
		var err error
		p.goroutines.Run(func() { err = node.Run(ctx, cfg, slog.New(&logHandler{cluster: c, machine: m, process: p})) })
		if !failed.Load() {
			c.handleReturn(m, p, err)
		}
		<-p.detached
		c.mu.Lock()
		copied := m.dir != p.dir
		c.mu.Unlock()
		if copied {
			os.RemoveAll(p.dir)
		}
	})
}

func (c *Cluster) handleReturn(m *machine, p *process, err error) {
	c.mu.Lock()
	graceful := m.process == p && p.stopping && err == nil && !p.disk.faulted()
	if graceful {
		c.journal.addEvent("%s has stopped", m.name)
		m.detach(killed)
		c.recordIfAllDown()
		c.startProcess(m)
	}
	c.mu.Unlock()
	if !graceful {
		c.handleFailure(m, p, err)
	}
}

// handleFailure restarts a process that has failed, as a supervisor would.
func (c *Cluster) handleFailure(m *machine, p *process, err error) {
	c.runQuiesced(func() {
		if m.process != p {
			return
		}
		c.journal.addEvent("%s has exited: %v", m.name, err)
		if removed := m.beingRemoved && isRemovedError(err); !removed && !p.disk.faulted() && !p.mayEndOnFullDisk(err) {
			c.reportLocked("%s ended without an injected cause: %v", m.name, err)
		}
		c.recordProcessEnd(m)
		c.crashProcess(m, p.disk.crashAfterFault())
		m.downCount++
		c.goroutines.Go(func() {
			c.sleep(restartDelay)
			c.release(m)
		})
	})
}

// runQuiesced calls do with c.mu held, at an instant when no node is running. It first sleeps for an unusual
// duration, so that no other timer expires at the same instant. The clock of a synctest bubble advances only
// when all goroutines are blocked, so all nodes are blocked when the sleep ends.
func (c *Cluster) runQuiesced(do func()) {
	c.crashLock.lock()
	defer c.crashLock.unlock()
	time.Sleep(137 * time.Nanosecond)
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
}

// crash ends the processes of machines at one instant, and keeps the machines down until release is called.
func (c *Cluster) crash(mode crashMode, machines ...*machine) {
	c.runQuiesced(func() {
		for _, m := range machines {
			m.downCount++
			if m.process != nil {
				c.journal.addEvent("%s %s", m.name, mode)
				c.recordProcessEnd(m)
				c.crashProcess(m, mode)
			}
		}
	})
}

// crashProcess moves the machine's files away from its process and detaches it. It must be called through
// runQuiesced.
func (c *Cluster) crashProcess(m *machine, mode crashMode) {
	m.dir, m.disk = c.copyFiles(m, m.dir, m.disk, mode)
	m.detach(mode)
	c.recordIfAllDown()
}

// detach disconnects the process and makes it stop. The caller holds Cluster.mu.
func (m *machine) detach(mode crashMode) {
	p := m.process
	m.process = nil
	close(p.detached)
	if mode == killed {
		p.host.Kill()
	} else {
		p.host.PowerOff()
	}
	p.httpClient.CloseIdleConnections()
	p.cancel()
	p.thaw()
}

// stop gracefully stops the processes of machines, and keeps the machines down until release is called.
func (c *Cluster) stop(machines ...*machine) {
	stopping := map[*machine]*process{}
	c.mu.Lock()
	for _, m := range machines {
		m.downCount++
		if m.process != nil {
			c.journal.addEvent("%s is stopping", m.name)
			c.recordProcessEnd(m)
			stopping[m], m.process.stopping = m.process, true
			m.process.cancel()
			m.process.thaw()
		}
	}
	c.mu.Unlock()
	for _, m := range machines {
		if p := stopping[m]; p != nil && !waitClosed(p.detached, stopTimeout) {
			c.report("%s did not stop within %v", m.name, stopTimeout)
			c.crash(killed, m)
			c.release(m)
		}
	}
}

// release undoes one crash or stop. The machine starts when no other fault keeps it down.
func (c *Cluster) release(m *machine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m.downCount--
	c.startProcess(m)
}

// retire removes machines from the members, and keeps them from starting again.
func (c *Cluster) retire(machines ...*machine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range machines {
		m.retired = true
	}
	c.members = slices.DeleteFunc(c.members, func(m *machine) bool { return m.retired })
}

func (c *Cluster) runningProcess(m *machine) *process {
	c.mu.Lock()
	defer c.mu.Unlock()
	return m.process
}
