package nemesis

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"warren/internal/longtest"
	"warren/test/harness"
	"warren/test/harness/past"
)

// namesDir is where `ip netns` keeps the names of namespaces.
const namesDir = "/run/netns"

// Clients is the host of all clients and of this process; nodes are hosts from 1.
const Clients = past.Clients

// A Verdict is an nftables statement for the packets of a link; "" lets them through.
type Verdict string

// The verdicts that cut a link.
const (
	Dropped Verdict = "drop"   // like a cut cable
	Refused Verdict = "reject" // like a firewall or a closed port
)

// DropsLarge is the verdict of a link with a wrong MTU.
const DropsLarge Verdict = "meta length gt 1400 drop"

// lossy returns a verdict that drops the given percentage of packets.
func lossy(percent int) Verdict {
	return Verdict(fmt.Sprintf("numgen random mod 100 < %d drop", percent))
}

// cuts reports whether v blocks all packets.
func (v Verdict) cuts() bool { return v == Dropped || v == Refused }

// String returns a readable form of v.
func (v Verdict) String() string {
	if percent, ok := strings.CutPrefix(string(v), "numgen random mod 100 < "); ok {
		return "loses " + strings.TrimSuffix(percent, " drop") + " %"
	}
	return string(v)
}

// Link is one direction between two hosts.
type Link = past.Link

// network is a bridge with one host per node and one for all clients, and the packet filters between them.
// Several networks can coexist.
type network struct {
	t      testing.TB
	subnet int // N in 10.99.N.0, also used in device and namespace names
	nodes  int

	mu          sync.Mutex
	links       map[Link]Verdict // links without an entry pass all packets
	loadedRules map[int]string   // current rules of each host
}

// maxSubnets is the maximum number of concurrent networks.
const maxSubnets = 250

func (n *network) address(host int) string {
	if host == Clients {
		host = 100
	}
	return fmt.Sprintf("10.99.%d.%d", n.subnet, host)
}

// resourceName returns the name of a host's resource, or of a network-wide resource for host 0.
func (n *network) resourceName(kind string, host int) string {
	return fmt.Sprintf("%s%d.%d", kind, n.subnet, host)
}

func (n *network) bridgeName() string { return n.resourceName("bridge", 0) }

func (n *network) hostName(host int) string { return n.resourceName("host", host) }

// newNetwork creates a network that is removed when the test ends.
func newNetwork(t testing.TB, nodes int) *network {
	t.Helper()
	longtest.Require(t, "starts real processes")
	if !inNamespaces() {
		t.Skip(MissingRequirement())
	}
	n := &network{t: t, nodes: nodes, links: map[Link]Verdict{}, loadedRules: map[int]string{}}
	n.allocateSubnet()
	n.ip("link set lo up")
	n.ip("addr add " + n.address(Clients) + "/24 dev " + n.bridgeName())
	n.ip("link set " + n.bridgeName() + " up")
	t.Cleanup(n.remove)
	for i := 1; i <= n.probeHost(); i++ {
		host, port := n.hostName(i), n.resourceName("port", i)
		n.ip("netns add " + host)
		n.ip("link add " + port + " type veth peer name eth0 netns " + host)
		n.ip("link set " + port + " master " + n.bridgeName() + " up")
		n.ip("-n " + host + " link set lo up")
		n.ip("-n " + host + " addr add " + n.address(i) + "/24 dev eth0")
		n.ip("-n " + host + " link set eth0 up")
	}
	return n
}

// allocateSubnet claims an unused subnet number by creating its bridge.
func (n *network) allocateSubnet() {
	n.t.Helper()
	var out []byte
	for n.subnet = range maxSubnets {
		var err error
		if out, err = exec.Command("ip", "link", "add", n.bridgeName(), "type", "bridge").CombinedOutput(); err == nil {
			return
		}
	}
	n.t.Fatalf("no free subnet: %s", out)
}

// probeHost returns an extra host whose links are never faulted.
func (n *network) probeHost() int { return n.nodes + 1 }

// remove deletes the network and frees its subnet.
func (n *network) remove() {
	n.heal()
	for i := 1; i <= n.probeHost(); i++ {
		n.ip("link del " + n.resourceName("port", i)) // namespaces are deleted asynchronously
		n.ip("netns del " + n.hostName(i))
	}
	n.ip("link del " + n.bridgeName())
}

// ip runs iproute2 with space-separated arguments.
func (n *network) ip(args string) {
	n.t.Helper()
	if out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput(); err != nil {
		n.t.Fatalf("ip %s: %v: %s", args, err, out)
	}
}

// host returns the harness.Host of node i.
func (n *network) host(i int) harness.Host {
	return harness.Host{
		AMQP: n.address(i) + ":5672", HTTP: "127.0.0.1:15672", Cluster: n.address(i) + ":25672",
		Run: n.execPrefix(i),
		Dial: func(ctx context.Context, network, address string) (conn net.Conn, err error) {
			err = inNetns(n.hostName(i), func() error {
				conn, err = (&net.Dialer{}).DialContext(ctx, network, address)
				return err
			})
			return conn, err
		},
	}
}

// set replaces the verdicts of all links.
func (n *network) set(links map[Link]Verdict) {
	n.t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links = maps.Clone(links)
	maps.DeleteFunc(n.links, func(_ Link, v Verdict) bool { return v == "" })

	for link, v := range n.links {
		if v == DropsLarge {
			n.disableSegmentationOffload(link.From)
		}
	}

	var wg sync.WaitGroup
	for to := 0; to <= n.nodes; to++ {
		rules := n.inboundRules(to)
		if rules == n.loadedRules[to] {
			continue
		}
		n.loadedRules[to] = rules
		wg.Go(func() {
			line := slices.Concat(n.execPrefix(to), []string{"nft", "-f", "-"})
			cmd := exec.Command(line[0], line[1:]...)
			cmd.Stdin = strings.NewReader(rules)
			if out, err := cmd.CombinedOutput(); err != nil {
				n.t.Errorf("nft on %s: %v: %s", n.hostName(to), err, out)
			}
		})
	}
	wg.Wait()
}

// disableSegmentationOffload makes a host send single packets. The filters would otherwise see several small segments
// as one large packet, and drop what a real network carries.
func (n *network) disableSegmentationOffload(host int) {
	n.t.Helper()
	if host == Clients {
		n.ip("link set " + n.bridgeName() + " gso_max_segs 1")
		return
	}
	n.ip("-n " + n.hostName(host) + " link set eth0 gso_max_segs 1")
}

func (n *network) heal() { n.t.Helper(); n.set(nil) }

// execPrefix returns the command prefix that runs a command on a host.
func (n *network) execPrefix(host int) []string {
	if host == Clients {
		return nil
	}
	return []string{"ip", "netns", "exec", n.hostName(host)}
}

// inboundRules returns the nftables script for a host's inbound packets. It replaces the previous rules atomically.
func (n *network) inboundRules(to int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "add table inet cut%[1]d\ndelete table inet cut%[1]d\ntable inet cut%[1]d {\n chain input {\n  type filter hook input priority 0; policy accept;\n", n.subnet)
	for from := 0; from <= n.nodes; from++ {
		switch v := n.links[Link{From: from, To: to}]; v {
		case "":
		case Refused:
			fmt.Fprintf(&b, "  ip saddr %s meta l4proto tcp reject with tcp reset\n  ip saddr %s reject\n", n.address(from), n.address(from))
		default:
			fmt.Fprintf(&b, "  ip saddr %s %s\n", n.address(from), string(v))
		}
	}
	b.WriteString(" }\n}\n")
	return b.String()
}
