package durability

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/cluster/raftgroup"
	"warren/mq"
	"warren/node/groups"
	"warren/node/nodetest"
	"warren/node/settings"
)

// A damaged replica that has no peer is left unchanged. The node reports what the operator can do, and its
// other groups keep working.
func TestDamagedSoleReplicaIsKept(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups = 2
		n := nodetest.Start(t, cfg).AwaitReady()
		ch := n.Channel()
		queues := map[mq.GroupID]string{} // one of each group
		for _, name := range []string{"a", "b", "c", "d"} {
			nodetest.Declare(t, ch, name)
			queues[n.Broker.View().Queue("/", name).Group] = name
			nodetest.Publish(t, ch, name, "the message of "+name)
		}
		if len(queues) != 2 {
			t.Fatalf("all queues are in the groups %v", queues)
		}
		damagedQueue, intactQueue := queues[1], queues[2]
		n.Stop()
		corruptText(t, filepath.Join(cfg.DataDir, "wal", "*.wal"), "the message of "+damagedQueue)

		for range 2 { // the damage is detected again, because nothing was deleted
			n = nodetest.Start(t, cfg)
			nodetest.Await(t, "the node to report the damage", func() bool {
				err := n.Reporter.Ready()
				return err != nil && strings.Contains(err.Error(), "group 1") && strings.Contains(err.Error(), "damaged") &&
					strings.Contains(err.Error(), "no leader with an intact replica") && strings.Contains(err.Error(), groups.LostReplicasHelp)
			})
			nodetest.Await(t, "the other group to have a leader", func() bool {
				g := n.Groups.Get(2)
				if g == nil {
					return false
				}
				_, leads := g.LeadingTerm()
				return leads && n.Serving.Load()
			})
			ch := n.Channel()
			nodetest.Publish(t, ch, intactQueue, "more")
			if got := nodetest.GetBody(t, ch, intactQueue); got != "the message of "+intactQueue && got != "more" {
				t.Errorf("body = %q, want a message of the intact queue", got)
			}
			damaged := false
			for _, g := range n.Reporter.Stats().Groups {
				damaged = damaged || g.Group == 1 && g.Damaged
			}
			if !damaged || n.Reporter.Stats().Rebuilds != 0 {
				t.Errorf("group stats = %+v, want group 1 damaged and no rebuilds", n.Reporter.Stats().Groups)
			}
			n.Stop()
		}
	})
}

func TestCriticalWhileOtherReplicaDamaged(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configure := func(c settings.Config) settings.Config { c.Groups = 1; return c }
		one := nodetest.Start(t, configure(nodetest.SingleNodeConfig(t, "one"))).AwaitReady()
		nodes := []*nodetest.Node{one, nodetest.Start(t, configure(nodetest.JoinConfig(t, "two", one))).AwaitReady(), nodetest.Start(t, configure(nodetest.JoinConfig(t, "three", one))).AwaitReady()}
		criticalGroups := func() []uint64 {
			ids, err := one.Reporter.Critical(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return ids
		}
		isNonCritical := func() bool { return len(nodetest.Voters(t, nodes, 1)) == 3 && len(criticalGroups()) == 0 }
		nodetest.Await(t, "the node to be non-critical", isNonCritical)
		follower := nodes[1]
		if _, leads := follower.Groups.Get(1).LeadingTerm(); leads {
			follower = nodes[2]
		}
		follower.Groups.Get(1).MarkDamaged(errors.New("for the test"))
		if got := criticalGroups(); !slices.Equal(got, []uint64{1}) {
			t.Errorf("with one of three replicas damaged: critical groups = %v, want [1]", got)
		}
		nodetest.Await(t, "the replica to be rebuilt", isNonCritical)
	})
}

// The node was down for so long that its replica moved to another node.
func TestDamagedUnassignedReplicaIsDeleted(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configure := func(c settings.Config) settings.Config { c.Groups, c.MoveReplicasAfter = 1, 0; return c }
		one := nodetest.Start(t, configure(nodetest.SingleNodeConfig(t, "one"))).AwaitReady()
		nodes := []*nodetest.Node{one, nodetest.Start(t, configure(nodetest.JoinConfig(t, "two", one))).AwaitReady(), nodetest.Start(t, configure(nodetest.JoinConfig(t, "three", one))).AwaitReady()}
		nodetest.Await(t, "three nodes to become voters", func() bool {
			return len(nodetest.Voters(t, nodes, 1)) == 3 && len(nodetest.Voters(t, nodes, groups.Metadata)) == 3
		})
		ch := one.Channel()
		nodetest.Declare(t, ch, "kept")
		nodetest.Publish(t, ch, "kept", "the message")
		nodes = append(nodes, nodetest.Start(t, configure(nodetest.JoinConfig(t, "four", one))).AwaitReady())
		three := nodes[2]
		nodetest.Await(t, "node three to apply the message", func() bool { return three.Groups.Get(1).AppliedIndex() >= one.Groups.Get(1).AppliedIndex() })
		three.Stop()
		nodetest.Await(t, "node four to replace node three as a voter", func() bool {
			ids := nodetest.Voters(t, []*nodetest.Node{one, nodes[1], nodes[3]}, 1)
			return len(ids) == 3 && !slices.Contains(ids, three.Cluster.ID())
		})
		corruptText(t, filepath.Join(three.Config.DataDir, "wal", "*.wal"), "the message")
		three = nodetest.Start(t, *three.Config)
		nodetest.Await(t, "node three to delete its replica", func() bool {
			return three.Serving.Load() && len(three.Groups.DamagedUnopened()) == 0 && !three.Cluster.HasGroup(1)
		})
	})
}

// A node that rebuilds its metadata replica cannot know which nodes were removed, because only the metadata
// records that. It must not wait for them.
func TestMetadataRebuildDoesNotWaitForRemovedNodes(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		configure := func(c settings.Config) settings.Config { c.Groups = 1; return c }
		one := nodetest.Start(t, configure(nodetest.SingleNodeConfig(t, "one"))).AwaitReady()
		nodes := []*nodetest.Node{one}
		for _, name := range []string{"two", "three", "four", "five"} {
			nodes = append(nodes, nodetest.Start(t, configure(nodetest.JoinConfig(t, name, one))).AwaitReady())
		}
		nodetest.Await(t, "five voters in the metadata group", func() bool { return len(nodetest.Voters(t, nodes, groups.Metadata)) == 5 })
		damaged, removed := nodes[3], nodes[4]
		damaged.Stop()
		removed.Stop()
		nodetest.Await(t, "node five to be removed", func() bool { return one.Members.ForgetNode(t.Context(), "five") == nil })
		log := filepath.Join(damaged.Cluster.GroupDir(uint64(groups.Metadata)), raftgroup.LogFile)
		if err := os.WriteFile(log, bytes.Repeat([]byte{0xff}, 64<<10), 0o600); err != nil {
			t.Fatal(err)
		}
		if restarted := nodetest.Start(t, *damaged.Config).AwaitReady(); restarted.Reporter.Stats().Rebuilds != 1 {
			t.Errorf("%d replicas were rebuilt, want only the metadata replica", restarted.Reporter.Stats().Rebuilds)
		}
	})
}

// corruptText corrupts one byte of each occurrence of text in the files that match pattern.
func corruptText(t *testing.T, pattern, text string) {
	t.Helper()
	names, err := filepath.Glob(pattern)
	if err != nil {
		t.Fatal(err)
	}
	found := false
	for _, name := range names {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Contains(b, []byte(text)) {
			continue
		}
		found = true
		b = bytes.ReplaceAll(b, []byte(text), append([]byte{text[0] ^ 1}, text[1:]...))
		if err := os.WriteFile(name, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if !found {
		t.Fatalf("%q is in none of %v", text, names)
	}
}

func TestGroupIsOpenedOnce(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := one.Channel()
		nodetest.Declare(t, ch, "kept")
		one.Groups.Reopen(time.Now()) // as when two goroutines open the same group concurrently
		nodetest.Publish(t, ch, "kept", "a message")
		if got := nodetest.GetBody(t, ch, "kept"); got != "a message" {
			t.Errorf("body = %q, want the published message", got)
		}
		group := one.Groups.Get(1)
		one.Groups.Close(t.Context())
		if _, err := one.Groups.OnApplied(t.Context(), "", group.ID()); err == nil {
			t.Error("a closed replica reported its applied index")
		}
	})
}
