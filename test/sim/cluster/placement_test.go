package cluster

import (
	"strings"
	"testing"
	"time"

	"warren/internal/longtest"
	"warren/test/harness/fault"
)

// requireAvailableWithout kills machines, and checks that every group then has a running leader.
func requireAvailableWithout(t *testing.T, c *Cluster, down ...*machine) {
	t.Helper()
	c.crash(killed, down...)
	c.sleep(2 * time.Second)
	statuses := c.fetchStatuses(c.runningProcesses())
	if len(statuses) == 0 {
		t.Fatal("no node responds")
	}
	for _, s := range statuses {
		for _, g := range s.Groups {
			if _, isRunning := statuses[g.Leader]; !isRunning {
				t.Errorf("%s knows no running leader of group %d", s.Node, g.ID)
			}
		}
	}
	for _, m := range down {
		c.release(m)
	}
	if err := c.Heal(); err != nil {
		t.Fatal(err)
	}
}

func TestFiveNodesSurviveTwoFailures(t *testing.T) {
	simulate(t, Config{Seed: 1, Nodes: 5, Groups: 5}, func(t *testing.T, c *Cluster) {
		requireAvailableWithout(t, c, c.member(0), c.member(1))
		requireAvailableWithout(t, c, c.member(2), c.member(4))
	})
}

func TestClusterSurvivesAnyZone(t *testing.T) {
	longtest.Require(t, "moves the replicas of many groups")
	for _, cfg := range []Config{{Zones: "aabbcc", Replicas: 3}, {Zones: "aaabc"}} {
		t.Run(cfg.Zones, func(t *testing.T) {
			cfg.Seed, cfg.Nodes, cfg.Groups = 1, len(cfg.Zones), 4
			simulate(t, cfg, func(t *testing.T, c *Cluster) {
				if strings.Contains(c.Log(), "changing the replicas") {
					t.Error("the groups were not in the right zones from the start")
				}
				for _, zone := range "abc" {
					requireAvailableWithout(t, c, c.zoneOf(c.member(strings.IndexRune(cfg.Zones, zone)))...)
				}
			})
		})
	}
}

func TestZonesAddedToRunningCluster(t *testing.T) {
	longtest.Require(t, "moves the replicas of many groups")
	simulate(t, Config{Seed: 1, Nodes: 6, Groups: 6, Replicas: 3}, func(t *testing.T, c *Cluster) {
		for i, m := range c.currentMembers() {
			c.stop(m)
			c.mu.Lock()
			m.zone = "aaabbc"[i : i+1]
			c.mu.Unlock()
			c.release(m)
			if err := c.Heal(); err != nil {
				t.Fatal(err)
			}
		}
		requireAvailableWithout(t, c, c.zoneOf(c.member(0))...)
	})
}

func TestSetReplicasInBothDirections(t *testing.T) {
	simulate(t, Config{Seed: 1, Nodes: 5, Groups: 3, Replicas: 3}, func(t *testing.T, c *Cluster) {
		if err := withChannel(c, 1, publish); err != nil {
			t.Fatal(err)
		}
		c.Inject(fault.Fault{Kind: fault.SetReplicas, Replicas: 5})
		requireAvailableWithout(t, c, c.member(0), c.member(1))
		c.Inject(fault.Fault{Kind: fault.SetReplicas, Replicas: 3})
		if deleteQueue(t, c) != 1 {
			t.Error("the message is lost")
		}
	})
}

// A node that fails before its promotion must not keep the groups from shrinking again.
func TestSetReplicasReversedAfterFailure(t *testing.T) {
	longtest.Require(t, "moves the replicas of many groups")
	simulate(t, Config{Seed: 1, Nodes: 6, Groups: 6, Replicas: 3}, func(t *testing.T, c *Cluster) {
		via, failed := c.member(0), c.member(5)
		c.goroutines.Go(func() { _ = c.runCommand(via, "set_replicas", "5") })
		for !strings.Contains(c.Log(), "changing the replicas") && c.sleep(10*time.Millisecond) {
		}
		c.crash(killed, failed)
		defer c.release(failed)
		c.sleep(15 * time.Second)
		c.setReplicas(fault.Fault{Replicas: 3})
	})
}

func TestSetReplicasRefusals(t *testing.T) {
	for _, tt := range []struct{ zones, count, want string }{
		{"abc", "4", "must be 3 or 5"},
		{"abc", "5", "add nodes first"},
		{"aaabc", "5", "add nodes to the smaller zones"},
	} {
		t.Run(tt.want, func(t *testing.T) {
			simulate(t, Config{Seed: 1, Nodes: len(tt.zones), Groups: 1, Replicas: 3, Zones: tt.zones}, func(t *testing.T, c *Cluster) {
				m := c.member(0)
				if err := c.runCommand(m, "set_replicas", tt.count); err == nil || !strings.Contains(err.Error(), tt.want) {
					t.Errorf("got the error %v", err)
				}
				if s, err := c.fetchStatus(m, c.runningProcess(m)); err != nil || s.Replicas != 3 {
					t.Errorf("the cluster has %d replicas (error %v), want 3", s.Replicas, err)
				}
			})
		})
	}
}
