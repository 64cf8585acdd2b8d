package node

import (
	"bytes"
	"testing"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/mq"
)

// padLog commits entries whose only purpose is to advance a group's log index.
func padLog(t *testing.T, nodes []*testNode, id mq.GroupID, entries int) {
	t.Helper()
	await(t, "entries to be committed", func() bool {
		for _, n := range nodes {
			g := n.groups.Get(id)
			term, leads := g.LeadingTerm()
			if !leads {
				continue
			}
			committed := make(chan error, entries)
			for range entries {
				g.Propose(queue.AppendReserve(queue.AppendEntry(nil, term, 1), 1<<40, 1), func(_ any, err error) { committed <- err })
			}
			for range cap(committed) {
				if err := <-committed; err == nil {
					entries--
				}
			}
		}
		return entries <= 0
	})
}

func TestReplicaComparisonDetectsMismatch(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups = 1
		one := start(t, cfg).awaitReady()
		nodes := []*testNode{one, start(t, joinConfig(t, "two", one)), start(t, joinConfig(t, "three", one))}
		await(t, "three voters", func() bool { return len(voters(t, nodes, 1)) == 3 })
		for _, n := range nodes {
			n.awaitReady()
		}
		ch := one.channel()
		declare(t, ch, "q")
		publish(t, ch, "q", "m")
		padLog(t, nodes, 1, 1000)
		var follower *testNode
		for _, n := range nodes {
			await(t, n.cfg.Name+" to compare its replica", func() bool { return n.broker.LastComparedIndex(1) >= 1000 })
			if got := n.broker.Mismatches(); got != 0 {
				t.Errorf("%s: %d mismatches, want 0", n.cfg.Name, got)
			}
			if _, leads := n.groups.Get(1).LeadingTerm(); !leads {
				follower = n
			}
		}

		// Apply an entry on one follower that is not in any log.
		s := follower.broker.Shard(1)
		s.Apply([]peer.LogEntry{{Index: s.Applied(), Term: 1, Data: queue.AppendReserve(queue.AppendEntry(nil, 1, 1), 1<<41, 1)}})
		padLog(t, nodes, 1, 1000)
		await(t, "the follower to detect the mismatch", func() bool { return follower.broker.Mismatches() > 0 })
		const metric = "\nwarren_state_hash_mismatches_total "
		if code, body := follower.httpCall("GET", "/metrics", "guest"); code != 200 || !bytes.Contains(body, []byte(metric)) || bytes.Contains(body, []byte(metric+"0\n")) {
			t.Errorf("mismatch metric is missing or zero (status %d)", code)
		}
		if got := getBody(t, ch, "q"); got != "m" {
			t.Errorf("body = %q, want m", got)
		}
	})
}
