package api

import (
	"net"
	"os"
	"slices"
	"strings"
)

// rabbitPrefix begins RabbitMQ's default node name, which tools build from a host name.
const rabbitPrefix = "rabbit@"

// ResolveNode returns the name of the member that an operator's name refers to. If that is no member, or is
// ambiguous, it returns name.
//
// A member's own name takes precedence. Otherwise rabbit@HOST refers to the member that is named after HOST, or
// else to the only member that runs there. The latter needs the members' addresses, and the ID of the member
// on this machine in localID.
func ResolveNode(name string, members []Member, localID string) string {
	host, isDefaultName := strings.CutPrefix(name, rabbitPrefix)
	if !isDefaultName {
		return name
	}
	localAddress := ""
	if i := slices.IndexFunc(members, func(m Member) bool { return m.ID == localID }); i >= 0 && isOwnHost(host) {
		localAddress = members[i].addressHost()
	}
	for _, matches := range []func(Member) bool{
		func(m Member) bool { return m.Name == name },
		func(m Member) bool { return m.Name == "warren@"+host },
		func(m Member) bool { return m.nameHost() == host },
		func(m Member) bool { return isSameHost(m.nameHost(), host) },
		func(m Member) bool { return isSameHost(m.addressHost(), host) },
		func(m Member) bool { return isSameHost(m.addressHost(), localAddress) },
	} {
		i := slices.IndexFunc(members, matches)
		if i < 0 {
			continue
		}
		if slices.ContainsFunc(members, func(m Member) bool { return matches(m) && m.Name != members[i].Name }) {
			return name
		}
		return members[i].Name
	}
	return name
}

// ResolveNodeName is ResolveNode for nodes of which only the names count. Commands that destroy data use it, so it
// does not drop a domain from name: rabbit@mq1.staging must not find production's warren@mq1.
func ResolveNodeName(name string, nodes ...string) string {
	members := make([]Member, len(nodes))
	for i, node := range nodes {
		members[i].Name = node
	}
	found := Member{Name: ResolveNode(name, members, "")}
	if len(found.nameHost()) < len(Member{Name: name}.nameHost()) {
		return name
	}
	return found.Name
}

// NamesNode reports whether an operator's name refers to a node.
func NamesNode(name, node string) bool { return ResolveNodeName(name, node) == node }

// nameHost returns the member's name without a default prefix. Any other prefix stays, because it distinguishes
// the member from the default node of its host.
func (m Member) nameHost() string {
	return strings.TrimPrefix(strings.TrimPrefix(m.Name, "warren@"), rabbitPrefix)
}

func (m Member) addressHost() string {
	host, _, _ := net.SplitHostPort(m.Address) // an empty host matches nothing
	return host
}

// IsOwnHostName reports whether host is localhost, or this machine's host name with or without its domain.
func IsOwnHostName(host string) bool {
	own, _ := os.Hostname() // an empty name matches nothing
	return strings.EqualFold(host, "localhost") || isSameHost(own, host) && len(host) <= len(own)
}

func isOwnHost(host string) bool {
	own, _ := os.Hostname() // an empty name matches nothing
	return host == "localhost" || isSameHost(own, host)
}

// isSameHost reports whether two hosts are equal, or one is the other without its domain.
func isSameHost(a, b string) bool {
	if a == "" || b == "" {
		return false
	}
	return strings.EqualFold(a, b) || strings.EqualFold(withoutDomain(a), b) || strings.EqualFold(a, withoutDomain(b))
}

// withoutDomain returns the first label of a host name. It leaves an IP address or HOST:PORT as it is.
func withoutDomain(host string) string {
	if net.ParseIP(host) != nil || strings.Contains(host, ":") {
		return host
	}
	label, _, _ := strings.Cut(host, ".")
	return label
}
