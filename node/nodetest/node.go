package nodetest

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"runtime"
	"testing"
	"time"

	"warren/cluster/port"
	"warren/internal/simtime"
	"warren/management/api"
	"warren/node"
	"warren/node/listener"
	"warren/node/settings"
	"warren/test/sim/network"
)

// SingleNodeConfig returns the configuration of a node with ephemeral ports and an empty data directory.
// In simulated time, the node gets an in-memory network of its own.
func SingleNodeConfig(t *testing.T, name string) settings.Config {
	c := settings.Default()
	c.DataDir, c.Name = t.TempDir(), name
	c.AMQPListen, c.HTTPListen, c.ClusterListen = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	c.MetricsListen = ""
	c.LogFileBytes, c.BallastBytes = 4<<20, 1<<20 // a start allocates both files, and a restart reads the log file
	if simtime.Active() {
		c.Network = network.New(1).Host(1)
	}
	return c
}

// Node is a running node. If it restarts itself, the test must call AwaitRestart.
type Node struct {
	*node.Parts
	T      *testing.T
	AMQP   string
	HTTP   string
	Stream string // "" unless the stream protocol is enabled
	Cancel context.CancelFunc
	RunErr chan error

	built chan *node.Parts
}

// Start runs a node until Stop is called or the test ends.
func Start(t *testing.T, cfg settings.Config) *Node {
	t.Helper()
	return StartWith(t, cfg, func(*node.Parts) {})
}

// StartWith is like Start, but calls change on the node before running it.
func StartWith(t *testing.T, cfg settings.Config, change func(*node.Parts)) *Node {
	t.Helper()
	return StartLogging(t, cfg, NewLog(t), change)
}

// StartLogging is like StartWith, for a node that writes to log.
func StartLogging(t *testing.T, cfg settings.Config, log *slog.Logger, change func(*node.Parts)) *Node {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	r := &Node{T: t, Cancel: cancel, RunErr: make(chan error, 1)}
	built, start := make(chan *node.Parts), make(chan struct{})
	r.built = built
	defer close(start)
	hook := func(parts *node.Parts) error {
		built <- parts
		<-start
		return nil
	}
	go func() { r.RunErr <- node.RunWithHook(ctx, cfg, log, hook) }()
	select {
	case r.Parts = <-built:
	case err := <-r.RunErr:
		t.Fatal(err)
	}
	t.Cleanup(r.Stop)
	change(r.Parts)
	r.readAddresses()
	return r
}

// AwaitRestart waits until the node has restarted itself.
func (r *Node) AwaitRestart() {
	r.T.Helper()
	select {
	case r.Parts = <-r.built:
		r.readAddresses()
	case <-time.After(WaitTimeout):
		r.T.Fatalf("%s does not restart", r.Config.Name)
	}
}

func (r *Node) readAddresses() {
	r.AMQP, r.HTTP = r.PortAddress(listener.AMQP, 0), "http://"+r.PortAddress(listener.HTTP, 0)
	for _, port := range r.Ports.For(listener.Stream) {
		r.Stream = port.Addr().String()
	}
}

// WithUnstarted builds a node, passes it to use, and closes it without having started it.
func WithUnstarted(t *testing.T, cfg settings.Config, log *slog.Logger, use func(*node.Parts)) {
	t.Helper()
	errUsed := errors.New("the test has used the node")
	hook := func(parts *node.Parts) error {
		use(parts)
		return errUsed
	}
	if err := node.RunWithHook(t.Context(), cfg, log, hook); !errors.Is(err, errUsed) {
		t.Fatal(err)
	}
}

// Stop stops the node and waits for it to exit. It is idempotent.
func (r *Node) Stop() {
	r.T.Helper()
	r.Cancel()
	select {
	case err, ok := <-r.RunErr:
		if ok {
			close(r.RunErr)
		}
		if err != nil {
			r.T.Errorf("%s exited with %v", r.Config.Name, err)
		}
	case <-time.After(WaitTimeout):
		buf := make([]byte, 1<<20)
		r.T.Fatalf("%s does not stop:\n%s", r.Config.Name, buf[:runtime.Stack(buf, true)])
	}
}

// AwaitReady waits until the node is ready, and returns it.
func (r *Node) AwaitReady() *Node {
	r.T.Helper()
	var lastErr error
	defer func() {
		if lastErr != nil {
			r.T.Logf("%s: %v", r.Config.Name, lastErr)
		}
	}()
	Await(r.T, r.Config.Name+" to be ready", func() bool {
		lastErr = errors.Join(r.Reporter.CaughtUp(), r.Reporter.Ready())
		return lastErr == nil
	})
	return r
}

// Status returns the node's report on itself and its cluster.
func (r *Node) Status() api.Status {
	r.T.Helper()
	s, err := r.Reporter.Status(r.T.Context(), 1000)
	if err != nil {
		r.T.Fatal(err)
	}
	return s
}

// Address returns the node's cluster address.
func (r *Node) Address() string {
	r.T.Helper()
	for _, m := range r.Status().Members {
		if m.ID == r.Cluster.ID() {
			return m.Address
		}
	}
	r.T.Fatalf("%s is not among its own members", r.Config.Name)
	return ""
}

// DialTCP connects to an address in the node's network.
func (r *Node) DialTCP(network, address string) (net.Conn, error) {
	return r.DialContext(context.Background(), network, address)
}

// DialContext connects to an address in the node's network.
func (r *Node) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return cmp.Or[port.Network](r.Config.Network, port.System{}).Dial(ctx, address)
}

// MustSucceed fails the test if err is not nil.
func MustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
