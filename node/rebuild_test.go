package node

import (
	"bytes"
	"encoding/binary"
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
)

// A damaged replica that has no peer is left unchanged. The node reports what the operator can do, and its
// other groups keep working.
func TestDamagedSoleReplicaIsKept(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups = 2
		n := start(t, cfg).awaitReady()
		ch := n.channel()
		queues := map[mq.GroupID]string{} // one of each group
		for _, name := range []string{"a", "b", "c", "d"} {
			declare(t, ch, name)
			queues[n.broker.View().Queue("/", name).Group] = name
			publish(t, ch, name, "the message of "+name)
		}
		if len(queues) != 2 {
			t.Fatalf("all queues are in the groups %v", queues)
		}
		damagedQueue, intactQueue := queues[1], queues[2]
		n.stop()
		corruptText(t, filepath.Join(cfg.DataDir, "wal", "*.wal"), "the message of "+damagedQueue)

		for range 2 { // the damage is detected again, because nothing was deleted
			n = start(t, cfg)
			await(t, "the node to report the damage", func() bool {
				err := n.reporter.Ready()
				return err != nil && strings.Contains(err.Error(), "group 1") && strings.Contains(err.Error(), "damaged") &&
					strings.Contains(err.Error(), "no leader with an intact replica") && strings.Contains(err.Error(), groups.LostReplicasHelp)
			})
			await(t, "the other group to have a leader", func() bool {
				g := n.groups.Get(2)
				if g == nil {
					return false
				}
				_, leads := g.LeadingTerm()
				return leads && n.serving.Load()
			})
			ch := n.channel()
			publish(t, ch, intactQueue, "more")
			if got := getBody(t, ch, intactQueue); got != "the message of "+intactQueue && got != "more" {
				t.Errorf("body = %q, want a message of the intact queue", got)
			}
			damaged := false
			for _, g := range n.reporter.Stats().Groups {
				damaged = damaged || g.Group == 1 && g.Damaged
			}
			if !damaged || n.reporter.Stats().Rebuilds != 0 {
				t.Errorf("group stats = %+v, want group 1 damaged and no rebuilds", n.reporter.Stats().Groups)
			}
			n.stop()
		}
	})
}

func TestCriticalWhileOtherReplicaDamaged(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		configure := func(c Config) Config { c.Groups = 1; return c }
		one := start(t, configure(singleNodeConfig(t, "one"))).awaitReady()
		nodes := []*testNode{one, start(t, configure(joinConfig(t, "two", one))).awaitReady(), start(t, configure(joinConfig(t, "three", one))).awaitReady()}
		criticalGroups := func() []uint64 {
			ids, err := one.reporter.Critical(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return ids
		}
		isNonCritical := func() bool { return len(voters(t, nodes, 1)) == 3 && len(criticalGroups()) == 0 }
		await(t, "the node to be non-critical", isNonCritical)
		follower := nodes[1]
		if _, leads := follower.groups.Get(1).LeadingTerm(); leads {
			follower = nodes[2]
		}
		follower.groups.Get(1).MarkDamaged(errors.New("for the test"))
		if got := criticalGroups(); !slices.Equal(got, []uint64{1}) {
			t.Errorf("with one of three replicas damaged: critical groups = %v, want [1]", got)
		}
		await(t, "the replica to be rebuilt", isNonCritical)
	})
}

// The node was down for so long that its replica moved to another node.
func TestDamagedUnassignedReplicaIsDeleted(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		configure := func(c Config) Config { c.Groups, c.MoveReplicasAfter = 1, 0; return c }
		one := start(t, configure(singleNodeConfig(t, "one"))).awaitReady()
		nodes := []*testNode{one, start(t, configure(joinConfig(t, "two", one))).awaitReady(), start(t, configure(joinConfig(t, "three", one))).awaitReady()}
		await(t, "three nodes to become voters", func() bool { return len(voters(t, nodes, 1)) == 3 && len(voters(t, nodes, groups.Metadata)) == 3 })
		ch := one.channel()
		declare(t, ch, "kept")
		publish(t, ch, "kept", "the message")
		nodes = append(nodes, start(t, configure(joinConfig(t, "four", one))).awaitReady())
		three := nodes[2]
		await(t, "node three to apply the message", func() bool { return three.groups.Get(1).AppliedIndex() >= one.groups.Get(1).AppliedIndex() })
		three.stop()
		await(t, "node four to replace node three as a voter", func() bool {
			ids := voters(t, []*testNode{one, nodes[1], nodes[3]}, 1)
			return len(ids) == 3 && !slices.Contains(ids, three.cluster.ID())
		})
		corruptText(t, filepath.Join(three.cfg.DataDir, "wal", "*.wal"), "the message")
		three = start(t, three.cfg)
		await(t, "node three to delete its replica", func() bool {
			return three.serving.Load() && len(three.groups.DamagedUnopened()) == 0 && !three.cluster.HasGroup(1)
		})
	})
}

// A node that rebuilds its metadata replica cannot know which nodes were removed, because only the metadata
// records that. It must not wait for them.
func TestMetadataRebuildDoesNotWaitForRemovedNodes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		configure := func(c Config) Config { c.Groups = 1; return c }
		one := start(t, configure(singleNodeConfig(t, "one"))).awaitReady()
		nodes := []*testNode{one}
		for _, name := range []string{"two", "three", "four", "five"} {
			nodes = append(nodes, start(t, configure(joinConfig(t, name, one))).awaitReady())
		}
		await(t, "five voters in the metadata group", func() bool { return len(voters(t, nodes, groups.Metadata)) == 5 })
		damaged, removed := nodes[3], nodes[4]
		damaged.stop()
		removed.stop()
		await(t, "node five to be removed", func() bool { return one.members.ForgetNode(t.Context(), "five") == nil })
		log := filepath.Join(damaged.cluster.GroupDir(uint64(groups.Metadata)), raftgroup.LogFile)
		if err := os.WriteFile(log, bytes.Repeat([]byte{0xff}, 64<<10), 0o600); err != nil {
			t.Fatal(err)
		}
		if restarted := start(t, damaged.cfg).awaitReady(); restarted.reporter.Stats().Rebuilds != 1 {
			t.Errorf("%d replicas were rebuilt, want only the metadata replica", restarted.reporter.Stats().Rebuilds)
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
	runSimulated(t, func(t *testing.T) {
		one := start(t, singleNodeConfig(t, "one")).awaitReady()
		ch := one.channel()
		declare(t, ch, "kept")
		one.groups.Reopen(time.Now()) // as when two goroutines open the same group concurrently
		publish(t, ch, "kept", "a message")
		if got := getBody(t, ch, "kept"); got != "a message" {
			t.Errorf("body = %q, want the published message", got)
		}
		group := one.groups.Get(1)
		one.groups.Close(t.Context())
		if _, err := one.groups.OnApplied(t.Context(), "", binary.BigEndian.AppendUint64(nil, group.ID())); err == nil {
			t.Error("a closed replica reported its applied index")
		}
	})
}
