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

// While a link is cut, TCP doubles its retransmission timeout after each attempt. After the link is restored,
// its connections stay silent until the next attempt, whose time must be read from the kernel.

// applyLinks applies b.links to the network and records how long clients must wait for TCP to retransmit.
func (b *Testbed) applyLinks() {
	b.t.Helper()
	cutNodes := b.net.nodesCutFromClients()
	b.net.set(b.links)
	for _, node := range cutNodes {
		b.history.AddBackoff(node, b.net.retransmitDeadline(node))
	}
}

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

// retransmitDeadline returns the time by which TCP will have retransmitted on all connections between a node
// and its clients.
func (n *network) retransmitDeadline(node int) time.Time {
	n.t.Helper()
	var longest time.Duration
	readTimers := func() error {
		table, err := os.ReadFile("/proc/thread-self/net/tcp")
		longest = max(longest, longestRetransmitTimer(string(table), n.address(node), n.address(Clients)))
		return err
	}
	for _, err := range []error{readTimers(), inNetns(n.hostName(node), readTimers)} {
		if err != nil {
			n.t.Fatalf("read TCP timers: %v", err)
		}
	}
	return time.Now().Add(longest)
}

// longestRetransmitTimer parses /proc/net/tcp and returns the longest pending retransmission timer of the
// connections between hosts a and b.
func longestRetransmitTimer(table, a, b string) (longest time.Duration) {
	const stateEstablished, timerRetransmit = "01", "01"
	hosts := []string{kernelAddress(a), kernelAddress(b)}
	for line := range strings.Lines(table) {
		f := strings.Fields(line) // number, local address, remote address, state, queues, timer:when, …
		if len(f) < 6 {
			continue
		}
		local, _, _ := strings.Cut(f[1], ":")
		remote, _, _ := strings.Cut(f[2], ":")
		kind, when, _ := strings.Cut(f[5], ":")
		if f[3] != stateEstablished || kind != timerRetransmit || local == remote || local != hosts[0] && local != hosts[1] || remote != hosts[0] && remote != hosts[1] {
			continue
		}
		if hundredths, err := strconv.ParseUint(when, 16, 32); err == nil {
			longest = max(longest, time.Duration(hundredths)*10*time.Millisecond)
		}
	}
	return longest
}

// kernelAddress formats an IPv4 address as in /proc/net/tcp.
func kernelAddress(ip string) string {
	b := netip.MustParseAddr(ip).As4()
	return fmt.Sprintf("%08X", binary.NativeEndian.Uint32(b[:]))
}
