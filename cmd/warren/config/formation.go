package config

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"warren/internal/textfile"
	"warren/internal/typed"
	"warren/management/api"
	"warren/node/settings"
)

// formation holds the cluster_formation.* keys, which describe peer discovery.
type formation struct {
	backend     string
	nodes       []string // in the order of the file
	dnsHostname string
	targetSize  int // target_cluster_size_hint; 0 if unset
	// foreign names a plugin or variable that forms a cluster without these keys, and that Warren lacks.
	foreign string
}

func (r *configReader) readFormation() *formation {
	hint, _ := typed.Integer(r.values["cluster_formation.target_cluster_size_hint"]) // validated by its table row
	size := int(hint)
	backend := strings.TrimPrefix(strings.TrimPrefix(r.values["cluster_formation.peer_discovery_backend"], "rabbit_"), "peer_discovery_")
	return &formation{
		backend:     backend,
		nodes:       r.table.List(settings.FormationNodes),
		dnsHostname: r.values["cluster_formation.dns.hostname"],
		targetSize:  size,
		foreign:     r.foreignDiscovery(),
	}
}

// foreignDiscovery returns the value for formation.foreign.
func (r *configReader) foreignDiscovery() string {
	for _, name := range []string{"autocluster", "rabbitmq_autocluster", "rabbitmq_clusterer"} {
		if slices.Contains(r.cfg.Plugins.Names, name) {
			return "the plugin " + name
		}
	}
	if r.getenv("AUTOCLUSTER_TYPE") != "" {
		return "AUTOCLUSTER_TYPE"
	}
	// In Bitnami's image, every node joins the one that this variable names.
	const seedVariable = "RABBITMQ_CLUSTER_NODE_NAME"
	seed := r.getenv(seedVariable)
	if seed == "" || seed == r.getenv("RABBITMQ_NODE_NAME") || localHost(r.getenv).hasName(hostOfPeer(seed)) {
		return ""
	}
	return seedVariable
}

// hostOfPeer returns the host of NAME@HOST or HOST.
func hostOfPeer(peer string) string { return peer[strings.Index(peer, "@")+1:] }

// unsupportedDiscovery describes a way of finding peers that Warren lacks, and its replacements.
func unsupportedDiscovery(what string) string {
	return what + " is not supported: set cluster.join to the addresses of the nodes, and cluster.bootstrap_expect to the number of initial nodes, " +
		"or use the backend dns, k8s or classic_config. For a single node, remove that setting"
}

// setJoinAddresses sets the join addresses from the discovery settings, unless c already has some. RabbitMQ's keys name
// only hosts, so the port is that of this node's cluster address.
func (f *formation) setJoinAddresses(c *settings.Config, host hostNames) {
	if len(c.Join) > 0 {
		return
	}
	var hosts []string
	var problem string
	size, singleNode := f.targetSize, f.targetSize == 1
	usesNodeList := slices.Contains([]string{"", "classic_config", "classic", "config"}, f.backend)
	if !usesNodeList && len(f.nodes) > 0 {
		c.Advice = append(c.Advice, fmt.Sprintf("cluster_formation.classic_config is ignored because the peer discovery backend is %s", f.backend))
	}
	switch {
	case usesNodeList && len(f.nodes) == 0 && f.foreign != "":
		problem, singleNode = unsupportedDiscovery("peer discovery by "+f.foreign), false
	case usesNodeList:
		for _, peer := range f.nodes {
			name := hostOfPeer(peer)
			if slices.Contains(hosts, name) {
				c.Advice = append(c.Advice, fmt.Sprintf("cluster_formation lists the host %s twice: for several nodes on one host, list each host:port in cluster.join", name))
				continue
			}
			hosts = append(hosts, name)
		}
		size, singleNode = max(size, len(f.nodes)), len(f.nodes) == 1 && host.hasName(hosts[0])
	case f.backend == "dns":
		hosts = api.ParseList(f.dnsHostname)
		if len(hosts) == 0 {
			problem = "the dns peer discovery backend needs cluster_formation.dns.hostname"
		}
	case f.backend == "k8s" || f.backend == "kubernetes":
		if _, service, ok := strings.Cut(host.long, "."); ok {
			hosts = []string{service}
			singleNode = singleNode && strings.HasSuffix(host.short, "-0") // otherwise a StatefulSet that grows would form several clusters
		} else {
			problem = "k8s peer discovery cannot find the headless service, because the pod's host name has no domain: set cluster.join to the service's address"
		}
	default:
		problem, singleNode = unsupportedDiscovery("the peer discovery backend "+f.backend), false
	}
	if problem != "" {
		c.Advice = append(c.Advice, problem)
	}
	if singleNode {
		return
	}
	if len(hosts) == 0 {
		c.DiscoveryProblem = problem
		return
	}
	_, port, err := net.SplitHostPort(c.ClusterListen)
	if err != nil {
		return // Validate reports the error
	}
	for _, h := range hosts {
		c.Join = append(c.Join, net.JoinHostPort(h, port))
	}
	switch {
	case c.BootstrapExpect != expectUnset:
	case size > 1:
		c.BootstrapExpect = size
	case size == 0 && !usesNodeList:
		c.Advice = append(c.Advice, "this node can only join an existing cluster: to bootstrap a new one, set cluster_formation.target_cluster_size_hint to the number of initial nodes")
	}
}

type hostNames struct{ short, long string }

// localHost returns the names of this machine. A StatefulSet pod has its fully qualified name in /etc/hosts;
// RabbitMQ's charts and operator also set it in RABBITMQ_NODENAME.
func localHost(getenv func(string) string) hostNames {
	short, _ := os.Hostname() // on error the name is empty, and matches no peer
	h := hostNames{short: short, long: short}
	if _, name, ok := strings.Cut(getenv("RABBITMQ_NODENAME"), "@"); ok && strings.HasPrefix(name, short+".") {
		h.long = name
		return h
	}
	b, _ := textfile.Read("/etc/hosts", configFileBytesMax)
	h.long = longName(string(b), short)
	return h
}

// longName returns the fully qualified name for short from the contents of a hosts file.
func longName(hosts, short string) string {
	for _, name := range strings.Fields(hosts) {
		if short != "" && strings.HasPrefix(name, short+".") {
			return name
		}
	}
	return short
}

func (h hostNames) hasName(name string) bool {
	return name == h.short || name == h.long || name == "localhost" || strings.HasPrefix(name, h.short+".")
}
