// Package target finds the node that a command names, and the way to it. A name that cannot be matched to a node is
// an error: it never stands for the local node.
package target

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
	"warren/node/membership"
)

// Options describe a command's target, besides the fields of client.Nodes.
type Options struct {
	// DefaultName is RABBITMQ_NODENAME. It applies if no node is wanted.
	DefaultName string
	// Secret returns the cluster secret, or nothing.
	Secret func() ([]byte, error)
}

// Resolve returns a client for the node that n wants. It searches at its first request, and at later ones until it has
// found the node, because some commands need no node and others wait for one to start.
func Resolve(ctx context.Context, n client.Nodes, o Options) client.Nodes {
	r := &resolver{Options: o, given: n, name: parseName(cmp.Or(n.Wanted, o.DefaultName))}
	if r.name.text == "" || r.isHTTPAddress() {
		return n
	}
	var mu sync.Mutex
	n.Resolve = func() (*client.Nodes, error) {
		mu.Lock()
		defer mu.Unlock()
		if r.found != nil {
			return r.found, nil
		}
		return r.search(ctx)
	}
	return n
}

type resolver struct {
	Options
	given client.Nodes
	name  name
	found *client.Nodes // nil until the node is known
}

// keep makes the result of a search final.
func (r *resolver) keep(n *client.Nodes) (*client.Nodes, error) {
	r.found = n
	return n, nil
}

// wanting returns the given client with another wanted node.
func (r *resolver) wanting(node string) *client.Nodes {
	n := r.given
	n.Wanted = node
	return &n
}

// isHTTPAddress tells an address from a name. NAME@HOST:PORT has a cluster port, unless there is a login.
func (r *resolver) isHTTPAddress() bool {
	if r.name.port != "" && r.given.User != "" {
		return true
	}
	return strings.Contains(r.name.prefix, ":")
}

func (r *resolver) search(ctx context.Context) (*client.Nodes, error) {
	local := r.given.Local()
	if r.name.port != "" {
		return r.reachHost(ctx, askCluster(ctx, r.given, local))
	}
	switch named := r.name.among(local); {
	case len(named) == 1:
		return r.keep(r.wanting(named[0].Name))
	case len(named) > 1 && len(named) == len(local) && r.given.Wanted == "": // all were started with the variable
		return r.keep(&r.given)
	}
	c := askCluster(ctx, r.given, local)
	if m := r.name.memberNamed(c.members); m != nil {
		return r.reachMember(ctx, c, m, false)
	}
	h := lookUp(ctx, r.name.host)
	onHost := h.members(ctx, c.members)
	if len(onHost) == 1 && onHost[0].ID != c.localID {
		return r.reachMember(ctx, c, &onHost[0], true)
	}
	isHere := h.isMachineOf(ctx, local) || c.includesLocal(onHost)
	switch {
	case isHere && len(local) == 0:
		return r.reachWithoutDataDir(ctx)
	case isHere:
		return r.chooseLocal(local)
	case len(onHost) > 1:
		return nil, client.Fail(api.ExitUnavailable, "several members run on %s: give the name of one, such as %s", r.name.host, onHost[0].Name)
	}
	return r.reachHost(ctx, c)
}

// chooseLocal handles a name whose host is this machine.
func (r *resolver) chooseLocal(local []client.Node) (*client.Nodes, error) {
	first := api.NodeNames{Name: local[0].Name, Alias: local[0].Alias}
	fits := r.name.fitsPrefixOf(first)
	switch {
	case r.given.Wanted == "" && fits:
		return r.keep(&r.given)
	case fits && len(local) == 1:
		return r.keep(r.wanting(first.Name))
	}
	return r.wanting(r.name.text), nil // its requests fail with the names of the local nodes
}

// reachWithoutDataDir handles a name whose host is this machine, while the data directory shows no running node.
func (r *resolver) reachWithoutDataDir(ctx context.Context) (*client.Nodes, error) {
	if r.given.Wanted == "" && r.name.hasDefaultPrefix() {
		return &r.given, nil
	}
	if r.name.host != "" && !membership.HasCluster(r.given.DataDir) {
		n, err := r.reachClusterPort(ctx, localCluster{})
		if !errors.Is(err, client.ErrNoSecret) {
			return n, err
		}
	}
	return r.wanting(r.name.text), nil
}

// localCluster is what a running local node knows. It is empty if none responds.
type localCluster struct {
	node    client.Node
	localID string
	port    string // the node's cluster port
	members []api.Member
}

func askCluster(ctx context.Context, given client.Nodes, local []client.Node) localCluster {
	for _, node := range local {
		l := command.Line{Nodes: client.Nodes{DataDir: given.DataDir, Wanted: node.Name}}
		s, err := l.FetchNodeStatus(ctx)
		if err != nil {
			continue
		}
		c := localCluster{node: node, localID: s.NodeID, members: s.Members}
		if self := s.Member(s.Node); self != nil {
			_, c.port, _ = net.SplitHostPort(self.Address) // without a port, the default applies
		}
		return c
	}
	return localCluster{}
}

func (c localCluster) includesLocal(members []api.Member) bool {
	return slices.ContainsFunc(members, func(m api.Member) bool { return m.ID == c.localID })
}
