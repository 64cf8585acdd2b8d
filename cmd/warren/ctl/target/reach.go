package target

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
	"warren/node/membership"
	"warren/node/tunnel"
)

const defaultHTTPPort = 15672

// reachMember returns a client for a member of the local node's cluster. byAddress means that only the host in the
// name has matched.
func (r *resolver) reachMember(ctx context.Context, c localCluster, m *api.Member, byAddress bool) (*client.Nodes, error) {
	if m.ID == c.localID {
		return r.keep(r.wanting(c.node.Name))
	}
	return r.useTunnel(ctx, byAddress, func(ctx context.Context) (net.Conn, error) {
		return c.node.OpenTunnel(ctx, url.Values{"member": {m.ID}})
	})
}

// reachHost returns a client for a node that is not known as a member.
func (r *resolver) reachHost(ctx context.Context, c localCluster) (*client.Nodes, error) {
	n, err := r.reachClusterPort(ctx, c)
	switch {
	case !errors.Is(err, client.ErrNoSecret):
		return n, err
	case r.name.port != "": // without a secret, it can only be an HTTP port
		return r.wanting(r.name.text), nil
	}
	return r.healthChecksOnly(c), nil
}

// reachClusterPort connects with the command's secret, or else with the local node's. A name has no port as a rule,
// so the candidates are those of join_cluster: the local node's port and the default.
func (r *resolver) reachClusterPort(ctx context.Context, c localCluster) (n *client.Nodes, err error) {
	secret, err := r.Secret()
	if err != nil {
		return nil, client.Fail(api.ExitUnavailable, "cannot read the cluster secret: %v", err)
	}
	ports := []string{cmp.Or(r.name.port, c.port, membership.DefaultClusterPort), cmp.Or(r.name.port, membership.DefaultClusterPort)}
	for _, port := range slices.Compact(ports) {
		address := net.JoinHostPort(r.name.host, port)
		n, err = r.useTunnel(ctx, r.name.port == "", func(ctx context.Context) (net.Conn, error) {
			if len(secret) == 0 && c.localID != "" {
				return c.node.OpenTunnel(ctx, url.Values{"address": {address}})
			}
			return tunnel.Dial(ctx, address, secret)
		})
		if !isDown(err) {
			break
		}
	}
	return n, err
}

func isDown(err error) bool {
	failure, ok := errors.AsType[*client.Error](err)
	return ok && failure.Down
}

// tunnelDialer is a client.Dialer that opens tunnels to one node.
type tunnelDialer struct {
	node string
	open func(context.Context) (net.Conn, error)
}

func (d tunnelDialer) DialContext(ctx context.Context, _, _ string) (net.Conn, error) {
	conn, err := d.open(ctx)
	if err == nil || errors.Is(err, client.ErrNoSecret) {
		return conn, err
	}
	if errors.Is(err, client.ErrNoTunnels) {
		return nil, command.RefuseNodeWithoutTunnels(d.node)
	}
	text := fmt.Sprintf("Error:\ncannot reach the node %s: %s", d.node, strings.TrimPrefix(err.Error(), "Error:\n"))
	return nil, &client.Error{Exit: api.ExitUnavailable, Text: text, Down: isDown(err)}
}

// useTunnel returns a client for the node to which open connects, once a tunnel has opened.
func (r *resolver) useTunnel(ctx context.Context, byAddress bool, open func(context.Context) (net.Conn, error)) (*client.Nodes, error) {
	n := r.wanting(r.name.text)
	n.Tunneled, n.Dialer = true, tunnelDialer{r.name.text, open}
	conn, err := n.Dialer.DialContext(ctx, "", "")
	if err != nil {
		return nil, err
	}
	conn.Close()
	if !byAddress || r.name.hasDefaultPrefix() {
		return r.keep(n)
	}
	b, err := n.Get(ctx, api.NamesPath)
	if err != nil {
		return nil, err
	}
	var names api.NodeNames
	if json.Unmarshal(b, &names) != nil || !r.name.fitsPrefixOf(names) {
		return nil, r.errOtherNode(names.Name)
	}
	return r.keep(n)
}

func (r *resolver) errOtherNode(found string) error {
	return client.Fail(api.ExitUnavailable, "the node on %s is %s, not %s", r.name.host, found, r.name.text)
}

// healthChecksOnly returns a client for a host that cannot be verified, and so gets no credentials. With it, a script
// can wait for a node that has no secret before it joins that node.
func (r *resolver) healthChecksOnly(c localCluster) *client.Nodes {
	port := cmp.Or(int(httpAddress(c.node).Port()), defaultHTTPPort)
	public := client.Nodes{Wanted: net.JoinHostPort(r.name.host, strconv.Itoa(port)), DataDir: r.given.DataDir}
	return &client.Nodes{Wanted: r.name.text, Transport: func(ctx context.Context, path string, _ *api.Request) (api.Reply, error) {
		if isHealthCheck(path) && r.name.hasDefaultPrefix() {
			_, err := public.Get(ctx, path)
			return api.Reply{}, err
		}
		return api.Reply{}, r.refusal("no running node named %s has its data in %s.\n"+
			"It is not the local node, nor known as a member of its cluster. Give its cluster secret with --erlang-cookie", r.name.text, r.given.DataDir)
	}}
}

func isHealthCheck(path string) bool { return path == "/healthz" || path == "/readyz" }

// refusal returns an error that is not worth a retry. The text ends with a remedy, to which it adds the others.
func (r *resolver) refusal(format string, args ...any) error {
	return client.Refusal("%s, run the command on that node's machine, or use --node %s:%d with --user and --password.",
		fmt.Sprintf(format, args...), cmp.Or(r.name.host, "HOST"), defaultHTTPPort)
}
