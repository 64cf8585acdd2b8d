package scale

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"golang.org/x/sys/unix"

	"warren/test/harness"
)

// roundTripsEnv lists the round-trip times between the nodes, separated by commas.
const roundTripsEnv = "RTT"

// A relay in front of each cluster port delays the traffic between the nodes, because not every kernel has
// netem. The relay costs CPU time, so compare each result with the result for a round-trip time of 0.
func TestLoadsOnADelayedNetwork(t *testing.T) {
	if os.Getenv(roundTripsEnv) == "" {
		t.Skip("run make bench NAME=network")
	}
	var builds []*build
	var roundTrips []time.Duration
	for text := range strings.SplitSeq(os.Getenv(roundTripsEnv), ",") {
		d, err := time.ParseDuration(text)
		if err != nil {
			t.Fatalf("%s: %v", roundTripsEnv, err)
		}
		builds, roundTrips = append(builds, &build{name: text, exe: harness.Binary(t)}), append(roundTrips, d)
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 3, ' ', tabwriter.AlignRight)
	defer w.Flush()
	fmt.Fprintln(w, "scenario\tround trip\tmessages/s\tratio\tCPU µs\tconfirm p50 ms\tconfirm p99 ms\t")
	for _, s := range selectScenarios(t, os.Getenv(scenariosEnv)) {
		for round := range envInt(roundsEnv, 1) {
			for i, b := range builds {
				if round == 0 {
					b.runs = nil
				}
				if !t.Run(fmt.Sprintf("%s, %s, round %d", s.name, b.name, round+1), func(t *testing.T) {
					b.runs = append(b.runs, measureScenario(t, startDelayedCluster(t, roundTrips[i]/2), b.exe, s, loadTime(t)))
				}) {
					t.FailNow()
				}
			}
		}
		for _, b := range builds {
			m := b.medians()
			fmt.Fprintf(w, "%s\t%s\t%.0f\t%.2f\t%.1f\t%.2f\t%.2f\t\n", s.name, b.name, m[0], m[0]/builds[0].medians()[0], m[1], m[3], m[4])
		}
	}
}

// The delayed login takes longer than the whole run. If the benchmark started its clock before the login, it
// would have no time left to publish.
func TestBenchExcludesConnectTime(t *testing.T) {
	c, relayAddr := startCluster(t), harness.FreeAddress(t)
	relayTCP(t, relayAddr, c.Node(1).AMQP(), 60*time.Millisecond)
	runBench(t, c, c.Node(1).Exe(), scenario{flags: "--rate 10 --url amqp://" + relayAddr}, 500*time.Millisecond) // fails if it consumes nothing
}

// startDelayedCluster starts nodes whose connections to each other take oneWay in each direction.
func startDelayedCluster(t *testing.T, oneWay time.Duration) *harness.Cluster {
	c := harness.New(t, nodes, nodeFlags()...)
	for i := range nodes {
		n, relayAddr := c.Node(i+1), harness.FreeAddress(t)
		relayTCP(t, relayAddr, n.Cluster(), oneWay)
		relayGossip(t, relayAddr, n.Cluster())
		n.Flags("--cluster-advertise", relayAddr)
		n.Start()
	}
	c.WaitReady()
	return c
}

func relayTCP(t *testing.T, listenAddr, targetAddr string, oneWay time.Duration) {
	listener, err := net.Listen("tcp", listenAddr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", targetAddr)
			if err != nil {
				client.Close()
				continue
			}
			go copyDelayed(server, client, oneWay)
			go copyDelayed(client, server, oneWay)
		}
	}()
}

// copyDelayed copies a stream with a delay, and without a limit on its rate.
func copyDelayed(to, from net.Conn, delay time.Duration) {
	type piece struct {
		data []byte
		due  time.Time
	}
	pieces := make(chan piece, 4096)
	go func() {
		defer to.Close()
		timer := newFineTimer()
		defer timer.Close()
		for p := range pieces {
			timer.waitUntil(p.due)
			_, _ = to.Write(p.data) // after a failure, the other direction ends the connection
		}
	}()
	defer close(pieces)
	for buf := []byte{}; ; {
		if len(buf) < 64<<10 {
			buf = make([]byte, 1<<20)
		}
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		pieces <- piece{buf[:n], time.Now().Add(delay)}
		buf = buf[n:]
	}
}

// fineTimer is a sub-millisecond timer that waits in Go's network poller. Go's own timers round up to a
// millisecond, and a sleeping system call would hold its processor for up to 10 ms, which delays the other
// relays.
type fineTimer struct {
	*os.File
	fd int
}

func newFineTimer() fineTimer {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		panic(err)
	}
	return fineTimer{os.NewFile(uintptr(fd), "timer"), fd}
}

func (t fineTimer) waitUntil(due time.Time) {
	for remaining := time.Until(due); remaining > 0; remaining = time.Until(due) { // retries after a failure
		if unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(remaining))}, nil) == nil {
			_, _ = t.Read(make([]byte, 8))
		}
	}
}

// relayGossip forwards UDP datagrams without delay. Replies go to the sender's advertised address.
func relayGossip(t *testing.T, listenAddr, targetAddr string) {
	conn, err := net.ListenPacket("udp", listenAddr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	to, err := net.ResolveUDPAddr("udp", targetAddr)
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for datagram := make([]byte, 64<<10); ; {
			n, _, err := conn.ReadFrom(datagram)
			if err != nil {
				return
			}
			_, _ = conn.WriteTo(datagram[:n], to) // gossip tolerates losses
		}
	}()
}
