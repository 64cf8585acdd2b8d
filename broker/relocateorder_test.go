package broker

import (
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
)

// These tests requeue messages while their queue is relocated.

// pauseAfter makes the receiver pause for 10 ms after each frame of a kind from sender.
func (h *testCluster) pauseAfter(kind byte, sender *testNode) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropFrame = func(from, to mq.NodeID, f []byte) bool {
		if from != sender.id || f[0] != kind {
			return false
		}
		h.node(to).enqueueFrame(testFrame{from: from, frame: f})
		h.node(to).enqueueFrame(testFrame{from: to, do: func() { time.Sleep(10 * time.Millisecond) }})
		return true
	}
}

// duringRelocation runs a test three times: the relocation succeeds, is cancelled, or is ended by a failover.
// The queue "q" counts deliveries and has the messages 1 to 4. After the test calls hold, the client's node
// defers its operations for "q" until finish ends the relocation.
func duringRelocation(t *testing.T, extraArgs []any, test func(t *testing.T, s *client, hold func() (finish func()))) {
	for _, name := range []string{"moves", "stays", "failover"} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newRelocationCluster(t, 3, 2)
				p := h.nodes[0].open(t)
				p.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args(append(extraArgs, "x-delivery-limit", int32(5))...)})
				for i := range 4 {
					p.publishTo(t, "", "q", strconv.Itoa(i+1), -1)
				}
				test(t, h.nodes[2].open(t), func() func() {
					from, delayedStep := h.groupOf("q"), h.delayStep(queue.StepActivate)
					relocationDone := h.startRelocation(t, h.nodes[0], 3-from)
					deliver := <-delayedStep
					catchUp := h.lag(mq.MetadataGroup, h.nodes[2])
					return func() {
						synctest.Wait()
						if name == "failover" {
							h.setLeader(from, h.nodes[2-from]) // a different node
							synctest.Wait()
						}
						if name != "moves" {
							q := h.nodes[0].View().Queue("/", "q")
							if _, err := h.nodes[0].Propose(t.Context(), meta.QueueRelocate{ID: q.ID, Attempt: q.Leaving.Attempt, Abort: true}); err != nil {
								t.Error(err)
							}
						}
						h.pauseAfter(peer.FrameRelocated, h.nodes[2])
						deliver()
						time.Sleep(time.Second)
						catchUp() // the client's node is the last to learn that the relocation has ended
						if err := <-relocationDone; (err == nil) != (name == "moves") {
							t.Errorf("unexpected result of the relocation: %v", err)
						}
						time.Sleep(time.Second)
					}
				})
			})
		})
	}
}

func TestReturnDuringRelocationCountedAndOrdered(t *testing.T) {
	duringRelocation(t, nil, func(t *testing.T, s *client, hold func() func()) {
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		wantBodies(t, in, "12")
		finish := hold()
		s.settle(t, mq.Fail, in.all()[0])
		s.settle(t, mq.Ack, in.all()[1])
		finish()
		wantBodies(t, in, "1213")
		if got, _ := deliveryCountHeaders(t, in.all()[2]); got != 1 && !strings.HasSuffix(t.Name(), "failover") {
			t.Errorf("x-delivery-count is %v, want 1", got)
		}
	})
}

func TestGetDuringRelocationSeesEarlierRequeue(t *testing.T) {
	duringRelocation(t, nil, func(t *testing.T, s *client, hold func() func()) {
		first, got := s.mustGet(t, "q"), make(chan string, 1)
		finish := hold()
		s.settle(t, mq.Requeue, first)
		go func() { got <- string(s.mustGet(t, "q").Content.Body()) }()
		finish()
		if body := <-got; body != "1" {
			t.Errorf("got %s, want 1", body)
		}
	})
}

func TestSuccessorGetsReturnsFromRelocation(t *testing.T) {
	duringRelocation(t, []any{"x-single-active-consumer", true}, func(t *testing.T, s *client, hold func() func()) {
		in, successorInbox := newInbox(), newInbox()
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		wantBodies(t, in, "12")
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, successorInbox)
		if err := s.Pause(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		finish := hold()
		s.settle(t, mq.Fail, in.all()...)
		awaitCancel := s.cancelAsync(t, id)
		finish()
		awaitCancel()
		wantBodies(t, successorInbox, "1234")
	})
}

// A node's View shows the end of a relocation shortly before the node sends the settlements that it deferred
// during the relocation.
func TestPublishDoesNotOvertakeHeldAck(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		h.nodes[0].open(t).mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args(arguments.DedupExchange, true)})
		home, key := h.nodes[2], args(format.DedupHeader, "k")
		s := home.open(t)
		h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "there", Durable: true})
		s.publishTo(t, "", "there", "m", -1) // the node has an outbox for group 2
		s.publishWithHeaders(t, "", "q", "first", key)
		first := s.mustGet(t, "q")

		// A slow close callback prolongs the time between these two events.
		h.administer(meta.VHostPut{Name: "other"})
		h.administer(meta.PermissionSet{User: "guest", VHost: "other"})
		published := make(chan struct{})
		if _, err := home.Open(t.Context(), mq.User{Name: "guest"}, "other", func(*mq.Error) {
			go func() { defer close(published); s.publishWithHeaders(t, "", "q", "second", key) }()
			time.Sleep(100 * time.Millisecond)
		}); err != nil {
			t.Fatal(err)
		}
		delayedStep := h.delayStep(queue.StepActivate)
		relocationDone := h.startRelocation(t, h.nodes[0], 2)
		deliver := <-delayedStep
		s.settle(t, mq.Ack, first)
		catchUp := h.lag(mq.MetadataGroup, home)
		if _, err := h.nodes[0].Propose(t.Context(), meta.VHostDelete{Name: "other"}); err != nil {
			t.Fatal(err)
		}
		deliver()
		if err := <-relocationDone; err != nil {
			t.Fatal(err)
		}
		home.Metadata().Apply(h.takeUnappliedEntries(mq.MetadataGroup, home))
		catchUp()
		<-published
		wantSameElements(t, s.getAll(t, "q"), []string{"second"})
	})
}

// takeUnappliedEntries returns the entries that a lagging node has not applied, and counts them as applied.
func (h *testCluster) takeUnappliedEntries(g mq.GroupID, n *testNode) []peer.LogEntry {
	l := h.groups[g]
	l.mu.Lock()
	defer l.mu.Unlock()
	missed := l.entries[l.applied[n.id]:]
	l.applied[n.id] = len(l.entries)
	return missed
}

// The entry that cancels the relocation fails, and the next one commits.
func TestAckDoesNotOvertakeCancelledRelocation(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		h.declareWithMessages(t, mq.QueueDeclare{})
		s := h.nodes[2].open(t)
		first := s.mustGet(t, "q")
		delayedStep := h.delayStep(queue.StepActivate) // the step is never delivered
		relocationDone := h.startRelocation(t, h.nodes[0], 2)
		<-delayedStep
		s.settle(t, mq.Ack, first)
		catchUp := h.lag(mq.MetadataGroup, h.nodes[2])
		h.setCommitDelay(1, time.Second)
		h.failOneProposal(1, 0)
		if err := <-relocationDone; err == nil {
			t.Fatal("the relocation succeeded, want an error")
		}
		catchUp()
		advanceTime(time.Minute)
		if n := h.nodes[0].state(t, 1).Queue(first.Queue).Count(); n != initialMessageCount-1 {
			t.Errorf("the queue has %d messages, want %d", n, initialMessageCount-1)
		}
	})
}
