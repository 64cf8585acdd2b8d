package ordinary

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/test/harness"
	"warren/test/harness/load"
	"warren/test/harness/netns"
	"warren/test/ordinary/app"
)

// In a private network, farIP is nearIP at a distance. The packets themselves are delayed, because a relay would
// acknowledge data early and so hide the node's TCP window. Not every kernel has netem.
const (
	nearIP, farIP = "192.0.2.1", "192.0.2.2"
	roundTrip     = 80 * time.Millisecond
	packetBytes   = 9000
	packetsMax    = 10000 // in flight
)

// network is where nodes and clients run. The zero value is the machine's own network, which has no distance.
type network struct{ namespace string }

func (n *network) isPrivate() bool { return n.namespace != "" }

// newPrivateNetwork creates a network namespace that lasts until the test ends.
func newPrivateNetwork(t *testing.T) (*network, error) {
	ns, err := netns.New()
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { ns.Close() })
	n := &network{fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), ns.Fd())}
	return n, n.do(func() error {
		device, err := netns.OpenTUN("far")
		if err != nil {
			return err
		}
		t.Cleanup(func() { device.Close() })
		go reflectPackets(t.Context(), device)
		// Without this setting, TCP would start each run with what it learnt in the previous one.
		err = os.WriteFile("/proc/sys/net/ipv4/tcp_no_metrics_save", []byte("1"), 0)
		if err != nil {
			return err
		}
		const script = "link set lo up\naddress add %s/24 dev far\nlink set far mtu %d txqueuelen %d up\n"
		ip := exec.Command("ip", "-batch", "-")
		ip.Stdin, ip.Stderr = strings.NewReader(fmt.Sprintf(script, nearIP, packetBytes, packetsMax)), os.Stderr
		return ip.Run()
	})
}

// reflectPackets returns each IPv4 packet after half a round trip, with its addresses swapped. That keeps its checksums.
func reflectPackets(ctx context.Context, device *os.File) {
	const source, destination, end = 12, 16, 20 // offsets in the header
	type packet struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan packet, packetsMax)
	defer close(inFlight)
	go func() {
		for p := range inFlight {
			load.Pause(ctx, time.Until(p.due))
			_, _ = device.Write(p.data) // TCP repeats a lost packet
		}
	}()
	b := make([]byte, packetBytes)
	for {
		size, err := device.Read(b)
		if err != nil {
			return
		}
		if size >= end && b[0]>>4 == 4 {
			swapped := slices.Concat(b[:source], b[destination:end], b[source:destination], b[end:size])
			inFlight <- packet{swapped, time.Now().Add(roundTrip / 2)}
		}
	}
}

func (n *network) do(f func() error) error {
	if !n.isPrivate() {
		return f()
	}
	return netns.Do(n.namespace, f)
}

// freeAddress returns an address for a listener that near and distant clients can reach.
func (n *network) freeAddress(t *testing.T) string {
	address := harness.FreeAddress(t)
	if n.isPrivate() {
		return withIP(address, nearIP)
	}
	return address
}

func withIP(address, ip string) string {
	_, port, _ := net.SplitHostPort(address)
	return net.JoinHostPort(ip, port)
}

func (n *network) newHost(t *testing.T) harness.Host {
	h := harness.Host{AMQP: n.freeAddress(t), HTTP: harness.FreeAddress(t), Cluster: harness.FreeAddress(t), Dial: n.dial}
	if n.isPrivate() {
		h.Run = []string{"nsenter", "--net=" + n.namespace}
	}
	return h
}

func (n *network) dial(ctx context.Context, protocol, address string) (conn net.Conn, err error) {
	err = n.do(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, protocol, address)
		return err
	})
	return conn, err
}

// dialer connects to the first of the addresses that accepts.
func (n *network) dialer(addresses ...string) app.Dialer {
	return func(ctx context.Context) (conn net.Conn, err error) {
		for _, address := range addresses {
			conn, err = n.dial(ctx, "tcp", address)
			if err == nil {
				break
			}
		}
		return conn, err
	}
}

// distantDialer is like dialer, from a distance. It returns nil unless the network is private.
func (n *network) distantDialer(addresses ...string) app.Dialer {
	if !n.isPrivate() {
		return nil
	}
	var distant []string
	for _, address := range addresses {
		distant = append(distant, withIP(address, farIP))
	}
	return n.dialer(distant...)
}
