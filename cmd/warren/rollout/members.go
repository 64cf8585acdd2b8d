package rollout

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
	"warren/node/tunnel"
)

// memberList is one node's view of the members.
type memberList []api.Member

// askMembers returns the members as the best-connected node sees them, or nil if no node that responds sees a majority.
func (p Plan) askMembers(ctx context.Context) (best memberList) {
	addresses := slices.Concat(askAll(ctx, p.Join, resolve)...)
	for _, view := range askAll(ctx, addresses, p.fetchMembers) {
		hasMajority := len(view.alive()) > len(view)/2
		if hasMajority && len(view.alive()) > len(best.alive()) {
			best = view
		}
	}
	return best
}

// resolve returns all addresses of a HOST:PORT. A headless Service has one for each pod.
func resolve(ctx context.Context, address string) (addresses []string) {
	host, port, _ := net.SplitHostPort(address)         // validated with the configuration
	ips, _ := net.DefaultResolver.LookupHost(ctx, host) // a Service without pods has no name
	for _, ip := range ips {
		addresses = append(addresses, net.JoinHostPort(ip, port))
	}
	return addresses
}

// fetchMembers returns nil if the node does not respond.
func (p Plan) fetchMembers(ctx context.Context, address string) memberList {
	line := command.Line{Nodes: p.clientFor(address)}
	status, err := line.FetchNodeStatus(ctx)
	if err != nil {
		return nil
	}
	return status.Members
}

func (l memberList) alive() memberList {
	return slices.DeleteFunc(slices.Clone(l), func(m api.Member) bool { return !m.Alive })
}

// pods returns the pod of each member. A pod that has lost its volume is up, although its former member is still listed.
func (l memberList) pods() (pods []pod) {
	for _, m := range l {
		isUp := slices.ContainsFunc(l, func(other api.Member) bool { return other.Alive && other.Name == m.Name })
		pods = append(pods, pod{name: m.Name, ordinal: ordinalOf(m.Name), isUp: isUp})
	}
	return pods
}

// ordinalOf returns the number that ends the host in a name such as warren@warren-2 or rabbit@warren-2.warren-nodes.
func ordinalOf(name string) int {
	host, _, _ := strings.Cut(name[strings.Index(name, "@")+1:], ".")
	ordinal, err := strconv.Atoi(host[len(strings.TrimRight(host, "0123456789")):])
	if err != nil {
		return unnumbered
	}
	return ordinal
}

// checkSpare returns an error if a queue would lose its majority without one of the running members.
func (p Plan) checkSpare(ctx context.Context, members memberList) error {
	return cmp.Or(askAll(ctx, members.alive(), func(ctx context.Context, m api.Member) error {
		node := p.clientFor(m.Address)
		reply, err := node.Send(ctx, &api.Request{Verb: "check_if_node_is_quorum_critical"})

		// If a member has just failed, the others are critical.
		if err != nil || len(reply.Rows) != 1 {
			return nil
		}
		if groups, _ := reply.Rows[0]["groups"].([]any); len(groups) > 0 {
			return fmt.Errorf("the queues of the Raft groups %v lose their majority if %s stops", groups, m.Name)
		}
		return nil
	})...)
}

// clientFor returns a client for the node with a cluster address. A tunnel, unlike a peer, is never made a member.
func (p Plan) clientFor(address string) client.Nodes {
	return client.Nodes{Wanted: address, Tunneled: true, Dialer: tunnelDialer{address, p.Secret}}
}

type tunnelDialer struct {
	address string
	secret  []byte
}

func (d tunnelDialer) DialContext(ctx context.Context, _, _ string) (net.Conn, error) {
	return tunnel.Dial(ctx, d.address, d.secret)
}
