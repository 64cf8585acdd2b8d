package broker

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// These tests relocate a queue while a node applies the metadata late, or while the queue is deleted.

// initialMessageCount is the number of messages that declareWithMessages publishes.
const initialMessageCount = 20

// atOldestAndNewestLevel runs a test at the feature level of the oldest release that can share a cluster with
// this build, and at the newest level.
func atOldestAndNewestLevel(t *testing.T, groups int, test func(t *testing.T, h *testCluster)) {
	for _, level := range []int{meta.LevelShortLeases, meta.LevelNewest} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := buildCluster(t, 3, groups, 0, func(_ int, o *Options) { o.Level = level }).withNewestLevel(t)
				h.awaitLeaders(t)
				test(t, h)
			})
		})
	}
}

// declareWithMessages declares the durable queue "q" in group 1 and publishes numbered messages to it.
func (h *testCluster) declareWithMessages(t *testing.T, d mq.QueueDeclare) *client {
	t.Helper()
	s := h.nodes[0].open(t)
	d.Name, d.Durable = "q", true
	s.mustDeclare(t, d)
	if g := h.groupOf("q"); g != 1 {
		t.Fatalf("the queue is in group %d, want 1", g)
	}
	for i := range initialMessageCount {
		s.publishTo(t, "", "q", fmt.Sprint(i), -1)
	}
	return s
}

// delayCall holds back the next request of the given kind for which matches returns true. matches gets a
// reader positioned at the request's group. The returned channel then receives a function that delivers the
// request.
func (h *testCluster) delayCall(kind byte, matches func(p *fields.Reader) bool) <-chan func() {
	held := make(chan func(), 1)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropFrame = func(from, to mq.NodeID, f []byte) bool {
		p := fields.Read(f)
		if p.Byte() != peer.FrameCall || p.Uint() == 0 || p.Byte() != kind || !matches(&p) {
			return false
		}
		h.dropFrame, f = nil, slices.Clone(f)
		held <- func() { h.node(to).enqueueFrame(testFrame{from: from, frame: f}) }
		return true
	}
	return held
}

// delayStep calls delayCall for a relocation step that is sent to the destination group.
func (h *testCluster) delayStep(step queue.Step) <-chan func() {
	return h.delayCall(peer.CallStep, func(p *fields.Reader) bool {
		_, _ = p.Uint(), p.Uint() // group and queue
		return queue.Step(p.Byte()) == step
	})
}

// startRelocation moves "q" in the background.
func (h *testCluster) startRelocation(t *testing.T, node *testNode, to mq.GroupID) <-chan error {
	result, q := make(chan error, 1), node.View().Queue("/", "q")
	go func() { result <- node.RelocateQueue(t.Context(), q, to) }()
	return result
}

// relocateWithLag relocates "q". laggingNode learns that the relocation has ended only when catchUp is
// called.
func (h *testCluster) relocateWithLag(t *testing.T, laggingNode *testNode, to mq.GroupID) (catchUp func()) {
	t.Helper()
	delayedStep := h.delayStep(queue.StepActivate)
	relocationDone := h.startRelocation(t, h.nodes[0], to)
	deliver := <-delayedStep
	catchUp = h.lag(mq.MetadataGroup, laggingNode)
	deliver()
	if err := <-relocationDone; err != nil {
		t.Fatal(err)
	}
	return catchUp
}

// runMaintenance runs the nodes' periodic tasks.
func (h *testCluster) runMaintenance(t *testing.T) {
	t.Helper()
	<-time.After(time.Second)
	for _, n := range h.nodes {
		if err := n.EndAbandoned(t.Context()); err != nil {
			t.Error(err)
		}
		n.Sweep()
	}
	<-time.After(time.Second)
}

func TestSecondRelocationViaFormerGroup(t *testing.T) {
	atOldestAndNewestLevel(t, 3, func(t *testing.T, h *testCluster) {
		s, laggingNode := h.declareWithMessages(t, mq.QueueDeclare{}), h.nodes[2]
		catchUp := h.relocateWithLag(t, laggingNode, 2)
		h.setLeader(1, laggingNode)
		<-time.After(100 * time.Millisecond)
		second := h.startRelocation(t, laggingNode, 3)
		<-time.After(100 * time.Millisecond)
		catchUp()
		if err := <-second; err != nil {
			t.Error(err)
		}
		h.runMaintenance(t)
		if g, n := h.groupOf("q"), s.readyCount(t, "q"); g != 3 || n != initialMessageCount {
			t.Errorf("the queue is in group %d with %d of %d messages", g, n, initialMessageCount)
		}
	})
}

// The leader starts a relocation on current metadata, but another relocation moves the queue before the first
// proposal arrives.
func TestRelocationOvertakenByAnother(t *testing.T) {
	atOldestAndNewestLevel(t, 3, func(t *testing.T, h *testCluster) {
		s := h.declareWithMessages(t, mq.QueueDeclare{})
		h.setLeader(1, h.nodes[2])
		<-time.After(100 * time.Millisecond)
		delayedCall := h.delayCall(peer.CallPropose, func(*fields.Reader) bool { return true })
		slowRelocation := h.startRelocation(t, h.nodes[2], 3)
		deliver := <-delayedCall
		h.setLeader(1, h.nodes[0])
		<-time.After(100 * time.Millisecond)
		if err := <-h.startRelocation(t, h.nodes[0], 2); err != nil {
			t.Fatal(err)
		}
		h.setLeader(1, h.nodes[2])
		<-time.After(100 * time.Millisecond)
		deliver()
		if err := <-slowRelocation; err != nil {
			t.Error(err)
		}
		h.runMaintenance(t)
		if g, n := h.groupOf("q"), s.readyCount(t, "q"); g != 3 || n != initialMessageCount {
			t.Errorf("the queue is in group %d with %d of %d messages", g, n, initialMessageCount)
		}
	})
}

func TestRelocateBackWithStaleLeader(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		h.declareWithMessages(t, mq.QueueDeclare{})
		catchUp := h.relocateWithLag(t, h.nodes[1], 2) // this node leads group 2
		relocationBack := h.startRelocation(t, h.nodes[0], 1)
		<-time.After(100 * time.Millisecond)
		catchUp()
		if err := <-relocationBack; err != nil || h.groupOf("q") != 1 {
			t.Errorf("the queue is in group %d: %v", h.groupOf("q"), err)
		}
	})
}

func TestRelocatedQueueInUseUntilAllReports(t *testing.T) {
	for name, c := range map[string]struct {
		declare         mq.QueueDeclare
		triggerDeletion func(t *testing.T, s *client)
	}{
		"x-expires": {mq.QueueDeclare{Args: args("x-expires", int32(1000))}, func(*testing.T, *client) {}},
		"auto-delete": {mq.QueueDeclare{AutoDelete: true}, func(t *testing.T, s *client) {
			if err := s.Cancel(t.Context(), s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, newInbox())); err != nil {
				t.Fatal(err)
			}
		}},
		"if-unused": {mq.QueueDeclare{}, func(t *testing.T, s *client) { deleteAsync(t, s, mq.QueueDelete{Name: "q", IfUnused: true}) }},
	} {
		t.Run(name, func(t *testing.T) {
			atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
				s, remoteClient := h.declareWithMessages(t, c.declare), h.nodes[2].open(t)
				id := remoteClient.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, newInbox())
				catchUp := h.relocateWithLag(t, h.nodes[2], 2)
				c.triggerDeletion(t, s)
				<-time.After(5 * time.Second) // longer than dispatch waits for the lagging node
				catchUp()
				<-time.After(5 * time.Second)
				if h.isQueueDeleted("q") {
					t.Fatal("the queue was deleted while it had a consumer")
				}
				if err := remoteClient.Cancel(t.Context(), id); err != nil {
					t.Fatal(err)
				}
				if name == "if-unused" {
					c.triggerDeletion(t, s)
				}
				testwait.For(t, "the deletion of the unused queue", func() bool { return h.isQueueDeleted("q") })
			})
		})
	}
}

func TestFormerGroupDoesNotExpireQueue(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s := h.declareWithMessages(t, mq.QueueDeclare{Args: args("x-expires", int32(1000))})
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, newInbox())
		catchUp := h.relocateWithLag(t, h.nodes[2], 2)
		h.setLeader(1, h.nodes[2])
		<-time.After(5 * time.Second)
		catchUp()
		<-time.After(5 * time.Second)
		if h.isQueueDeleted("q") {
			t.Error("the queue was deleted while it had a consumer in its new group")
		}
	})
}

func TestDeleteAtEveryRelocationStep(t *testing.T) {
	// A blocker makes a relocation block at one step, and returns a function that waits until it has blocked.
	type blocker func(h *testCluster) (reached func() (unblock func()))
	inFlight := func(delay func(h *testCluster) <-chan func()) blocker {
		return func(h *testCluster) func() func() {
			held := delay(h)
			return func() func() { return <-held }
		}
	}
	blockers := map[string]blocker{
		"hold": inFlight(func(h *testCluster) <-chan func() {
			return h.delayCall(peer.CallHold, func(*fields.Reader) bool { return true })
		}),
	}
	for name, step := range map[string]queue.Step{"prepare": queue.StepPrepare, "copy": queue.StepCopy, "activate": queue.StepActivate} {
		blockers[name] = inFlight(func(h *testCluster) <-chan func() { return h.delayStep(step) })
	}
	for name, block := range blockers {
		for _, vhost := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, vhost %v", name, vhost), func(t *testing.T) {
				runSimulated(t, func(t *testing.T) {
					deleteDuringRelocation(t, vhost, func(h *testCluster, _ *client) func() func() { return block(h) })
				})
			})
		}
	}
}

// The relocation's last step and the queue's deletion are in the same log entry.
func TestDeleteWhileLastStepIsQueued(t *testing.T) {
	for _, vhost := range []bool{false, true} {
		deleteDuringRelocation(t, vhost, func(h *testCluster, s *client) func() func() {
			s.mustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
			s.publishTo(t, "", "other", "m", -1)
			id := h.nodes[0].View().Queue("/", "q").ID
			blocked, unblock := h.stallProposals(1)
			go s.Change(t.Context(), mq.QueuePurge{Name: "other"})
			<-blocked
			return func() func() {
				testwait.For(t, "the last step", func() bool { return h.nodes[0].Shard(1).Status(id).Gathered > 0 })
				return unblock
			}
		})
	}
}

func deleteDuringRelocation(t *testing.T, deleteVHost bool, block func(*testCluster, *client) (reached func() (unblock func()))) {
	h := newCluster(t, 3, 2).withNewestLevel(t)
	h.awaitLeaders(t)
	s := h.declareWithMessages(t, mq.QueueDeclare{})
	id := h.nodes[0].View().Queue("/", "q").ID
	reached := block(h, s)
	relocationDone := h.startRelocation(t, h.nodes[0], 2)
	unblock := reached()
	var op meta.Op = meta.QueueDelete{IfID: id}
	if deleteVHost {
		op = meta.VHostDelete{Name: "/"}
	}
	if _, err := h.nodes[0].Propose(t.Context(), op); err != nil {
		t.Fatal(err)
	}
	unblock()
	wantCode(t, <-relocationDone, mq.NotFound, "queue was deleted")
	testwait.For(t, "both groups to drop the queue", func() bool {
		for _, n := range h.nodes {
			n.Sweep()
		}
		return h.nodes[2].state(t, 1).Queue(id) == nil && h.nodes[2].state(t, 2).Queue(id) == nil
	})
}

// The queue is relocated back before the leader of its first group has learned that it left.
func TestQueueReturnsToStaleLeader(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		h.declareWithMessages(t, mq.QueueDeclare{})
		laggingNode, in := h.nodes[2], newInbox()
		s := laggingNode.open(t)
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		catchUp := h.relocateWithLag(t, laggingNode, 2)
		delayedStep := h.delayStep(queue.StepCopy)
		relocationBack := h.startRelocation(t, h.nodes[1], 1)
		deliver := <-delayedStep
		h.setLeader(1, laggingNode)
		advanceTime(100 * time.Millisecond)
		catchUp()
		deliver()
		if err := <-relocationBack; err != nil {
			t.Fatal(err)
		}
		for i := range initialMessageCount {
			testwait.For(t, fmt.Sprint("delivery ", i), func() bool { return len(in.all()) > i })
			s.settle(t, mq.Ack, in.all()[i])
		}
		wantRange(t, "deliveries", bodyNumbers(t, in.all()), 0, initialMessageCount-1)
	})
}

// The queue has been relocated to another group and back. The new leader has restarted with metadata from
// before the first relocation. The consumer's node has metadata from between the two.
func TestStaleLeaderAwaitsConsumersOfReturnedQueue(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s, leader, home := h.declareWithMessages(t, mq.QueueDeclare{}), h.nodes[1], h.nodes[2]
		oldMetadata, applied := leader.View().AppendTo(nil), int(leader.View().Index())
		if err := <-h.startRelocation(t, h.nodes[0], 2); err != nil {
			t.Fatal(err)
		}
		home.open(t).consumeUnacked(t, "q", initialMessageCount)
		other := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, other)
		delayedStep := h.delayStep(queue.StepActivate)
		relocationBack := h.startRelocation(t, h.nodes[0], 1)
		deliver := <-delayedStep
		catchUp := h.lag(mq.MetadataGroup, home)
		deliver()
		if err := <-relocationBack; err != nil {
			t.Fatal(err)
		}
		leaderCatchesUp := h.lag(mq.MetadataGroup, leader)
		if err := leader.Metadata().Restore(bytes.NewReader(oldMetadata)); err != nil {
			t.Fatal(err)
		}
		h.groups[mq.MetadataGroup].applied[leader.id] = applied
		h.setLeader(1, leader)
		advanceTime(100 * time.Millisecond)
		leaderCatchesUp()
		advanceTime(100 * time.Millisecond)
		catchUp()
		advanceTime(100 * time.Millisecond)
		if n := len(other.all()); n > 0 {
			t.Errorf("%d messages that a consumer holds were delivered to another", n)
		}
		s.publishTo(t, "", "q", "next", -1)
		s.publishTo(t, "", "q", "next", -1)
		advanceTime(100 * time.Millisecond)
		if len(other.all()) == 0 {
			t.Error("the queue delivers nothing although all nodes have reported")
		}
	})
}
