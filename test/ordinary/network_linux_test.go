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
	n, err := newNamespace(t)
	if err != nil {
		return nil, err
	}

	device, err := n.addDevice(t, "far", nearIP)
	if err != nil {
		return nil, err
	}
	go delayPackets(t.Context(), device, device, swapAddresses)
	return n, nil
}

func newNamespace(t *testing.T) (*network, error) {
	ns, err := netns.New()
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { ns.Close() })

	n := &network{fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), ns.Fd())}
	return n, n.do(func() error {
		// Without this setting, TCP would start each run with what it learnt in the previous one.
		err := os.WriteFile("/proc/sys/net/ipv4/tcp_no_metrics_save", []byte("1"), 0)
		if err != nil {
			return err
		}
		return runIP("link set lo up\n")
	})
}

// addDevice adds a TUN device, which gets the packets for the other addresses of ip's subnet until the test ends.
func (n *network) addDevice(t *testing.T, name, ip string) (device *os.File, err error) {
	err = n.do(func() error {
		device, err = netns.OpenTUN(name)
		if err != nil {
			return err
		}
		t.Cleanup(func() { device.Close() })

		const script = "address add %[1]s/24 dev %[2]s\nlink set %[2]s mtu %[3]d txqueuelen %[4]d up\n"
		return runIP(fmt.Sprintf(script, ip, name, packetBytes, packetsMax))
	})
	return device, err
}

func runIP(script string) error {
	ip := exec.Command("ip", "-batch", "-")
	ip.Stdin, ip.Stderr = strings.NewReader(script), os.Stderr
	return ip.Run()
}

// The offsets of the addresses in an IPv4 header.
const sourceOffset, destinationOffset, addressesEnd = 12, 16, 20

// swapAddresses returns a packet that goes back to its sender. Its checksums stay valid.
func swapAddresses(p []byte) []byte {
	return slices.Concat(p[:sourceOffset], p[destinationOffset:addressesEnd], p[sourceOffset:destinationOffset], p[addressesEnd:])
}

// delayPackets passes a copy of each IPv4 packet on after half a round trip.
func delayPackets(ctx context.Context, from, to *os.File, copyOf func([]byte) []byte) {
	type packet struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan packet, packetsMax)
	defer close(inFlight)
	go func() {
		for p := range inFlight {
			load.Pause(ctx, time.Until(p.due))
			_, _ = to.Write(p.data) // TCP repeats a lost packet
		}
	}()
	b := make([]byte, packetBytes)
	for {
		size, err := from.Read(b)
		if err != nil {
			return
		}
		if size >= addressesEnd && b[0]>>4 == 4 {
			inFlight <- packet{copyOf(b[:size]), time.Now().Add(roundTrip / 2)}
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
