package nodetest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"warren/cluster/raftgroup"
	"warren/fsm/meta"
	"warren/mq"
	"warren/node/groups"
	"warren/node/settings"
	"warren/test/harness"
	"warren/test/sim/network"
)

// JoinConfig returns the configuration of a node that joins the given nodes.
func JoinConfig(t *testing.T, name string, members ...*Node) settings.Config {
	cfg := SingleNodeConfig(t, name)
	cfg.BootstrapExpect = 0
	for _, n := range members {
		cfg.Join, cfg.Network = append(cfg.Join, n.Address()), n.Config.Network
	}
	return cfg
}

// Voters returns the voters of a group according to its leader, or nil if none of the nodes leads it.
func Voters(t *testing.T, nodes []*Node, id mq.GroupID) (out []string) {
	t.Helper()
	for _, n := range nodes {
		g := n.Groups.Get(id)
		if g == nil {
			continue
		}
		if _, leads := g.LeadingTerm(); !leads {
			continue
		}
		servers, _, err := g.Servers()
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range servers {
			if s.Voter {
				out = append(out, s.ID)
			}
		}
		return out
	}
	return nil
}

// StartOnOwnHosts starts a cluster in simulated time. Each node has its own host, which a test can kill.
func StartOnOwnHosts(t *testing.T, n int) (net *network.Network, nodes []*Node) {
	t.Helper()
	t.Cleanup(func() { time.Sleep(WaitTimeout) }) // let the calls of stopped nodes time out
	net = network.New(1)
	for i := 1; i <= n; i++ {
		cfg := JoinConfig(t, fmt.Sprint("node", i), nodes...)
		if i == 1 {
			cfg = SingleNodeConfig(t, "node1")
		}
		cfg.Network, cfg.ClusterListen, cfg.Groups = net.Host(i), network.Address(i).String()+":25672", 3
		cfg.Stream.Listen, cfg.Secret = "127.0.0.1:0", []byte("the secret of this test cluster")
		nodes = append(nodes, Start(t, cfg).AwaitReady())
	}
	Await(t, "every group to have all nodes as voters", func() bool {
		return !slices.ContainsFunc([]mq.GroupID{0, 1, 2, 3}, func(g mq.GroupID) bool { return len(Voters(t, nodes, g)) < n })
	})
	return net, nodes
}

// Kill stops a node of StartOnOwnHosts without notice to the others.
func (r *Node) Kill() {
	r.Config.Network.(*network.Host).Kill()
	r.Stop()
}

// BootstrapConfigs returns the configurations of new nodes that bootstrap a cluster together.
func BootstrapConfigs(t *testing.T, names ...string) (configs []settings.Config) {
	t.Helper()
	var addresses []string
	for _, name := range names {
		addresses = append(addresses, harness.FreeAddress(t))
		configs = append(configs, SingleNodeConfig(t, name))
	}
	for i := range configs {
		configs[i].ClusterListen, configs[i].BootstrapExpect, configs[i].Join = addresses[i], len(names), addresses
		configs[i].Network = configs[0].Network
	}
	return configs
}

// AddForgottenMember leaves a removed node in the member list. A leader of an older release did that if the
// node started while it is being removed.
func (r *Node) AddForgottenMember(id mq.NodeID) {
	r.T.Helper()
	ops := r.Broker.View().ForgetNode(id)
	ops[0] = meta.NodePut{ID: id, Name: string(id)} // in place of the NodeRemove
	if err := r.Groups.Propose(r.T.Context(), ops...); err != nil {
		r.T.Fatal(err)
	}
}

// StartSingle starts a single node, and waits until it is ready.
func StartSingle(t *testing.T, name string) *Node {
	t.Helper()
	return Start(t, SingleNodeConfig(t, name)).AwaitReady()
}

// CountVotes returns the number of queue groups in which each node votes, and the total number of groups.
func CountVotes(t *testing.T, nodes []*Node) (perNode []int, groupCount int) {
	t.Helper()
	perNode = make([]int, len(nodes))
	for _, g := range nodes[0].Broker.View().Groups() {
		groupCount++
		ids := Voters(t, nodes, g.ID)
		for i, n := range nodes {
			if slices.Contains(ids, n.Cluster.ID()) {
				perNode[i]++
			}
		}
	}
	return perNode, groupCount
}

// StartFourWithFourGroups starts four nodes with four queue groups, and waits until each node votes in three
// groups.
func StartFourWithFourGroups(t *testing.T) []*Node {
	t.Helper()
	cfg := SingleNodeConfig(t, "one")
	cfg.Groups = 4
	nodes := []*Node{Start(t, cfg).AwaitReady()}
	for _, name := range []string{"two", "three", "four"} {
		cfg := JoinConfig(t, name, nodes[0])
		cfg.Groups = 4
		nodes = append(nodes, Start(t, cfg).AwaitReady())
	}
	Await(t, "each node to vote in three of the four groups", func() bool {
		votesPerNode, groupCount := CountVotes(t, nodes)
		return groupCount == 4 && slices.Min(votesPerNode) == 3 && slices.Max(votesPerNode) == 3
	})
	return nodes
}

// StartThreeVoters starts three nodes that vote in every group. They are configured to move a lost node's
// replicas immediately. The returned function applies the same settings to further nodes.
func StartThreeVoters(t *testing.T, groupCount int) (nodes []*Node, configure func(settings.Config) settings.Config) {
	t.Helper()
	configure = func(c settings.Config) settings.Config { c.Groups, c.MoveReplicasAfter = groupCount, 0; return c }
	one := Start(t, configure(SingleNodeConfig(t, "one"))).AwaitReady()
	nodes = []*Node{one, Start(t, configure(JoinConfig(t, "two", one))), Start(t, configure(JoinConfig(t, "three", one)))}
	Await(t, "three nodes to become voters", func() bool {
		for id := groups.Metadata; id <= mq.GroupID(groupCount); id++ {
			if len(Voters(t, nodes, id)) != 3 {
				return false
			}
		}
		return true
	})
	return nodes, configure
}

// StartTwoVoters starts a cluster that needs both nodes for a majority.
func StartTwoVoters(t *testing.T, firstConfig settings.Config) (one, two *Node) {
	t.Helper()
	one = Start(t, firstConfig).AwaitReady()
	two = Start(t, JoinConfig(t, "two", one)).AwaitReady()
	Await(t, "both nodes to become voters", func() bool { return len(Voters(t, []*Node{one, two}, groups.Metadata)) == 2 })
	return one, two
}

// TakeSnapshot takes a snapshot of the node's replica of a group.
func (r *Node) TakeSnapshot(id mq.GroupID) {
	r.T.Helper()
	if err := r.Groups.Get(id).Snapshot(r.T.Context()); err != nil {
		r.T.Fatal(err)
	}
}

// TakeLeadership transfers a group's leadership from one of others to r.
func (r *Node) TakeLeadership(id mq.GroupID, others ...*Node) {
	r.T.Helper()
	Await(r.T, "the leadership to be handed over", func() bool {
		if _, leads := r.Groups.Get(id).LeadingTerm(); leads {
			return true
		}
		for _, n := range others {
			if g := n.Groups.Get(id); g != nil {
				transferLeadership(r, g)
			}
		}
		return false
	})
}

func transferLeadership(r *Node, g *raftgroup.Group) {
	if _, leads := g.LeadingTerm(); leads {
		_ = g.TransferTo(r.T.Context(), r.Cluster.ID()) // the next round retries
	}
}

// RestartConfig returns a configuration that restarts a node at the address that its peers know.
func (r *Node) RestartConfig() settings.Config {
	cfg := *r.Config
	cfg.ClusterListen = r.Address()
	return cfg
}

// Propose commits metadata changes.
func (r *Node) Propose(ops ...meta.Op) {
	r.T.Helper()
	if err := r.Groups.Propose(r.T.Context(), ops...); err != nil {
		r.T.Fatal(err)
	}
}
