package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/internal/tuning"
	"warren/node/settings"
	"warren/test/harness/fault"
	"warren/test/sim/network"
	"warren/test/sim/search"
	"warren/test/sim/situation"
	"warren/test/sim/timeline"
)

// Config describes a cluster at its start.
type Config struct {
	Seed   uint64
	Nodes  int
	Groups int // queue groups; 0 means two per node
	// Replicas is the value of cluster.replicas, or 0 for its default.
	Replicas int
	// Zones has one letter for each machine, such as "abcabc". It repeats for the machines that are added later.
	Zones  string
	Limits tuning.Limits
	// ClockOffsets has the offsets of the wall clocks with which the first nodes start.
	ClockOffsets []time.Duration
	// Configure, if set, changes the configuration of each process before it starts.
	Configure func(*settings.Config)
}

// Cluster is a set of machines and their network. It is safe for concurrent use. Nodes are numbered from 1,
// except that each further cluster started by StartAll has its own range. A number is never reused.
type Cluster struct {
	cfg             Config
	base            int    // its node numbers start at base+1
	dir             string // real directory that holds the directories of all machines
	logStore        string
	secretMode      secretMode
	clientWindow    int // flow control window of connections to AMQP and STOMP clients, in bytes
	net             *network.Network
	clients         *network.Host
	httpClient      *http.Client
	journal         *journal
	storage         sharedStorage
	ctx             context.Context // cancelled by Stop
	cancel          context.CancelFunc
	goroutines      sync.WaitGroup
	triggeredFaults sync.WaitGroup

	sharedClockOffset atomic.Int64 // of all wall clocks

	// Locks that are held while simulated time passes.
	crashLock, membershipLock, drainLock semaphore

	mu                 sync.Mutex // guards the remaining fields and the machines
	events             []situation.Event
	leaders            map[string]*machine // by group, the winner of the last election
	leaderChanges      []leaderChange
	rnd                *rand.Rand
	machines           []*machine // every machine ever added, ordered by node number
	members            []*machine
	disturbances       []*disturbance
	armedFaults        []fault.Fault             // faults that wait for an event
	proposedVoters     map[string]voterProposals // by group
	replicaCount       int                       // the number of replicas that the operator has chosen
	bootstrapped       bool                      // Start has succeeded
	restored           bool                      // disks were restored, so a node that starts late may have to rebuild its replicas
	watchingRecovery   bool                      // watchRecovery is running
	memberChangeFailed bool                      // a membership change did not finish
	groups             []uint32                  // IDs of the queue and stream groups at the last health check
	voterCount         int                       // a lower bound for the voters of the metadata; 0 until the cluster is first healthy
	clockStates        []timeline.ClockState
	violations         []string
}

// Start starts a cluster and returns when it is healthy.
func Start(cfg Config) (*Cluster, error) { return start(cfg, network.New(cfg.Seed), 0) }

func start(cfg Config, sharedNetwork *network.Network, base int) (*Cluster, error) {
	if cfg.Nodes < 1 || cfg.Nodes > membersMax {
		return nil, fmt.Errorf("%d nodes: must be 1 to %d", cfg.Nodes, membersMax)
	}
	dir, err := tempDir()
	if err != nil {
		return nil, err
	}
	c := &Cluster{
		cfg: cfg, base: base, dir: dir, logStore: "wal", net: sharedNetwork, journal: &journal{startedAt: time.Now()}, rnd: rand.New(rand.NewPCG(cfg.Seed, 3)),
		proposedVoters: map[string]voterProposals{}, secretMode: drawSecretMode(cfg.Seed), replicaCount: initialReplicaCount(cfg),
		crashLock: newSemaphore(), membershipLock: newSemaphore(), drainLock: newSemaphore(), leaders: map[string]*machine{},
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.clientWindow = 2 << 10 << c.rnd.IntN(6)
	if c.rnd.IntN(boltOneIn) == 0 {
		c.logStore = "boltdb"
	}
	c.clients = c.net.Host(network.Clients)
	c.httpClient = &http.Client{Transport: c.transport(false)}
	c.journal.addEvent("start %d nodes with the log store %s, a client window of %d bytes and %s", cfg.Nodes, c.logStore, c.clientWindow, c.secretMode)
	c.mu.Lock()
	for range cfg.Nodes {
		c.members = append(c.members, c.addMachine(cfg.Nodes))
	}
	for i, m := range c.members {
		if i < len(cfg.ClockOffsets) {
			m.clockOffset.Store(int64(cfg.ClockOffsets[i]))
		}
		c.startProcess(m)
	}
	c.mu.Unlock()
	if err := c.awaitHealth(healTimeout); err != nil {
		c.Stop()
		return nil, fmt.Errorf("the cluster did not start: %w\n%s", err, c.Log())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bootstrapped = true
	return c, nil
}

// One in boltOneIn clusters stores its queue logs in bolt files.
const boltOneIn = 8

// tempDir creates a directory for the nodes' real files. It prefers memory, because syncs to a disk take real
// time.
func tempDir() (string, error) {
	const memory = "/dev/shm"
	if !search.IsWorker() { // a worker's directory is there already
		if dir, err := os.MkdirTemp(memory, "warren-sim-"); err == nil {
			return dir, nil
		}
	}
	return os.MkdirTemp("", "warren-sim-")
}

// Node returns the node number of the member at index i, modulo the number of members.
func (c *Cluster) Node(i int) int { return c.member(i).number }

func (c *Cluster) member(i int) *machine {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.members[modulo(i, len(c.members))]
}

func (c *Cluster) currentMembers() []*machine {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.members)
}

func modulo(i, n int) int { return (i%n + n) % n }

// DialAMQP connects a client to the node with the given number.
func (c *Cluster) DialAMQP(ctx context.Context, node int) (net.Conn, error) {
	return c.Dial(ctx, node, amqpPort)
}

// DialSTOMP connects a STOMP client to the node with the given number.
func (c *Cluster) DialSTOMP(ctx context.Context, node int) (net.Conn, error) {
	return c.Dial(ctx, node, stompPort)
}

// Dial connects a client to a port of the node with the given number.
func (c *Cluster) Dial(ctx context.Context, node int, port uint16) (net.Conn, error) {
	return c.clients.Dial(ctx, address(node, port))
}

// HTTP returns a client and the base URL for the node with the given number. The
// administrator is guest, with the password guest.
func (c *Cluster) HTTP(node int) (*http.Client, string) {
	return c.httpClient, "http://" + httpAddress(node)
}

func (c *Cluster) transport(keepAlive bool) *http.Transport {
	return &http.Transport{
		DisableKeepAlives: !keepAlive, DisableCompression: true,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			// net/http continues a dial after its request has ended, so Stop must end it.
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			defer context.AfterFunc(c.ctx, cancel)()
			return c.clients.Dial(ctx, addr)
		},
	}
}

// Disturbances returns the faults that were injected so far, without those that were skipped.
func (c *Cluster) Disturbances() (disturbances []fault.Disturbance) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range c.disturbances {
		disturbances = append(disturbances, d.Disturbance)
		disturbances[len(disturbances)-1].EndedNodes = slices.Clone(d.EndedNodes)
	}
	return disturbances
}

// Log returns the timeline of the faults and the latest lines of the nodes' logs.
func (c *Cluster) Log() string { return c.journal.String() }

// Stop ends all nodes, faults and connections, and removes the files.
func (c *Cluster) Stop() {
	c.mu.Lock()
	c.cancel()
	for _, m := range c.machines {
		if m.process != nil {
			m.detach(killed)
		}
	}
	c.mu.Unlock()
	c.clients.Kill()
	done := make(chan struct{})
	go func() {
		c.goroutines.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(2 * stopTimeout): // synctest reports any goroutines that remain
	}
	time.Sleep(time.Minute) // lets goroutines end that no node waits for, such as memberlist's last probe
	os.RemoveAll(c.dir)
}

var errStopped = errors.New("the cluster was stopped")

// sleep waits, and reports whether the cluster is still running.
func (c *Cluster) sleep(d time.Duration) bool {
	waitClosed(c.ctx.Done(), d)
	return c.ctx.Err() == nil
}

func waitClosed(done <-chan struct{}, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-done:
		return true
	case <-t.C:
		return false
	}
}

func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}

// semaphore is a lock that a goroutine can wait for without stopping the bubble's clock.
type semaphore chan struct{}

func newSemaphore() semaphore { return make(semaphore, 1) }

func (s semaphore) lock()   { s <- struct{}{} }
func (s semaphore) unlock() { <-s }

func (s semaphore) tryLock() bool {
	select {
	case s <- struct{}{}:
		return true
	default:
		return false
	}
}
