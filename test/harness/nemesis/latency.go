package nemesis

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/load"
	"warren/test/harness/past"
)

const (
	probePeriod = 20 * time.Millisecond
	syncPeriod  = 100 * time.Millisecond // longer, because fsync loads the disk
	echoPort    = "7"
)

// latencyMonitor measures this machine's latency for a timer, a network round trip and an fsync, so that the
// checks do not attribute delays of the machine to the nodes.
type latencyMonitor struct {
	mu     sync.Mutex
	delays map[string][]span // measured delays, by probe
}

// startLatencyMonitor runs the probes until the test ends. conn must be an echo connection that no fault
// affects.
func startLatencyMonitor(t testing.TB, conn net.Conn, dir string) *latencyMonitor {
	t.Helper()
	m := &latencyMonitor{delays: map[string][]span{}}
	file, err := os.Create(filepath.Join(dir, "synced"))
	if err != nil {
		t.Fatal(err)
	}
	var probes sync.WaitGroup
	page := make([]byte, 4096)
	for name, probe := range map[string]struct {
		period time.Duration
		do     func() error
	}{
		"timer": {probePeriod, func() error { return nil }},
		"echo":  {probePeriod, func() error { return roundTrip(conn) }},
		"sync": {syncPeriod, func() error {
			if _, err := file.WriteAt(page, 0); err != nil {
				return err
			}
			return file.Sync()
		}},
	} {
		probes.Go(func() { m.runProbe(t, name, probe.period, probe.do) })
	}
	t.Cleanup(func() {
		conn.Close()
		probes.Wait()
		file.Close()
	})
	return m
}

// rules implements load.Rules for a testbed, allowing for machine latency.
type rules struct {
	*past.Record
	latencyMonitor *latencyMonitor
}

// heartbeatMissDelay is the machine latency above which heartbeats may be missed without any fault.
const heartbeatMissDelay = time.Second

func (r rules) MayClose(node int, what string, err *amqp091.Error, from, to time.Time) bool {
	latency, _ := r.latencyMonitor.maxLatency(span{from, to})
	return r.Record.MayClose(node, what, err, from, to) || latency > heartbeatMissDelay && strings.Contains(err.Reason, "i/o timeout")
}

// dialEcho returns a connection from one host to an echo server on another.
func (n *network) dialEcho(from, host int) net.Conn {
	n.t.Helper()
	runOn := func(host int, do func() error) error {
		if host == Clients {
			return do()
		}
		return inNetns(n.hostName(host), do)
	}
	return dialEchoServer(n.t, n.address(host)+":"+echoPort, func(do func() error) error { return runOn(host, do) }, func(do func() error) error { return runOn(from, do) })
}

func dialLoopbackEcho(t testing.TB) net.Conn {
	t.Helper()
	runLocally := func(do func() error) error { return do() }
	return dialEchoServer(t, "127.0.0.1:0", runLocally, runLocally)
}

// dialEchoServer starts an echo server for a single connection and dials it. onServer and onClient run a function on
// the respective host.
func dialEchoServer(t testing.TB, address string, onServer, onClient func(do func() error) error) (conn net.Conn) {
	t.Helper()
	var l net.Listener
	err := onServer(func() (err error) { l, err = net.Listen("tcp", address); return err })
	if err != nil {
		t.Fatalf("listen on %s: %v", address, err)
	}
	defer l.Close()
	if err := onClient(func() (err error) { conn, err = net.Dial("tcp", l.Addr().String()); return err }); err != nil {
		t.Fatalf("dial %s: %v", address, err)
	}
	t.Cleanup(func() { conn.Close() })
	server, err := l.Accept()
	if err != nil {
		t.Fatalf("accept on %s: %v", address, err)
	}
	go func() {
		_, _ = io.Copy(server, server) // until the connection is closed
		server.Close()
	}()
	return conn
}

// roundTrip sends a byte to an echo server and waits for the reply.
func roundTrip(conn net.Conn) error {
	b := []byte{0}
	if _, err := conn.Write(b); err != nil {
		return err
	}
	_, err := io.ReadFull(conn, b)
	return err
}

// runProbe calls do periodically and records how late each call completes.
func (m *latencyMonitor) runProbe(t testing.TB, name string, period time.Duration, do func() error) {
	for t.Context().Err() == nil {
		due := time.Now().Add(period)
		load.Pause(t.Context(), period)
		if do() != nil {
			return // the test has ended
		}
		done := time.Now()
		m.mu.Lock()
		m.delays[name] = append(m.delays[name], span{due, done})
		m.mu.Unlock()
	}
}

// maxLatency returns the sum of each probe's worst delay during s, and a description.
func (m *latencyMonitor) maxLatency(s span) (sum time.Duration, description string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range []string{"timer", "echo", "sync"} {
		var worst time.Duration
		for _, l := range m.delays[name] {
			if l.from.Before(s.to) && l.to.After(s.from) {
				worst = max(worst, l.to.Sub(l.from))
			}
		}
		sum += worst
		description += fmt.Sprintf(" %s %s", name, formatSeconds(worst))
	}
	return sum, "machine latency:" + description
}
