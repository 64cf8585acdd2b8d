package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warren/node/settings"
)

func TestClusterFormationKeys(t *testing.T) {
	const nodes = `
cluster_formation.classic_config.nodes.1 = rabbit@a.example
cluster_formation.classic_config.nodes.2 = rabbit@b.example
`
	for _, tt := range []struct {
		name, text, wantJoin string
		wantExpect           int
		wantAdvice           string
	}{
		{"node list", "cluster_formation.peer_discovery_backend = classic_config" + nodes, "a.example:25700 b.example:25700", 2, ""},
		{"node list without a backend", nodes, "a.example:25700 b.example:25700", 2, ""},
		{"partial node list", nodes + "cluster_formation.target_cluster_size_hint = 3", "a.example:25700 b.example:25700", 3, ""},
		{"only this node listed", "cluster_formation.classic_config.nodes.1 = rabbit@web-1", "", expectUnset, ""},
		{"only another node listed", "cluster_formation.classic_config.nodes.1 = rabbit@web-2", "web-2:25700", expectUnset, ""},
		{"two nodes on one host", strings.ReplaceAll(nodes, "b.example", "a.example"), "a.example:25700", 2, "lists the host a.example twice"},
		{"node list with the DNS backend", "cluster_formation.peer_discovery_backend = dns\ncluster_formation.target_cluster_size_hint = 2" + nodes, "", expectUnset, "is ignored because the peer discovery backend is dns; the dns peer discovery backend needs"},
		{"explicit join addresses", nodes + "cluster.join = c:1\ncluster.bootstrap_expect = 5", "c:1", 5, ""},
		{"DNS", "cluster_formation.peer_discovery_backend = rabbit_peer_discovery_dns\ncluster_formation.dns.hostname = all.example\ncluster_formation.target_cluster_size_hint = 3", "all.example:25700", 3, ""},
		{"DNS without a size", "cluster_formation.peer_discovery_backend = dns\ncluster_formation.dns.hostname = all.example", "all.example:25700", expectUnset, "target_cluster_size_hint"},
		{"Kubernetes", "cluster_formation.peer_discovery_backend = rabbit_peer_discovery_k8s\ncluster_formation.target_cluster_size_hint = 3", "nodes.prod:25700", 3, ""},
		{"second pod with size hint 1", "cluster_formation.peer_discovery_backend = k8s\ncluster_formation.target_cluster_size_hint = 1", "nodes.prod:25700", expectUnset, ""},
		{"Consul", "cluster_formation.peer_discovery_backend = consul", "", expectUnset, "backend consul is not supported"},
		{"no formation keys", "heartbeat = 1", "", expectUnset, ""},
	} {
		c := settings.Default()
		c.ClusterListen, c.BootstrapExpect = "10.0.0.1:25700", expectUnset
		r := newConfigReader(&c, os.Getenv)
		if err := r.parseAndApply("f", tt.text); err != nil {
			t.Fatal(err)
		}
		r.readFormation().setJoinAddresses(&c, hostNames{"web-1", "web-1.nodes.prod"})
		if got := strings.Join(c.Join, " "); got != tt.wantJoin || c.BootstrapExpect != tt.wantExpect {
			t.Errorf("%s: Join = %q, BootstrapExpect = %d, want %q and %d", tt.name, got, c.BootstrapExpect, tt.wantJoin, tt.wantExpect)
		}
		if got := strings.Join(c.Advice, "; "); !strings.Contains(got, tt.wantAdvice) || (got == "") != (tt.wantAdvice == "") {
			t.Errorf("%s: advice %q, want %q in it", tt.name, got, tt.wantAdvice)
		}
		if len(c.Unused) > 0 {
			t.Errorf("%s: unused keys = %q", tt.name, c.Unused)
		}
	}
}

func TestFirstPodBootstrapsSingleNodeCluster(t *testing.T) {
	f := formation{backend: "k8s", targetSize: 1}
	c := settings.Default()
	f.setJoinAddresses(&c, hostNames{"web-0", "web-0.nodes.prod"})
	if len(c.Join) > 0 || c.BootstrapExpect != 1 {
		t.Errorf("Join = %q, BootstrapExpect = %d, want none and 1", c.Join, c.BootstrapExpect)
	}
}

func TestFullyQualifiedHostName(t *testing.T) {
	const hosts = "127.0.0.1\tlocalhost\n10.1.2.3\tweb-1.nodes.prod.svc.cluster.local\tweb-1\n"
	if got := longName(hosts, "web-1"); got != "web-1.nodes.prod.svc.cluster.local" {
		t.Errorf("got %q", got)
	}
	if got := longName(hosts, "web"); got != "web" {
		t.Errorf("longName of an unlisted host = %q, want web", got)
	}
	short, err := os.Hostname()
	if err != nil {
		t.Skip(err)
	}
	h := localHost(func(string) string { return "rabbit@" + short + ".nodes.prod" })
	if h != (hostNames{short, short + ".nodes.prod"}) {
		t.Errorf("got %+v", h)
	}
}

func TestClusterPortFlagAppliesToDiscoveredNodes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rabbitmq.conf")
	if err := os.WriteFile(path, []byte("cluster_formation.classic_config.nodes.1 = rabbit@a\ncluster_formation.classic_config.nodes.2 = rabbit@b"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := loadConfig(t, nil, "--config", path, "--cluster-listen", "25701")
	if err != nil || !slices.Equal(c.Join, []string{"a:25701", "b:25701"}) || c.BootstrapExpect != 2 {
		t.Errorf("err = %v, Join = %q, BootstrapExpect = %d", err, c.Join, c.BootstrapExpect)
	}
}

func TestUnusableDiscoveryIsRecorded(t *testing.T) {
	const backend = "cluster_formation.peer_discovery_backend = "
	const erlangBackend = "[{peer_discovery_backend, rabbit_peer_discovery_etcd}]"
	for name, tt := range map[string]struct {
		file string
		env  stringMap
		want string
	}{
		"short name":            {file: backend + "consul", want: "backend consul"},
		"module name":           {file: backend + "rabbit_peer_discovery_aws", want: "backend aws"},
		"size hint of 1":        {file: backend + "etcd\ncluster_formation.target_cluster_size_hint = 1", want: "backend etcd"},
		"one initial node":      {file: backend + "etcd\ncluster.bootstrap_expect = 1", want: "backend etcd"},
		"unused node list":      {file: backend + "etcd\ncluster_formation.classic_config.nodes.1 = rabbit@localhost", want: "backend etcd"},
		"Erlang file":           {file: "[{rabbit, [{cluster_formation, " + erlangBackend + "}]}].", want: "backend etcd"},
		"Erlang argument":       {env: stringMap{"RABBITMQ_SERVER_START_ARGS": "-rabbit cluster_formation " + erlangBackend}, want: "backend etcd"},
		"DNS without a name":    {file: backend + "dns", want: "dns.hostname"},
		"autocluster plugin":    {env: stringMap{"RABBITMQ_ENABLED_PLUGINS": "autocluster"}, want: "plugin autocluster"},
		"autocluster variable":  {env: stringMap{"AUTOCLUSTER_TYPE": "consul"}, want: "AUTOCLUSTER_TYPE"},
		"Bitnami's second node": {env: stringMap{"RABBITMQ_CLUSTER_NODE_NAME": "rabbit@seed"}, want: "RABBITMQ_CLUSTER_NODE_NAME"},
		"Bitnami's first node":  {env: stringMap{"RABBITMQ_CLUSTER_NODE_NAME": "rabbit@seed", "RABBITMQ_NODE_NAME": "rabbit@seed"}},
		"join addresses":        {file: backend + "consul\ncluster.join = a:25672"},
		"unselected plugin":     {env: stringMap{"RABBITMQ_ENABLED_PLUGINS": "rabbitmq_peer_discovery_consul"}},
	} {
		path := filepath.Join(t.TempDir(), "node.conf")
		if err := os.WriteFile(path, []byte(tt.file), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := loadConfig(t, tt.env, "--config", path)
		if got := c.DiscoveryProblem; err != nil || !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%s: problem %q and error %v, want %q in the problem", name, got, err, tt.want)
		}
	}
}
