package broker

import (
	"testing"
	"time"

	"warren/mq"
)

// setLeaderLateFollow changes a queue group's leader, but notifies the former leader only when follow is
// called. This happens when the new leader's first request reaches a paused node: Raft delivers the request's
// entries or snapshot before it reports the end of the leadership.
func (h *testCluster) setLeaderLateFollow(g mq.GroupID, to *testNode) (follow func()) {
	l := h.groups[g]
	l.mu.Lock()
	old := h.node(l.leader)
	l.leader = ""
	l.mu.Unlock()
	old.noLease.Store(true)
	h.setLeader(g, to)
	return func() {
		old.Shard(g).Follow()
		old.noLease.Store(false)
	}
}

// failAllProposals keeps a group from committing until accept is called.
func (h *testCluster) failAllProposals(g mq.GroupID) (accept func()) {
	l := h.groups[g]
	set := func(shouldFail func() bool) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.shouldFail = shouldFail
	}
	set(func() bool { return true })
	return func() { set(nil) }
}

// rejectUnroutable declares a queue, publishes a message to it and rejects the message. The dead letter waits
// until amq.direct has a matching binding.
func (s *client) rejectUnroutable(t *testing.T, name string) {
	t.Helper()
	s.mustDeclare(t, mq.QueueDeclare{Name: name, Durable: true, Args: args("x-dead-letter-exchange", "amq.direct", "x-dead-letter-strategy", "at-least-once")})
	s.publishTo(t, "", name, name, -1)
	s.settle(t, mq.Discard, s.mustGet(t, name))
	advanceTime(10 * time.Millisecond)
}

// The former leader has proposed a route for a dead letter, but the log contains the route that the new
// leader chose.
func TestDeposedLeaderDoesNotUseOwnRoute(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[1].open(t)
		s.mustChange(t, mq.QueueDeclare{Name: "before", Durable: true}, mq.QueueDeclare{Name: "after", Durable: true})
		s.rejectUnroutable(t, "q")
		accept := h.failAllProposals(1)
		s.mustChange(t, mq.QueueBind{Queue: "before", Exchange: "amq.direct", RoutingKey: "q"})
		advanceTime(time.Second)
		s.mustChange(t, mq.QueueUnbind{Queue: "before", Exchange: "amq.direct", RoutingKey: "q"}, mq.QueueBind{Queue: "after", Exchange: "amq.direct", RoutingKey: "q"})
		accept()
		follow := h.setLeaderLateFollow(1, h.nodes[1])
		advanceTime(10 * time.Millisecond)
		follow()
		wantSameElements(t, append(s.getUntilIdle(t, "before"), s.getUntilIdle(t, "after")...), []string{"q"})
	})
}

// The former leader has no route for the first dead letter, so it does not know that the destination still
// lacks it. Tickets are the sequence numbers by which a destination deduplicates handovers.
func TestDeposedLeaderDoesNotSkipTickets(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s, oldLeader, newLeader := h.nodes[0].open(t), h.nodes[0], h.nodes[2]
		h.setLeader(mq.MetadataGroup, newLeader)
		h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		s.rejectUnroutable(t, "first")
		s.rejectUnroutable(t, "second")
		accept := h.failAllProposals(1)
		s.mustChange(t, mq.QueueBind{Queue: "dead", Exchange: "amq.direct", RoutingKey: "second"})
		advanceTime(time.Minute)
		s.mustChange(t, mq.QueueBind{Queue: "dead", Exchange: "amq.direct", RoutingKey: "first"})
		h.disconnect(newLeader, h.nodes[1]) // the dead letters of the former leader arrive first
		catchUp := h.lag(1, oldLeader)
		accept()
		follow := h.setLeaderLateFollow(1, newLeader)
		advanceTime(200 * time.Millisecond)
		catchUp()
		advanceTime(20 * time.Millisecond)
		follow()
		h.reconnect(newLeader, h.nodes[1])
		wantSameElements(t, s.getUntilIdle(t, "dead"), []string{"first", "second"})
	})
}

// A snapshot replaces the state and the bodies that the leader still refers to, so the leadership must end.
func TestRestoreEndsStaleLeadership(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		defer h.setLeaderLateFollow(1, h.nodes[1])()
		h.restoreFromPeer(1, h.nodes[0], h.nodes[1])
		if term, leads := h.nodes[0].Shard(1).Leading(); leads {
			t.Errorf("the restored replica still leads in term %d", term)
		}
	})
}
