package cluster

import (
	"fmt"
	"testing"
)

// An operator may switch a node off as soon as shrink has succeeded, on that node or on the other one.
func TestTheLastNodeNeedsNoNodeThatShrinkHasRemoved(t *testing.T) {
	for leaves := range 2 {
		for via := range 2 {
			t.Run(fmt.Sprintf("node %d through node %d", leaves, via), func(t *testing.T) {
				simulate(t, Config{Seed: 1, Nodes: 2, Groups: 1}, func(t *testing.T, c *Cluster) {
					goes, stays := c.member(leaves), c.member(1-leaves)
					c.mu.Lock()
					goes.leaving = true
					c.mu.Unlock()
					if err := c.command(c.member(via), "shrink", goes.name); err != nil {
						t.Fatal(err)
					}
					c.retire(goes)
					c.crash(killed, goes, stays)
					c.release(stays)
				})
			})
		}
	}
}
