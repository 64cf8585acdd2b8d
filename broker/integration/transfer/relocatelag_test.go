package transfer

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// These tests relocate a queue while a node applies the metadata late, or while the queue is deleted.

// runMaintenance runs the nodes' periodic tasks.
func runMaintenance(t *testing.T, h *brokertest.Cluster) {
	t.Helper()
	<-time.After(time.Second)
	for _, n := range h.Nodes {
		if err := n.EndAbandoned(t.Context()); err != nil {
			t.Error(err)
		}
		n.Sweep()
	}
	<-time.After(time.Second)
}

func TestSecondRelocationViaFormerGroup(t *testing.T) {
	brokertest.WithCluster(t, 3, func(t *testing.T, h *brokertest.Cluster) {
		s, laggingNode := h.DeclareWithMessages(t, mq.QueueDeclare{}), h.Nodes[2]
		catchUp := h.RelocateWithLag(t, laggingNode, 2)
		h.SetLeader(1, laggingNode)
		<-time.After(100 * time.Millisecond)
		second := h.StartRelocation(t, laggingNode, 3)
		<-time.After(100 * time.Millisecond)
		catchUp()
		if err := <-second; err != nil {
			t.Error(err)
		}
		runMaintenance(t, h)
		if g, n := h.GroupOf("q"), s.ReadyCount(t, "q"); g != 3 || n != brokertest.InitialMessageCount {
			t.Errorf("the queue is in group %d with %d of %d messages", g, n, brokertest.InitialMessageCount)
		}
	})
}

// The leader starts a relocation on current metadata, but another relocation moves the queue before the first
// proposal arrives.
func TestRelocationOvertakenByAnother(t *testing.T) {
	brokertest.WithCluster(t, 3, func(t *testing.T, h *brokertest.Cluster) {
		s := h.DeclareWithMessages(t, mq.QueueDeclare{})
		h.SetLeader(1, h.Nodes[2])
		<-time.After(100 * time.Millisecond)
		delayedCall := h.DelayCall(peer.KindPropose, func(*fields.Reader) bool { return true })
		slowRelocation := h.StartRelocation(t, h.Nodes[2], 3)
		deliver := <-delayedCall
		h.SetLeader(1, h.Nodes[0])
		<-time.After(100 * time.Millisecond)
		if err := <-h.StartRelocation(t, h.Nodes[0], 2); err != nil {
			t.Fatal(err)
		}
		h.SetLeader(1, h.Nodes[2])
		<-time.After(100 * time.Millisecond)
		deliver()
		if err := <-slowRelocation; err != nil {
			t.Error(err)
		}
		runMaintenance(t, h)
		if g, n := h.GroupOf("q"), s.ReadyCount(t, "q"); g != 3 || n != brokertest.InitialMessageCount {
			t.Errorf("the queue is in group %d with %d of %d messages", g, n, brokertest.InitialMessageCount)
		}
	})
}

func TestRelocateBackWithStaleLeader(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		h.DeclareWithMessages(t, mq.QueueDeclare{})
		catchUp := h.RelocateWithLag(t, h.Nodes[1], 2) // this node leads group 2
		relocationBack := h.StartRelocation(t, h.Nodes[0], 1)
		<-time.After(100 * time.Millisecond)
		catchUp()
		if err := <-relocationBack; err != nil || h.GroupOf("q") != 1 {
			t.Errorf("the queue is in group %d: %v", h.GroupOf("q"), err)
		}
	})
}

func TestRelocatedQueueInUseUntilAllReports(t *testing.T) {
	for name, c := range map[string]struct {
		declare         mq.QueueDeclare
		triggerDeletion func(t *testing.T, s *brokertest.Client)
	}{
		"x-expires": {mq.QueueDeclare{Args: brokertest.Args("x-expires", int32(1000))}, func(*testing.T, *brokertest.Client) {}},
		"auto-delete": {mq.QueueDeclare{AutoDelete: true}, func(t *testing.T, s *brokertest.Client) {
			if err := s.Cancel(t.Context(), s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, brokertest.NewInbox())); err != nil {
				t.Fatal(err)
			}
		}},
		"if-unused": {mq.QueueDeclare{}, func(t *testing.T, s *brokertest.Client) {
			brokertest.DeleteAsync(t, s, mq.QueueDelete{Name: "q", IfUnused: true})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
				s, remoteClient := h.DeclareWithMessages(t, c.declare), h.Nodes[2].Connect(t)
				id := remoteClient.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, brokertest.NewInbox())
				catchUp := h.RelocateWithLag(t, h.Nodes[2], 2)
				c.triggerDeletion(t, s)
				<-time.After(5 * time.Second) // longer than dispatch waits for the lagging node
				catchUp()
				<-time.After(5 * time.Second)
				if h.IsQueueDeleted("q") {
					t.Fatal("the queue was deleted while it had a consumer")
				}
				if err := remoteClient.Cancel(t.Context(), id); err != nil {
					t.Fatal(err)
				}
				if name == "if-unused" {
					c.triggerDeletion(t, s)
				}
				testwait.For(t, "the deletion of the unused queue", func() bool { return h.IsQueueDeleted("q") })
			})
		})
	}
}

func TestFormerGroupDoesNotExpireQueue(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s := h.DeclareWithMessages(t, mq.QueueDeclare{Args: brokertest.Args("x-expires", int32(1000))})
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, brokertest.NewInbox())
		catchUp := h.RelocateWithLag(t, h.Nodes[2], 2)
		h.SetLeader(1, h.Nodes[2])
		<-time.After(5 * time.Second)
		catchUp()
		<-time.After(5 * time.Second)
		if h.IsQueueDeleted("q") {
			t.Error("the queue was deleted while it had a consumer in its new group")
		}
	})
}

func TestDeleteAtEveryRelocationStep(t *testing.T) {
	// A blocker makes a relocation block at one step, and returns a function that waits until it has blocked.
	type blocker func(h *brokertest.Cluster) (reached func() (unblock func()))
	inFlight := func(delay func(h *brokertest.Cluster) <-chan func()) blocker {
		return func(h *brokertest.Cluster) func() func() {
			held := delay(h)
			return func() func() { return <-held }
		}
	}
	blockers := map[string]blocker{
		"hold": inFlight(func(h *brokertest.Cluster) <-chan func() {
			return h.DelayCall(peer.KindHold, func(*fields.Reader) bool { return true })
		}),
	}
	for name, step := range map[string]queue.Step{"prepare": queue.StepPrepare, "copy": queue.StepCopy, "activate": queue.StepActivate} {
		blockers[name] = inFlight(func(h *brokertest.Cluster) <-chan func() { return h.DelayStep(step) })
	}
	for name, block := range blockers {
		for _, vhost := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, vhost %v", name, vhost), func(t *testing.T) {
				brokertest.RunSimulated(t, func(t *testing.T) {
					deleteDuringRelocation(t, vhost, func(h *brokertest.Cluster, _ *brokertest.Client) func() func() { return block(h) })
				})
			})
		}
	}
}

// The relocation's last step and the queue's deletion are in the same log entry.
func TestDeleteWhileLastStepIsQueued(t *testing.T) {
	for _, vhost := range []bool{false, true} {
		deleteDuringRelocation(t, vhost, func(h *brokertest.Cluster, s *brokertest.Client) func() func() {
			s.MustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
			s.PublishTo(t, "", "other", "m", -1)
			id := h.Nodes[0].View().Queue("/", "q").ID
			blocked, unblock := h.StallProposals(1)
			go s.Change(t.Context(), mq.QueuePurge{Name: "other"})
			<-blocked
			return func() func() {
				testwait.For(t, "the last step", func() bool { return h.Nodes[0].Shard(1).Status(id).Gathered > 0 })
				return unblock
			}
		})
	}
}

func deleteDuringRelocation(t *testing.T, deleteVHost bool, block func(*brokertest.Cluster, *brokertest.Client) (reached func() (unblock func()))) {
	h := brokertest.NewCluster(t, 3, 2)
	h.AwaitLeaders(t)
	s := h.DeclareWithMessages(t, mq.QueueDeclare{})
	id := h.Nodes[0].View().Queue("/", "q").ID
	reached := block(h, s)
	relocationDone := h.StartRelocation(t, h.Nodes[0], 2)
	unblock := reached()
	var op meta.Op = meta.QueueDelete{IfID: id}
	if deleteVHost {
		op = meta.VHostDelete{Name: "/"}
	}
	if _, err := h.Nodes[0].Propose(t.Context(), op); err != nil {
		t.Fatal(err)
	}
	unblock()
	brokertest.WantCode(t, <-relocationDone, mq.NotFound, "queue was deleted")
	h.TurnTrashOff() // it keeps the queue in one group
	testwait.For(t, "both groups to drop the queue", func() bool {
		for _, n := range h.Nodes {
			n.Sweep()
		}
		return h.Nodes[2].State(t, 1).Queue(id) == nil && h.Nodes[2].State(t, 2).Queue(id) == nil
	})
}

// The queue is relocated back before the leader of its first group has learned that it left.
func TestQueueReturnsToStaleLeader(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		h.DeclareWithMessages(t, mq.QueueDeclare{})
		laggingNode, in := h.Nodes[2], brokertest.NewInbox()
		s := laggingNode.Connect(t)
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		catchUp := h.RelocateWithLag(t, laggingNode, 2)
		delayedStep := h.DelayStep(queue.StepCopy)
		relocationBack := h.StartRelocation(t, h.Nodes[1], 1)
		deliver := <-delayedStep
		h.SetLeader(1, laggingNode)
		brokertest.AdvanceTime(100 * time.Millisecond)
		catchUp()
		deliver()
		if err := <-relocationBack; err != nil {
			t.Fatal(err)
		}
		for i := range brokertest.InitialMessageCount {
			testwait.For(t, fmt.Sprint("delivery ", i), func() bool { return len(in.All()) > i })
			s.MustSettle(t, mq.Ack, in.All()[i])
		}
		brokertest.WantRange(t, "deliveries", brokertest.BodyNumbers(t, in.All()), 0, brokertest.InitialMessageCount-1)
	})
}

// The queue has been relocated to another group and back. The new leader has restarted with metadata from
// before the first relocation. The consumer's node has metadata from between the two.
func TestStaleLeaderAwaitsConsumersOfReturnedQueue(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s, leader, home := h.DeclareWithMessages(t, mq.QueueDeclare{}), h.Nodes[1], h.Nodes[2]
		oldMetadata, applied := leader.View().AppendTo(nil), int(leader.View().Index())
		if err := <-h.StartRelocation(t, h.Nodes[0], 2); err != nil {
			t.Fatal(err)
		}
		home.Connect(t).ConsumeUnacked(t, "q", brokertest.InitialMessageCount)
		other := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, other)
		delayedStep := h.DelayStep(queue.StepActivate)
		relocationBack := h.StartRelocation(t, h.Nodes[0], 1)
		deliver := <-delayedStep
		catchUp := h.Lag(mq.MetadataGroup, home)
		deliver()
		if err := <-relocationBack; err != nil {
			t.Fatal(err)
		}
		leaderCatchesUp := h.Lag(mq.MetadataGroup, leader)
		if err := leader.Metadata().Restore(bytes.NewReader(oldMetadata)); err != nil {
			t.Fatal(err)
		}
		h.Groups[mq.MetadataGroup].Applied[leader.ID] = applied
		h.SetLeader(1, leader)
		brokertest.AdvanceTime(100 * time.Millisecond)
		leaderCatchesUp()
		brokertest.AdvanceTime(100 * time.Millisecond)
		catchUp()
		brokertest.AdvanceTime(100 * time.Millisecond)
		if n := len(other.All()); n > 0 {
			t.Errorf("%d messages that a consumer holds were delivered to another", n)
		}
		s.PublishTo(t, "", "q", "next", -1)
		s.PublishTo(t, "", "q", "next", -1)
		brokertest.AdvanceTime(100 * time.Millisecond)
		if len(other.All()) == 0 {
			t.Error("the queue delivers nothing although all nodes have reported")
		}
	})
}
