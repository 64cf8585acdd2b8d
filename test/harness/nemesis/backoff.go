package nemesis

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"
)

// While a link is cut, TCP waits twice as long before each attempt to send again. When the link is
// whole, nothing arrives on its connections until the next attempt. Only the kernel knows when that is.

// applyLinks has the network do what links say, and notes until when clients wait for TCP.
func (b *Burrow) applyLinks() {
	b.t.Helper()
	cut := b.net.nodesCutFromClients()
	b.net.set(b.links)
	for _, node := range cut {
		b.history.Wait(node, b.net.retransmitDeadline(node))
	}
}

// nodesCutFromClients are the nodes that clients can't talk with.
func (n *network) nodesCutFromClients() (nodes []int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := 1; i <= n.nodes; i++ {
		if n.links[Link{From: Clients, To: i}].cuts() || n.links[Link{From: i, To: Clients}].cuts() {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

// retransmitDeadline is when TCP has sent again on all connections between a node and its clients.
func (n *network) retransmitDeadline(node int) time.Time {
	n.t.Helper()
	var longest time.Duration
	read := func() error {
		table, err := os.ReadFile("/proc/thread-self/net/tcp")
		longest = max(longest, longestRetransmitTimer(string(table), n.address(node), n.address(Clients)))
		return err
	}
	for _, err := range []error{read(), inNetns(n.hostName(node), read)} {
		if err != nil {
			n.t.Fatalf("when TCP sends again: %v", err)
		}
	}
	return time.Now().Add(longest)
}

// longestRetransmitTimer is how long it takes until the last of the connections between two hosts sends again
// what was not acknowledged, by the kernel's table of connections.
func longestRetransmitTimer(table, a, b string) (longest time.Duration) {
	const established, retransmits = "01", "01"
	hosts := []string{kernelAddress(a), kernelAddress(b)}
	for line := range strings.Lines(table) {
		f := strings.Fields(line) // number, local address, remote address, state, queues, timer:when, …
		if len(f) < 6 {
			continue
		}
		local, _, _ := strings.Cut(f[1], ":")
		remote, _, _ := strings.Cut(f[2], ":")
		kind, when, _ := strings.Cut(f[5], ":")
		if f[3] != established || kind != retransmits || local == remote || local != hosts[0] && local != hosts[1] || remote != hosts[0] && remote != hosts[1] {
			continue
		}
		if hundredths, err := strconv.ParseUint(when, 16, 32); err == nil {
			longest = max(longest, time.Duration(hundredths)*10*time.Millisecond)
		}
	}
	return longest
}

// kernelAddress is an IPv4 address as the kernel's table has it.
func kernelAddress(ip string) string {
	b := netip.MustParseAddr(ip).As4()
	return fmt.Sprintf("%08X", binary.NativeEndian.Uint32(b[:]))
}
