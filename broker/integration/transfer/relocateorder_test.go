package transfer

import (
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/format"
)

// These tests requeue messages while their queue is relocated.

// pauseAfter makes the receiver pause for 10 ms after each frame of a kind from sender.
func pauseAfter(h *brokertest.Cluster, kind byte, sender *brokertest.Node) {
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.DropFrame = func(from, to mq.NodeID, f []byte) bool {
		if from != sender.ID || f[0] != kind {
			return false
		}
		h.Node(to).EnqueueFrame(brokertest.Frame{From: from, Frame: f})
		h.Node(to).EnqueueFrame(brokertest.Frame{From: to, Do: func() { time.Sleep(10 * time.Millisecond) }})
		return true
	}
}

// duringRelocation runs a test three times: the relocation succeeds, is cancelled, or is ended by a failover.
// The queue "q" counts deliveries and has the messages 1 to 4. After the test calls hold, the client's node
// defers its operations for "q" until finish ends the relocation.
func duringRelocation(t *testing.T, extraArgs []any, test func(t *testing.T, s *brokertest.Client, hold func() (finish func()))) {
	for _, name := range []string{"moves", "stays", "failover"} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewRelocationCluster(t, 3, 2)
				p := h.Nodes[0].Connect(t)
				p.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args(append(extraArgs, "x-delivery-limit", int32(5))...)})
				for i := range 4 {
					p.PublishTo(t, "", "q", strconv.Itoa(i+1), -1)
				}
				test(t, h.Nodes[2].Connect(t), func() func() {
					from, delayedStep := h.GroupOf("q"), h.DelayStep(queue.StepActivate)
					relocationDone := h.StartRelocation(t, h.Nodes[0], 3-from)
					deliver := <-delayedStep
					catchUp := h.Lag(mq.MetadataGroup, h.Nodes[2])
					return func() {
						synctest.Wait()
						if name == "failover" {
							h.SetLeader(from, h.Nodes[2-from]) // a different node
							synctest.Wait()
						}
						if name != "moves" {
							q := h.Nodes[0].View().Queue("/", "q")
							if _, err := h.Nodes[0].Propose(t.Context(), meta.QueueRelocate{ID: q.ID, Attempt: q.Leaving.Attempt, Abort: true}); err != nil {
								t.Error(err)
							}
						}
						pauseAfter(h, peer.FrameRelocated, h.Nodes[2])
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
	duringRelocation(t, nil, func(t *testing.T, s *brokertest.Client, hold func() func()) {
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		brokertest.WantBodies(t, in, "12")
		finish := hold()
		s.MustSettle(t, mq.Fail, in.All()[0])
		s.MustSettle(t, mq.Ack, in.All()[1])
		finish()
		brokertest.WantBodies(t, in, "1213")
		if got, _ := brokertest.DeliveryCountHeaders(t, in.All()[2]); got != 1 && !strings.HasSuffix(t.Name(), "failover") {
			t.Errorf("x-delivery-count is %v, want 1", got)
		}
	})
}

func TestGetDuringRelocationSeesEarlierRequeue(t *testing.T) {
	duringRelocation(t, nil, func(t *testing.T, s *brokertest.Client, hold func() func()) {
		first, got := s.MustGet(t, "q"), make(chan string, 1)
		finish := hold()
		s.MustSettle(t, mq.Requeue, first)
		go func() { got <- string(s.MustGet(t, "q").Content.Body()) }()
		finish()
		if body := <-got; body != "1" {
			t.Errorf("got %s, want 1", body)
		}
	})
}

func TestSuccessorGetsReturnsFromRelocation(t *testing.T) {
	duringRelocation(t, []any{"x-single-active-consumer", true}, func(t *testing.T, s *brokertest.Client, hold func() func()) {
		in, successorInbox := brokertest.NewInbox(), brokertest.NewInbox()
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		brokertest.WantBodies(t, in, "12")
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, successorInbox)
		if err := s.Pause(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		finish := hold()
		s.MustSettle(t, mq.Fail, in.All()...)
		awaitCancel := s.CancelAsync(t, id)
		finish()
		awaitCancel()
		brokertest.WantBodies(t, successorInbox, "1234")
	})
}

// A node's View shows the end of a relocation shortly before the node sends the settlements that it deferred
// during the relocation.
func TestPublishDoesNotOvertakeHeldAck(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		h.Nodes[0].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args(arguments.DedupExchange, true)})
		home, key := h.Nodes[2], brokertest.Args(format.DedupHeader, "k")
		s := home.Connect(t)
		h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "there", Durable: true})
		s.PublishTo(t, "", "there", "m", -1) // the node has an outbox for group 2
		s.PublishWithHeaders(t, "", "q", "first", key)
		first := s.MustGet(t, "q")

		// A slow close callback prolongs the time between these two events.
		h.Administer(meta.VHostPut{Name: "other"})
		h.Administer(meta.PermissionSet{User: "guest", VHost: "other"})
		published := make(chan struct{})
		if _, err := home.Open(t.Context(), mq.User{Name: "guest"}, "other", func(*mq.Error) {
			go func() { defer close(published); s.PublishWithHeaders(t, "", "q", "second", key) }()
			time.Sleep(100 * time.Millisecond)
		}); err != nil {
			t.Fatal(err)
		}
		delayedStep := h.DelayStep(queue.StepActivate)
		relocationDone := h.StartRelocation(t, h.Nodes[0], 2)
		deliver := <-delayedStep
		s.MustSettle(t, mq.Ack, first)
		catchUp := h.Lag(mq.MetadataGroup, home)
		if _, err := h.Nodes[0].Propose(t.Context(), meta.VHostDelete{Name: "other"}); err != nil {
			t.Fatal(err)
		}
		deliver()
		if err := <-relocationDone; err != nil {
			t.Fatal(err)
		}
		home.Metadata().Apply(takeUnappliedEntries(h, mq.MetadataGroup, home))
		catchUp()
		<-published
		brokertest.WantSameElements(t, s.GetAll(t, "q"), []string{"second"})
	})
}

// takeUnappliedEntries returns the entries that a lagging node has not applied, and counts them as applied.
func takeUnappliedEntries(h *brokertest.Cluster, g mq.GroupID, n *brokertest.Node) []peer.LogEntry {
	l := h.Groups[g]
	l.Mu.Lock()
	defer l.Mu.Unlock()
	missed := l.Entries[l.Applied[n.ID]:]
	l.Applied[n.ID] = len(l.Entries)
	return missed
}

// The entry that cancels the relocation fails, and the next one commits.
func TestAckDoesNotOvertakeCancelledRelocation(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		h.DeclareWithMessages(t, mq.QueueDeclare{})
		s := h.Nodes[2].Connect(t)
		first := s.MustGet(t, "q")
		delayedStep := h.DelayStep(queue.StepActivate) // the step is never delivered
		relocationDone := h.StartRelocation(t, h.Nodes[0], 2)
		<-delayedStep
		s.MustSettle(t, mq.Ack, first)
		catchUp := h.Lag(mq.MetadataGroup, h.Nodes[2])
		h.SetCommitDelay(1, time.Second)
		failOneProposal(h, 1, 0)
		if err := <-relocationDone; err == nil {
			t.Fatal("the relocation succeeded, want an error")
		}
		catchUp()
		brokertest.AdvanceTime(time.Minute)
		if n := h.Nodes[0].State(t, 1).Queue(first.Queue).Count(); n != brokertest.InitialMessageCount-1 {
			t.Errorf("the queue has %d messages, want %d", n, brokertest.InitialMessageCount-1)
		}
	})
}
