package durability

import (
	"bytes"
	"testing"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/mq"
	"warren/node/nodetest"
)

// padLog commits entries whose only purpose is to advance a group's log index.
func padLog(t *testing.T, nodes []*nodetest.Node, id mq.GroupID, entries int) {
	t.Helper()
	nodetest.Await(t, "entries to be committed", func() bool {
		for _, n := range nodes {
			g := n.Groups.Get(id)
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
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups = 1
		one := nodetest.Start(t, cfg).AwaitReady()
		nodes := []*nodetest.Node{one, nodetest.Start(t, nodetest.JoinConfig(t, "two", one)), nodetest.Start(t, nodetest.JoinConfig(t, "three", one))}
		nodetest.Await(t, "three voters", func() bool { return len(nodetest.Voters(t, nodes, 1)) == 3 })
		for _, n := range nodes {
			n.AwaitReady()
		}
		ch := one.Channel()
		nodetest.Declare(t, ch, "q")
		nodetest.Publish(t, ch, "q", "m")
		padLog(t, nodes, 1, 1000)
		var follower *nodetest.Node
		for _, n := range nodes {
			nodetest.Await(t, n.Config.Name+" to compare its replica", func() bool { return n.Broker.LastComparedIndex(1) >= 1000 })
			if got := n.Broker.Mismatches(); got != 0 {
				t.Errorf("%s: %d mismatches, want 0", n.Config.Name, got)
			}
			if _, leads := n.Groups.Get(1).LeadingTerm(); !leads {
				follower = n
			}
		}

		// Apply an entry on one follower that is not in any log.
		s := follower.Broker.Shard(1)
		s.Apply([]peer.LogEntry{{Index: s.Applied(), Term: 1, Data: queue.AppendReserve(queue.AppendEntry(nil, 1, 1), 1<<41, 1)}})
		padLog(t, nodes, 1, 1000)
		nodetest.Await(t, "the follower to detect the mismatch", func() bool { return follower.Broker.Mismatches() > 0 })
		const metric = "\nwarren_state_hash_mismatches_total "
		if code, body := follower.HTTPCall("GET", "/metrics", "guest"); code != 200 || !bytes.Contains(body, []byte(metric)) || bytes.Contains(body, []byte(metric+"0\n")) {
			t.Errorf("mismatch metric is missing or zero (status %d)", code)
		}
		if got := nodetest.GetBody(t, ch, "q"); got != "m" {
			t.Errorf("body = %q, want m", got)
		}
	})
}
