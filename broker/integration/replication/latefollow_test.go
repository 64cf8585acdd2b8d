package replication

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

// setLeaderLateFollow changes a queue group's leader, but notifies the former leader only when follow is
// called. This happens when the new leader's first request reaches a paused node: Raft delivers the request's
// entries or snapshot before it reports the end of the leadership.
func setLeaderLateFollow(h *brokertest.Cluster, g mq.GroupID, to *brokertest.Node) (follow func()) {
	l := h.Groups[g]
	l.Mu.Lock()
	old := h.Node(l.Leader)
	l.Leader = ""
	l.Mu.Unlock()
	old.NoLease.Store(true)
	h.SetLeader(g, to)
	return func() {
		old.Shard(g).Follow()
		old.NoLease.Store(false)
	}
}

// failAllProposals keeps a group from committing until accept is called.
func failAllProposals(h *brokertest.Cluster, g mq.GroupID) (accept func()) {
	l := h.Groups[g]
	set := func(shouldFail func() bool) {
		l.Mu.Lock()
		defer l.Mu.Unlock()
		l.ShouldFail = shouldFail
	}
	set(func() bool { return true })
	return func() { set(nil) }
}

// rejectUnroutable declares a queue, publishes a message to it and rejects the message. The dead letter waits
// until amq.direct has a matching binding.
func rejectUnroutable(t *testing.T, s *brokertest.Client, name string) {
	t.Helper()
	s.MustDeclare(t, mq.QueueDeclare{Name: name, Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "amq.direct", "x-dead-letter-strategy", "at-least-once")})
	s.PublishTo(t, "", name, name, -1)
	s.MustSettle(t, mq.Discard, s.MustGet(t, name))
	brokertest.AdvanceTime(10 * time.Millisecond)
}

// The former leader has proposed a route for a dead letter, but the log contains the route that the new
// leader chose.
func TestDeposedLeaderDoesNotUseOwnRoute(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		s := h.Nodes[1].Connect(t)
		s.MustChange(t, mq.QueueDeclare{Name: "before", Durable: true}, mq.QueueDeclare{Name: "after", Durable: true})
		rejectUnroutable(t, s, "q")
		accept := failAllProposals(h, 1)
		s.MustChange(t, mq.QueueBind{Queue: "before", Exchange: "amq.direct", RoutingKey: "q"})
		brokertest.AdvanceTime(time.Second)
		s.MustChange(t, mq.QueueUnbind{Queue: "before", Exchange: "amq.direct", RoutingKey: "q"}, mq.QueueBind{Queue: "after", Exchange: "amq.direct", RoutingKey: "q"})
		accept()
		follow := setLeaderLateFollow(h, 1, h.Nodes[1])
		brokertest.AdvanceTime(10 * time.Millisecond)
		follow()
		brokertest.WantSameElements(t, append(s.GetUntilIdle(t, "before"), s.GetUntilIdle(t, "after")...), []string{"q"})
	})
}

// The former leader has no route for the first dead letter, so it does not know that the destination still
// lacks it. Tickets are the sequence numbers by which a destination deduplicates handovers.
func TestDeposedLeaderDoesNotSkipTickets(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s, oldLeader, newLeader := h.Nodes[0].Connect(t), h.Nodes[0], h.Nodes[2]
		h.SetLeader(mq.MetadataGroup, newLeader)
		h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		rejectUnroutable(t, s, "first")
		rejectUnroutable(t, s, "second")
		accept := failAllProposals(h, 1)
		s.MustChange(t, mq.QueueBind{Queue: "dead", Exchange: "amq.direct", RoutingKey: "second"})
		brokertest.AdvanceTime(time.Minute)
		s.MustChange(t, mq.QueueBind{Queue: "dead", Exchange: "amq.direct", RoutingKey: "first"})
		h.Disconnect(newLeader, h.Nodes[1]) // the dead letters of the former leader arrive first
		catchUp := h.Lag(1, oldLeader)
		accept()
		follow := setLeaderLateFollow(h, 1, newLeader)
		brokertest.AdvanceTime(200 * time.Millisecond)
		catchUp()
		brokertest.AdvanceTime(20 * time.Millisecond)
		follow()
		h.Reconnect(newLeader, h.Nodes[1])
		brokertest.WantSameElements(t, s.GetUntilIdle(t, "dead"), []string{"first", "second"})
	})
}

// A snapshot replaces the state and the bodies that the leader still refers to, so the leadership must end.
func TestRestoreEndsStaleLeadership(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		defer setLeaderLateFollow(h, 1, h.Nodes[1])()
		h.RestoreFromPeer(1, h.Nodes[0], h.Nodes[1])
		if term, leads := h.Nodes[0].Shard(1).Leading(); leads {
			t.Errorf("the restored replica still leads in term %d", term)
		}
	})
}
