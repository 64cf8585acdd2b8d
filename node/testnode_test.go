package node

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"runtime"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/cluster/port"
	"warren/internal/simtime"
	"warren/internal/testwait"
	"warren/management/api"
	"warren/node/listener"
	"warren/test/harness/client"
	"warren/test/sim/network"
)

// waitTimeout is how long a test waits for any condition.
const waitTimeout = time.Minute

func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	testwait.Poller{Interval: 10 * time.Millisecond, Timeout: waitTimeout}.For(t, what, ok)
}

// runSimulated runs a test in simulated time, on an in-memory network. The data directories are real.
func runSimulated(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	simtime.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(waitTimeout) }) // let the calls of stopped nodes time out
		f(t)
	})
}

// logBuffer collects log output. It is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// take returns and clears the buffered output.
func (l *logBuffer) take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.text.Reset()
	return l.text.String()
}

func newLog(t *testing.T) *slog.Logger {
	l := &logBuffer{}
	t.Cleanup(func() {
		if t.Failed() {
			l.mu.Lock() // memberlist may still write
			defer l.mu.Unlock()
			t.Log(l.text.String())
		}
	})
	return slog.New(slog.NewTextHandler(l, nil))
}

// singleNodeConfig returns the configuration of a node with ephemeral ports and an empty data directory.
// In simulated time, the node gets an in-memory network of its own.
func singleNodeConfig(t *testing.T, name string) Config {
	c := Default()
	c.DataDir, c.Name = t.TempDir(), name
	c.AMQPListen, c.HTTPListen, c.ClusterListen = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	c.MetricsListen = ""
	c.LogFileBytes, c.BallastBytes = 4<<20, 1<<20 // a start allocates both files, and a restart reads the log file
	if simtime.Active() {
		c.Network = network.New(1).Host(1)
	}
	return c
}

type testNode struct {
	*Node
	t      *testing.T
	amqp   string
	http   string
	stream string // "" unless the stream protocol is enabled
	cancel context.CancelFunc
	runErr chan error
}

// start runs a node until stop is called or the test ends.
func start(t *testing.T, cfg Config) *testNode {
	t.Helper()
	return startWith(t, cfg, func(*Node) {})
}

// startWith is like start, but calls change on the node before running it.
func startWith(t *testing.T, cfg Config, change func(*Node)) *testNode {
	t.Helper()
	return startLogging(t, cfg, newLog(t), change)
}

// startLogging is like startWith, for a node that writes to log.
func startLogging(t *testing.T, cfg Config, log *slog.Logger, change func(*Node)) *testNode {
	t.Helper()
	l, err := listener.Open(cfg.Places(), log)
	if err != nil {
		t.Fatal(err)
	}
	n, err := build(cfg, log)
	if err != nil {
		l.Close()
		t.Fatal(err)
	}
	change(n)
	r := &testNode{Node: n, t: t, amqp: l.For(listener.AMQP)[0].Addr().String(), http: "http://" + l.For(listener.HTTP)[0].Addr().String(), runErr: make(chan error, 1)}
	for _, port := range l.For(listener.Stream) {
		r.stream = port.Addr().String()
	}
	var ctx context.Context
	ctx, r.cancel = context.WithCancel(context.Background())
	go func() {
		defer l.Close()
		r.runErr <- n.run(ctx, l)
	}()
	t.Cleanup(r.stop)
	return r
}

// stop stops the node and waits for it to exit. It is idempotent.
func (r *testNode) stop() {
	r.t.Helper()
	r.cancel()
	select {
	case err, ok := <-r.runErr:
		if ok {
			close(r.runErr)
		}
		if err != nil {
			r.t.Errorf("%s exited with %v", r.cfg.Name, err)
		}
	case <-time.After(waitTimeout):
		buf := make([]byte, 1<<20)
		r.t.Fatalf("%s does not stop:\n%s", r.cfg.Name, buf[:runtime.Stack(buf, true)])
	}
}

func (r *testNode) awaitReady() *testNode {
	r.t.Helper()
	var lastErr error
	defer func() {
		if lastErr != nil {
			r.t.Logf("%s: %v", r.cfg.Name, lastErr)
		}
	}()
	await(r.t, r.cfg.Name+" to be ready", func() bool { lastErr = r.reporter.Ready(); return lastErr == nil })
	return r
}

func (r *testNode) status() api.Status {
	r.t.Helper()
	s, err := r.reporter.Status(r.t.Context(), 1000)
	if err != nil {
		r.t.Fatal(err)
	}
	return s
}

// address returns the node's cluster address.
func (r *testNode) address() string {
	r.t.Helper()
	for _, m := range r.status().Members {
		if m.ID == r.cluster.ID() {
			return m.Address
		}
	}
	r.t.Fatalf("%s is not among its own members", r.cfg.Name)
	return ""
}

func (r *testNode) dial(name string) *amqp091.Connection {
	r.t.Helper()
	p := amqp091.NewConnectionProperties()
	p.SetClientConnectionName(name)
	return client.ConnectConfig(r.t, "amqp://guest:guest@"+r.amqp, amqp091.Config{Properties: p, Dial: r.dialTCP})
}

// connectAs opens an AMQP connection to a vhost, with credentials of the form user:password.
func (r *testNode) connectAs(credentials, vhost string) (*amqp091.Connection, error) {
	return amqp091.DialConfig("amqp://"+credentials+"@"+r.amqp+"/"+url.PathEscape(vhost), amqp091.Config{Dial: r.dialTCP})
}

// tryDial opens an AMQP connection with credentials of the form user:password.
func (r *testNode) tryDial(credentials string) (*amqp091.Connection, error) {
	return r.connectAs(credentials, "/")
}

// dialTCP connects to an address in the node's network.
func (r *testNode) dialTCP(network, address string) (net.Conn, error) {
	return r.DialContext(context.Background(), network, address)
}

func (r *testNode) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return cmp.Or[port.Network](r.cfg.Network, port.System{}).Dial(ctx, address)
}

// api returns a client of the node's HTTP port, for a user whose password is its name.
func (r *testNode) api(user string) client.API {
	return client.API{URL: r.http, User: user, Password: user, Web: &http.Client{Transport: &http.Transport{DialContext: r.DialContext, DisableKeepAlives: true}}}
}

func (r *testNode) channel() *amqp091.Channel {
	r.t.Helper()
	ch := client.Open(r.t, r.dial(r.t.Name()))
	if err := ch.Confirm(false); err != nil {
		r.t.Fatal(err)
	}
	return ch
}

func declare(t *testing.T, ch *amqp091.Channel, queue string) {
	t.Helper()
	if _, err := ch.QueueDeclare(queue, true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
}

// publish sends a message and waits for its confirm.
func publish(t *testing.T, ch *amqp091.Channel, queue, body string) {
	t.Helper()
	d, err := ch.PublishWithDeferredConfirm("", queue, true, false, amqp091.Publishing{Body: []byte(body)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if ok, err := d.WaitContext(ctx); err != nil || !ok {
		t.Fatalf("%q is not confirmed: %v", body, err)
	}
}

func getBody(t *testing.T, ch *amqp091.Channel, queue string) string {
	t.Helper()
	d, ok, err := ch.Get(queue, true)
	if err != nil || !ok {
		t.Fatalf("nothing in %s: %v", queue, err)
	}
	return string(d.Body)
}

// awaitGoroutineCount waits until no more goroutines run than before.
func awaitGoroutineCount(t *testing.T, before int) {
	t.Helper()
	end := time.Now().Add(waitTimeout)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for ; runtime.NumGoroutine() > before; <-tick.C {
		if time.Now().After(end) {
			buf := make([]byte, 1<<20)
			t.Fatalf("%d goroutines, want at most %d:\n%s", runtime.NumGoroutine(), before, buf[:runtime.Stack(buf, true)])
		}
	}
}
