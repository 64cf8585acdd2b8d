package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"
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

// Of four voters, two are no majority. Of the three that stay, they are.
func TestARemovedNodeThatIsDownCountsAgainstNoMajority(t *testing.T) {
	for _, verb := range []string{"shrink", "forget_cluster_node"} {
		t.Run(verb, func(t *testing.T) {
			simulate(t, Config{Seed: 1, Nodes: 4, Groups: 1}, func(t *testing.T, c *Cluster) {
				via, fails, goes := c.member(0), c.member(1), c.member(3)
				c.retire(goes)
				c.crash(killed, goes)
				c.sleep(20 * time.Second)
				if err := c.command(via, verb, goes.name); err != nil {
					t.Fatal(err)
				}
				c.crash(killed, fails)
				defer c.release(fails)
				c.sleep(20 * time.Second)
				if err := c.command(via, "add_vhost", "new"); err != nil {
					t.Errorf("with two of three nodes running: %v", err)
				}
			})
		})
	}
}

// The sixth node has no vote on the metadata, and cannot take one over while it is down.
func TestARemovalDoesNotWaitForANonvoterThatIsDown(t *testing.T) {
	for _, verb := range []string{"shrink", "forget_cluster_node"} {
		t.Run(verb, func(t *testing.T) {
			simulate(t, Config{Seed: 1, Nodes: 5, Groups: 1}, func(t *testing.T, c *Cluster) {
				c.join(1)
				via, goes, nonvoter := c.member(0), c.member(4), c.member(5)
				c.sleep(5 * time.Second)
				c.crash(killed, nonvoter)
				defer c.release(nonvoter)
				c.mu.Lock()
				goes.leaving = true
				c.mu.Unlock()
				if verb != "shrink" {
					c.crash(killed, goes)
				}
				c.sleep(20 * time.Second)
				if err := c.command(via, verb, goes.name); err != nil {
					t.Error(err)
				}
				c.retire(goes)
				c.stop(goes)
			})
		})
	}
}

// A leader notices only after a timeout that it has lost its majority. A removal that began meanwhile would be
// committed when the node returns, and leave a group of two with a voter that may be switched off.
func TestOneOfTwoVotersIsNotForgottenWhileItIsDown(t *testing.T) {
	simulate(t, Config{Seed: 1, Nodes: 2, Groups: 1}, func(t *testing.T, c *Cluster) {
		stays, goes := c.member(0), c.member(1)
		if err := c.command(goes, "drain"); err != nil { // so that the other node leads
			t.Fatal(err)
		}
		c.crash(killed, goes)
		c.sleep(100 * time.Millisecond)
		if err := c.command(stays, "forget_cluster_node", goes.name); err == nil || !strings.Contains(err.Error(), "group 1 still needs") {
			t.Errorf("got %v, want a refusal", err)
		}
		c.release(goes)
		c.retry("revive", func() error { return c.command(goes, "revive") })
	})
}

// Without a secret, a node admits the members that it has recorded. It forgets allow_join when it restarts.
func TestAJoinSurvivesTheCrashOfTheOnlyMember(t *testing.T) {
	simulate(t, Config{Seed: 2, Nodes: 1, Groups: 1}, func(t *testing.T, c *Cluster) {
		if c.secrecy != noSecret {
			t.Fatalf("the seed gives the cluster %s", c.secrecy)
		}
		first := c.member(0)
		c.mu.Lock()
		joiner := c.addMachine(0)
		c.mu.Unlock()
		c.allowJoin(joiner, first)
		c.mu.Lock()
		c.startProcess(joiner)
		c.members = append(c.members, joiner)
		c.mu.Unlock()
		for !strings.Contains(c.Log(), "node is joining the cluster") {
			c.sleep(10 * time.Millisecond)
		}
		c.sleep(10 * time.Millisecond) // the response arrives
		c.crash(killed, first)
		c.release(first)
	})
}
