package target

import (
	"net"
	"slices"
	"strings"

	"warren/management/api"
	"warren/management/client"
)

// name is PREFIX, PREFIX@HOST or PREFIX@HOST:PORT. As in RabbitMQ, a missing host means this machine.
type name struct{ text, prefix, host, port string }

func parseName(text string) name {
	prefix, address, _ := strings.Cut(text, "@")
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host = strings.Trim(address, "[]")
	}
	return name{text, prefix, host, port}
}

// hasDefaultPrefix reports whether the name means the node of its host, whatever that is called.
func (n name) hasDefaultPrefix() bool { return n.prefix == "rabbit" || n.prefix == "warren" }

// fitsPrefixOf reports whether the name refers to a node that runs on its host.
func (n name) fitsPrefixOf(node api.NodeNames) bool {
	return n.hasDefaultPrefix() || n.prefix == parseName(node.Name).prefix || n.prefix == parseName(node.Alias).prefix
}

// among returns the local nodes that have the name, or else have it as their alias.
func (n name) among(local []client.Node) []client.Node {
	var names []string
	for _, node := range local {
		names = append(names, node.Name)
	}
	if i := slices.Index(names, api.ResolveNodeName(n.text, names...)); i >= 0 {
		return local[i : i+1]
	}
	return slices.DeleteFunc(slices.Clone(local), func(node client.Node) bool { return node.Alias != n.text })
}

// memberNamed returns the member that has the name, or nil. A running member takes precedence over one that it replaces.
func (n name) memberNamed(members []api.Member) (found *api.Member) {
	var names []string
	for _, m := range members {
		names = append(names, m.Name)
	}
	wanted := api.ResolveNodeName(n.text, names...)
	for i, m := range members {
		if m.Name == wanted && (found == nil || m.Alive) {
			found = &members[i]
		}
	}
	return found
}
