package cluster

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"warren/test/harness/fault"
	"warren/test/sim/network"
)

const (
	// numbersPerCluster is how many machines of a shared network each cluster can use.
	numbersPerCluster = 50
	clustersMax       = 5
)

// StartAll starts clusters on one network, which draws its delays from the first cluster's seed. Node names
// start at node1 in each cluster, but node numbers are unique across all clusters; see Node.
func StartAll(configs ...Config) ([]*Cluster, error) {
	if len(configs) < 1 || len(configs) > clustersMax {
		return nil, fmt.Errorf("%d clusters: must be 1 to %d", len(configs), clustersMax)
	}
	shared := network.New(configs[0].Seed)
	clusters, errs := make([]*Cluster, len(configs)), make([]error, len(configs))
	var wg sync.WaitGroup
	for i, cfg := range configs {
		wg.Go(func() { clusters[i], errs[i] = start(cfg, shared, i*numbersPerCluster) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		StopAll(slices.DeleteFunc(clusters, func(c *Cluster) bool { return c == nil }))
		return nil, err
	}
	return clusters, nil
}

// StopAll stops clusters at the same time.
func StopAll(clusters []*Cluster) {
	var wg sync.WaitGroup
	for _, c := range clusters {
		wg.Go(c.Stop)
	}
	wg.Wait()
}

// Size returns the current number of members.
func (c *Cluster) Size() int { return len(c.currentMembers()) }

// Name returns the name of the node with the given number.
func (c *Cluster) Name(node int) string { return fmt.Sprint("node", node-c.base) }

// AMQPAddress returns the host and port at which other clusters reach the node with the given number.
func AMQPAddress(node int) string { return address(node, amqpPort) }

// HTTPAddress is like AMQPAddress, for the HTTP API. The node does not treat these clients as local.
func HTTPAddress(node int) string { return address(node, httpPort) }

// linksBetween returns the links from all machines of c to those of another cluster, including future ones.
func linksBetween(c, other *Cluster) (links []fault.Link) {
	machineLimit := func(c *Cluster) int {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.machines) + membersMax
	}
	for from := range machineLimit(c) {
		for to := range machineLimit(other) {
			links = append(links, fault.Link{From: c.base + from + 1, To: other.base + to + 1})
		}
	}
	return links
}

// Impair impairs the direction from c to another cluster of StartAll, until repair is called. Clients are not
// affected.
func (c *Cluster) Impair(to *Cluster, i network.Impairment) (repair func()) {
	c.journal.addEvent("the way to the nodes from number %d is impaired: %+v", to.base+1, i)
	undo := c.net.Impair(linksBetween(c, to), i)
	return func() {
		c.journal.addEvent("the way to the nodes from number %d is repaired: %+v", to.base+1, i)
		undo()
	}
}

// Reset resets all connections between c and another cluster of StartAll.
func (c *Cluster) Reset(other *Cluster) {
	c.journal.addEvent("the connections with the nodes from number %d are reset", other.base+1)
	c.net.Reset(linksBetween(c, other))
}

// Kill kills the node with the given number. It stays down until restart is called.
func (c *Cluster) Kill(node int) (restart func()) {
	c.mu.Lock()
	m := c.machines[node-c.base-1]
	c.mu.Unlock()
	d := c.beginFault(fault.Fault{Kind: fault.Kill})
	c.crash(killed, m)
	return func() {
		c.release(m)
		c.endFault(d)
	}
}

// Copy copies the disks of all members of a cluster, and restarts the members. The returned function restores the
// copies.
func Copy(c *Cluster) (restore func()) {
	images := c.SnapshotDisks()
	c.RestoreDisks(images...)
	return func() { c.RestoreDisks(images...) }
}

// TrafficHash returns the hash of the network, which all clusters of a run share.
func (c *Cluster) TrafficHash() uint64 { return c.net.Hash() }
