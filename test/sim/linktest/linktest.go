// Package linktest helps to test links between clusters of real nodes, on a simulated network and clock.
// Its methods fail the test on an error, and use the vhost "/" as the administrator guest.
package linktest

import (
	"strings"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/node/settings"
	"warren/test/sim/cluster"
	"warren/test/sim/network"
)

const (
	// awaitTimeout is how much simulated time Await allows.
	awaitTimeout = 2 * time.Minute
	pollInterval = 100 * time.Millisecond
)

// Cluster is a simulated cluster of a test.
type Cluster struct {
	*cluster.Cluster
	// Via is the index of the member that requests and new connections go to.
	Via int
	// User replaces guest in HTTP requests. Its password must equal its name.
	User string

	t *testing.T
}

// Run starts one cluster for each of sizes in a bubble, and calls test. If the test fails, it prints the
// nodes' logs.
func Run(t *testing.T, sizes []int, test func(t *testing.T, c []*Cluster)) {
	RunWith(t, sizes, func(int, *settings.Config) {}, test)
}

// RunWith is like Run. It calls configure before each start of a node, with the index of its cluster.
func RunWith(t *testing.T, sizes []int, configure func(cluster int, cfg *settings.Config), test func(t *testing.T, c []*Cluster)) {
	var configs []cluster.Config
	for i, size := range sizes {
		configs = append(configs, cluster.Config{Seed: 1, Nodes: size, Groups: 1, Configure: func(cfg *settings.Config) { configure(i, cfg) }})
	}
	RunConfigs(t, configs, test)
}

// RunConfigs is like Run, for clusters of any configuration.
func RunConfigs(t *testing.T, configs []cluster.Config, test func(t *testing.T, c []*Cluster)) {
	simtime.Test(t, func(t *testing.T) {
		started, err := cluster.StartAll(configs...)
		if err != nil {
			t.Fatal(err)
		}
		var clusters []*Cluster
		for _, c := range started {
			clusters = append(clusters, &Cluster{Cluster: c, t: t})
		}
		defer func() {
			cluster.StopAll(started)
			for i, c := range started {
				if log := c.Log(); t.Failed() || strings.Contains(log, "panic") {
					t.Errorf("cluster %d:\n%s", i, log)
				}
			}
		}()
		test(t, clusters)
	})
}

// Await polls until ok returns true, for up to two simulated minutes.
func (c *Cluster) Await(what string, ok func() bool) {
	c.t.Helper()
	for end := time.Now().Add(awaitTimeout); !ok(); <-time.After(pollInterval) {
		if time.Now().After(end) {
			c.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func (c *Cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// URIs returns one AMQP URI for each member, for the links of other clusters.
func (c *Cluster) URIs() (uris []string) {
	for i := range c.Size() {
		uris = append(uris, "amqp://guest:guest@"+cluster.AMQPAddress(c.Node(i)))
	}
	return uris
}

// URL returns the base URL of the HTTP API for other clusters, without credentials.
func (c *Cluster) URL() string { return "http://" + cluster.HTTPAddress(c.Node(c.Via)) }

// NodeNamed returns the number of the member with a name, such as the node in a link's status.
func (c *Cluster) NodeNamed(name string) int {
	c.t.Helper()
	for i := range c.Size() {
		if memberName := c.Name(c.Node(i)); name == memberName || strings.HasSuffix(name, "@"+memberName) {
			return c.Node(i)
		}
	}
	c.t.Fatalf("no member is named %q", name)
	return 0
}

// Cut drops all packets between two clusters until repair is called. Connections time out after 5 s.
func (c *Cluster) Cut(other *Cluster) (repair func()) {
	repairOutbound, repairInbound := c.Impair(other.Cluster, network.Impairment{Cut: true}), other.Impair(c.Cluster, network.Impairment{Cut: true})
	return func() {
		repairOutbound()
		repairInbound()
	}
}

// Stall holds back the bytes from c to another cluster until repair is called. Connections stay open.
func (c *Cluster) Stall(to *Cluster) (repair func()) {
	return c.Impair(to.Cluster, network.Impairment{Held: true})
}

// Reset resets all connections between two clusters. Bytes that Stall holds back are lost.
func (c *Cluster) Reset(other *Cluster) { c.Cluster.Reset(other.Cluster) }
