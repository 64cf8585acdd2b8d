package cluster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warren/cluster/admission"
	"warren/cluster/clustertest"
	"warren/cluster/identity"
	"warren/cluster/member"
	"warren/cluster/port"
	"warren/test/sim/network"
)

// lan is a simulated network of machines with non-loopback addresses.
type lan struct {
	t testing.TB
	*network.Network
}

func newLAN(t testing.TB) lan {
	return lan{t, network.New(1)}
}

func clusterAddrOf(machine int) string {
	return net.JoinHostPort(network.Address(machine).String(), "25672")
}

// config returns the Config of a fresh node on a machine, with the given machines in its join list.
func (l lan) config(machine int, join ...int) Config {
	cfg := l.onMachine(loopbackConfig(l.t), machine)
	for _, other := range join {
		cfg.Join = append(cfg.Join, clusterAddrOf(other))
	}
	return cfg
}

func (l lan) onMachine(cfg Config, machine int) Config {
	cfg.Listen, cfg.Network = clusterAddrOf(machine), l.Host(machine)
	return cfg
}

// start starts a node that accepts every join request that its port admits.
func (l lan) start(cfg Config) (*node, *clustertest.LogBuffer) {
	log := new(clustertest.LogBuffer)
	return startNodeWithLog(l.t, cfg, slog.New(slog.NewTextHandler(log, nil)), func(c *Cluster) {
		c.OnJoin(func(context.Context, member.Joiner) error { return nil })
	}), log
}

// startJoinedCluster returns nodes on machines 1 to n that have exchanged passes (membership keys). The first node
// has no join list, and the join lists of the others name only the first.
func (l lan) startJoinedCluster(n int, access Access) (nodes []*node) {
	for machine := 1; machine <= n; machine++ {
		cfg := l.config(machine)
		if cfg.Access = access; machine > 1 {
			cfg.Join = []string{clusterAddrOf(1)}
			nodes[0].gate.Allow(network.Address(machine))
		}
		next, _ := l.start(cfg)
		next.waitFormed(l.t)
		nodes = append(nodes, next)
	}
	l.waitConverged(nodes)
	return nodes
}

// waitConverged waits until all nodes are connected, and know each other on disk and by gossip.
func (l lan) waitConverged(nodes []*node) {
	l.t.Helper()
	waitConnected(l.t, nodes)
	clustertest.Eventually(l.t, "all nodes know each other", func() bool {
		for _, a := range nodes {
			for _, b := range nodes {
				m, _ := a.gossip.Member(b.id)
				if a != b && (!m.Alive || a.identity.Get().Members[b.id] != b.Advertised() || a.gate.Pass(b.id) == nil) {
					return false
				}
			}
		}
		return true
	})
}

// restart stops a node and starts it with a changed configuration.
func (l lan) restart(n *node, change func(*Config)) *node {
	n.stop(l.t)
	cfg := n.cfg
	change(&cfg)
	next, _ := l.start(cfg)
	return next
}

// expectRefused starts a node, waits until it logs the given refusal, and checks that it knows no other node.
func (l lan) expectRefused(cfg Config, refusal string) *node {
	l.t.Helper()
	n, log := l.start(cfg)
	clustertest.Eventually(l.t, "the node logs: "+refusal, func() bool { return log.Has(refusal) })
	if len(n.Members()) != 1 || len(n.Peers()) > 0 {
		l.t.Errorf("a refused node sees %v", n.Members())
	}
	return n
}

// admitsHelloWithIDs reports whether n accepts a hello from a machine that has no secret, and presents only a
// member's node id and cluster id.
func (l lan) admitsHelloWithIDs(n, member *node, machine int) bool {
	l.t.Helper()
	c, err := l.Host(machine).Dial(l.t.Context(), n.cfg.Listen)
	if err != nil {
		l.t.Fatal(err)
	}
	defer c.Close()
	c.Write(port.Hello{Role: port.RoleCall, ID: member.id, ClusterID: member.identity.Get().ClusterID}.Append(nil))
	resp := make([]byte, 6) // magic, version, status
	if _, err := io.ReadFull(c, resp); err != nil {
		l.t.Fatal(err)
	}
	return resp[5] == 0
}

func withoutAdmissionFile(t testing.TB) func(*Config) {
	return func(cfg *Config) {
		if err := os.Remove(filepath.Join(cfg.DataDir, admission.FileName)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestUnknownHostNeedsAllowJoin(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		nodes := l.startJoinedCluster(2, Access{})
		outsider := l.expectRefused(l.config(9, 1), "the same cluster.secret, or run `warren ctl allow_join 192.0.2.9`")
		if len(nodes[0].Members()) != 2 {
			t.Errorf("a member sees %v", nodes[0].Members())
		}
		if err := nodes[1].AllowJoin(t.Context(), []netip.Addr{network.Address(9)}); err != nil { // asks a member that is not in the outsider's join list
			t.Fatal(err)
		}
		l.waitConverged(append(nodes, outsider))
	})
}

func TestAdmissionByJoinListOrAnyHost(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"join list": func(c *Config) { c.Join = []string{clusterAddrOf(2)} },
		"any host":  func(c *Config) { c.AdmitAnyHost = true },
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t testing.TB) {
				l := newLAN(t)
				first := l.restart(l.startJoinedCluster(1, Access{})[0], change)
				second, _ := l.start(l.config(2, 1))
				l.waitConverged([]*node{first, second})
			})
		})
	}
}

func TestNewNodeAtMemberAddressRefused(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		nodes := l.startJoinedCluster(2, Access{})
		first := l.restart(nodes[0], func(*Config) {}) // the restart clears the allow_join permission
		l.waitConverged([]*node{first, nodes[1]})
		nodes[1].stop(t)
		outsider := l.expectRefused(l.config(2, 1), "allow_join 192.0.2.2")
		conns := outsider.port.Refused.Load() + outsider.port.Accepted.Load()
		clustertest.Eventually(t, "the member dials the address", func() bool {
			return outsider.port.Accepted.Load() > conns+1 || len(first.Members()) > 2
		})
		if len(first.Members()) > 2 {
			t.Errorf("the member sees %v", first.Members())
		}
	})
}

func TestMembersAreAdmittedAtNewAddresses(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		nodes := l.startJoinedCluster(3, Access{})
		for _, n := range nodes {
			n.stop(t)
		}
		for i, machine := range []int{1, 12, 13} {
			nodes[i], _ = l.start(l.onMachine(nodes[i].cfg, machine))
		}
		l.waitConverged(nodes)
	})
}

// The data directory of an older release has no passes.
func TestMembersWithoutPassesAdmittedAtNewAddresses(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		nodes := l.startJoinedCluster(2, Access{})
		for _, n := range nodes {
			n.stop(t)
			withoutAdmissionFile(t)(&n.cfg)
		}
		for i, machine := range []int{1, 12} {
			nodes[i], _ = l.start(l.onMachine(nodes[i].cfg, machine))
		}
		l.waitConverged(nodes)
	})
}

func TestMemberWithoutPassesAdmittedAtKnownAddress(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		nodes := l.startJoinedCluster(2, Access{})
		nodes[1].stop(t)
		nodes[0] = l.restart(nodes[0], func(*Config) {})
		nodes[1] = l.restart(nodes[1], withoutAdmissionFile(t))
		l.waitConverged(nodes)
		clustertest.Eventually(t, "the new pass replaces the old one", func() bool {
			return slices.Equal(nodes[0].gate.Pass(nodes[1].id), nodes[1].gate.Pass(nodes[1].id))
		})
	})
}

func TestMemberIDsDoNotAdmitOtherHost(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		nodes := l.startJoinedCluster(2, Access{})
		nodes[1].stop(t)
		cfg := l.config(9, 1)
		ids, err := os.ReadFile(filepath.Join(nodes[1].cfg.DataDir, identity.FileName))
		if err := errors.Join(err, os.WriteFile(filepath.Join(cfg.DataDir, identity.FileName), ids, 0o600)); err != nil {
			t.Fatal(err)
		}
		l.expectRefused(cfg, "allow_join 192.0.2.9")
	})
}

func TestMemberIDsDoNotAdmitOtherHostAfterSecret(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		nodes := l.startJoinedCluster(2, Access{Secret: clustertest.SecretA})
		nodes[1].stop(t)
		if l.admitsHelloWithIDs(l.restart(nodes[0], func(cfg *Config) { cfg.PreviouslyNone = true }), nodes[1], 9) {
			t.Error("a hello with only a member's ids was admitted, although the member has a pass")
		}
	})
}

func TestFormerMemberAddressNotTrusted(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		nodes := l.startJoinedCluster(2, Access{})
		nodes[0] = l.restart(nodes[0], func(*Config) {}) // the restart clears the allow_join permission
		l.waitConverged(nodes)
		nodes[1] = l.restart(nodes[1], func(cfg *Config) { *cfg = l.onMachine(*cfg, 12) })
		l.waitConverged(nodes)
		clustertest.Eventually(t, "gossip has the new address", func() bool {
			m, _ := nodes[0].gossip.Member(nodes[1].id)
			return m.Seen == clusterAddrOf(12)
		})
		if nodes[0].gate.KnowsHost(network.Address(2)) {
			t.Error("gossip is still accepted from the member's former address")
		}
		if l.admitsHelloWithIDs(nodes[0], nodes[1], 2) {
			t.Error("a hello with only a member's ids was admitted from its former address")
		}
	})
}

func TestRefusalDisclosesNoID(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		n := l.startJoinedCluster(1, Access{})[0]
		hello := port.Hello{Role: port.RoleCall, ID: clustertest.NodeA}
		otherClusterHello := port.Hello{Role: port.RoleLane, ID: clustertest.NodeA, ClusterID: clustertest.NodeB}
		for _, sent := range [][]byte{hello.Append(nil), otherClusterHello.Append(nil), []byte("WRN1\x07\x01"), []byte("WRN1\x01\x77"), []byte("\x16\x03\x01\x00\x00\x00")} {
			c, err := l.Host(9).Dial(t.Context(), clusterAddrOf(1))
			if err != nil {
				t.Fatal(err)
			}
			c.Write(sent)
			got, _ := io.ReadAll(c)
			c.Close()
			if len(got) == 0 || bytes.Contains(got, []byte(n.id)) || bytes.Contains(got, []byte(n.waitFormed(t).ClusterID)) {
				t.Errorf("the response to %q is %q", sent, got)
			}
		}
	})
}

func TestOnlyKnownHostsMaySendPlainGossip(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		plainNode := l.restart(l.startJoinedCluster(2, Access{})[0], func(*Config) {})
		udpAddr := func(host netip.Addr) net.Addr { return net.UDPAddrFromAddrPort(netip.AddrPortFrom(host, 1)) }
		clustertest.Eventually(t, "a member's packets are accepted", func() bool { return plainNode.port.AcceptsPlainPacket(udpAddr(network.Address(2))) })
		if plainNode.port.AcceptsPlainPacket(udpAddr(network.Address(9))) {
			t.Error("an unknown host's packets are accepted")
		}
		cfg := l.config(3)
		cfg.Secret = clustertest.SecretA
		if secretNode, _ := l.start(cfg); secretNode.port.AcceptsPlainPacket(udpAddr(network.Loopback(1))) {
			t.Error("plain packets from loopback are accepted, although the node has a secret")
		}
	})
}

func TestRemovedNodeIsExpelled(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		nodes := l.startJoinedCluster(2, Access{})
		nodes[1].stop(t)
		nodes[0] = l.restart(nodes[0], func(*Config) {})
		nodes[0].Forget(nodes[1].id)
		removedNode, _ := l.start(nodes[1].cfg)
		clustertest.Eventually(t, "the node learns of its removal", func() bool {
			select {
			case <-removedNode.Expelled():
				return true
			default:
				return false
			}
		})
	})
}

// rollingRestart restarts each node in turn with a new Access, and waits each time until all are connected
// again.
func (l lan) rollingRestart(nodes []*node, access Access, prepare func(*Config)) {
	l.t.Helper()
	for i := range nodes {
		nodes[i] = l.restart(nodes[i], func(c *Config) {
			prepare(c)
			c.Access = access
		})
		l.waitConverged(nodes)
	}
}

func TestRollingSecretAdoption(t *testing.T) {
	for name, c := range map[string]struct {
		access  Access
		prepare func(testing.TB) func(*Config)
	}{
		"a secret":                  {Access{Secret: clustertest.SecretA}, func(testing.TB) func(*Config) { return func(*Config) {} }},
		"a cookie, with an upgrade": {Access{Secret: []byte("short"), SecretIsCookie: true}, withoutAdmissionFile},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t testing.TB) {
				l := newLAN(t)
				nodes := l.startJoinedCluster(3, Access{})
				nodes[0] = l.restart(nodes[0], func(cfg *Config) { c.prepare(t)(cfg); cfg.Access, cfg.AdmitAnyHost = c.access, true })
				l.waitConverged(nodes)
				if nodes[0].UsesSecret(nodes[1].id) {
					t.Fatal("UsesSecret = true for a member without the secret")
				}
				l.expectRefused(l.config(9, 1), "the peer requires a cluster secret")
				l.rollingRestart(nodes, c.access, c.prepare(t))
				nodes[0].RequireSecret()
				nodes[0] = l.restart(nodes[0], func(*Config) {})
				nodes[1].stop(t)
				nodes[2].stop(t)
				noSecretCfg := nodes[1].cfg
				noSecretCfg.Access = Access{}
				l.expectRefused(noSecretCfg, "the peer requires a cluster secret")
			})
		})
	}
}

func TestSecretStaysRequiredAfterUpgrade(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		n := l.restart(l.startJoinedCluster(2, Access{Secret: clustertest.SecretA})[0], withoutAdmissionFile(t))
		if n.gate.AllowsPlain() {
			t.Error("after an upgrade, the node admits peers without the secret")
		}
	})
}

func TestSecretStaysRequiredAfterRecovery(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		nodes := l.startJoinedCluster(2, Access{Secret: clustertest.SecretA})
		nodes[1].stop(t)
		first := l.restart(nodes[0], func(cfg *Config) {
			s, err := OpenSurvivor(cfg.DataDir, cfg.Fatal, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
		})
		if first.IsAdoptingSecret() {
			t.Error("the node no longer requires its secret")
		}
		if l.admitsHelloWithIDs(first, nodes[1], 9) {
			t.Error("a host without the secret is admitted")
		}
	})
}

func TestNewClusterRequiresCookieImmediately(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		l.startJoinedCluster(1, Access{Secret: []byte("short"), SecretIsCookie: true, AdmitAnyHost: true})
		l.expectRefused(l.config(9, 1), "the peer requires a cluster secret")
	})
}

func TestRollingSecretRotation(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		nodes := l.startJoinedCluster(3, Access{Secret: clustertest.SecretA})
		l.rollingRestart(nodes, Access{Secret: clustertest.SecretB, PreviousSecret: clustertest.SecretA}, func(*Config) {})
		if !nodes[0].UsesSecret(nodes[1].id) || !nodes[0].UsesSecret(nodes[2].id) {
			t.Error("nodes that have both secrets use the previous one")
		}
		l.rollingRestart(nodes, Access{Secret: clustertest.SecretB}, func(*Config) {})
		cfg := l.config(9, 1)
		cfg.Secret = clustertest.SecretA
		l.expectRefused(cfg, "cluster secret mismatch")
	})
}

func TestPreviouslyNoneJoinsClusterWithoutSecret(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		first := l.startJoinedCluster(1, Access{AdmitAnyHost: true})[0]
		cfg := l.config(2, 1)
		cfg.Access = Access{Secret: clustertest.SecretA, PreviouslyNone: true}
		second, _ := l.start(cfg)
		l.waitConverged([]*node{first, second})
	})
}

func TestAccessWarnings(t *testing.T) {
	for _, c := range []struct {
		access Access
		listen string
		want   string
	}{
		{Access{}, ":25672", "has no secret"},
		{Access{}, "host:25672", "has no secret"},
		{Access{AdmitAnyHost: true}, "[::]:25672", "admits any host"},
		{Access{}, "127.0.0.1:25672", ""},
		{Access{Secret: clustertest.SecretA}, ":25672", ""},
		{Access{Secret: []byte("short"), SecretIsCookie: true}, ":25672", "can be guessed"},
		{Access{Secret: clustertest.SecretA, PreviousSecret: clustertest.SecretB}, ":25672", "previous secret"},
		{Access{Secret: clustertest.SecretA, PreviouslyNone: true}, ":25672", "without a secret"},
	} {
		got := strings.Join(c.access.Warnings(c.listen), "\n")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v at %s: got %q, want %q", c.access, c.listen, got, c.want)
		}
	}
}

func TestNodeFindsMemberThatWasDownAtJoin(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		nodes := l.startJoinedCluster(3, Access{})
		a, b, downNode := nodes[0], nodes[1], nodes[2]
		downNode.stop(t)
		clustertest.Eventually(t, "gossip reports the node as down", func() bool {
			x, _ := a.gossip.Member(downNode.id)
			y, _ := b.gossip.Member(downNode.id)
			return !x.Alive && !y.Alive
		})
		a.gate.Allow(network.Address(4))
		newNode, _ := l.start(l.config(4, 1))
		newNode.waitFormed(t)
		l.waitConverged([]*node{a, b, newNode})
		clustertest.Eventually(t, "the new node has the address", func() bool { return len(newNode.addresses.Find(downNode.id)) > 0 })
		if err := newNode.ConnectMember(downNode.id); err != nil { // as when the metadata lists it
			t.Fatal(err)
		}
		a.stop(t)
		b.stop(t)
		newNode = l.restart(newNode, func(*Config) {})
		downNode, _ = l.start(downNode.cfg)
		waitConnected(t, []*node{newNode, downNode})
	})
}
