package replication

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/elapsed"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// asyncPublish is a publish in progress.
type asyncPublish struct {
	acks            *brokertest.Confirms
	returnedOutcome mq.Outcome
	err             error
	done            chan struct{} // closed when Publish has returned
}

// startPublish publishes without waiting for the outcome.
func startPublish(t *testing.T, s *brokertest.Client, exchange, key string, mandatory bool) *asyncPublish {
	t.Helper()
	x := &asyncPublish{acks: brokertest.NewConfirms(), done: make(chan struct{})}
	go func() {
		defer close(x.done)
		p := &mq.Publish{Content: append(mq.NewContent(exchange, key, []byte{0, 0}, 1), 'm'), ExpirationMs: -1, Mandatory: mandatory, Confirm: x.acks, Tag: 1}
		x.returnedOutcome, x.err = s.Publish(t.Context(), p)
		s.Flush()
	}()
	synctest.Wait()
	return x
}

// outcome waits for the outcome of the publish.
func (x *asyncPublish) outcome(t *testing.T) mq.Outcome {
	t.Helper()
	<-x.done
	if x.err != nil {
		t.Fatal(x.err)
	}
	if x.returnedOutcome != mq.Pending {
		return x.returnedOutcome
	}
	testwait.For(t, "outcome", func() bool { return x.acks.Count() == 1 })
	return x.acks.Outcome(1)
}

func (x *asyncPublish) hasReturned() bool {
	select {
	case <-x.done:
		return true
	default:
		return false
	}
}

func TestPausedNodeRoutesByCurrentMetadata(t *testing.T) {
	for _, mandatory := range []bool{false, true} {
		brokertest.RunSimulated(t, func(t *testing.T) {
			h := brokertest.NewSplitCluster(t, 3)
			publisher, declarer := h.Nodes[2].Connect(t), h.Nodes[1].Connect(t)
			publisher.MustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
			publisher.PublishTo(t, "", "old", "m", -1)
			catchUp, unblock := h.Lag(mq.MetadataGroup, h.Nodes[2]), h.Nodes[2].Pause()
			declarer.MustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
			x := startPublish(t, publisher, "", "new", mandatory)
			if x.hasReturned() {
				t.Fatalf("routed by a stale view: %v, %v", x.returnedOutcome, x.err)
			}
			unblock()
			synctest.Wait()
			if x.hasReturned() {
				t.Fatalf("routed before catching up: %v, %v", x.returnedOutcome, x.err)
			}
			catchUp()
			if o := x.outcome(t); o != mq.Confirmed {
				t.Errorf("outcome = %v, want Confirmed", o)
			}
			if n := declarer.ReadyCount(t, "new"); n != 1 {
				t.Errorf("%d messages in the queue, want 1", n)
			}
		})
	}
}

func TestLeaseEndsWithAnyJumpOfClock(t *testing.T) {
	for name, jump := range map[string]func(time.Duration){"suspension": elapsed.SimulateSuspension, "step": elapsed.SimulateStep} {
		brokertest.RunSimulated(t, func(t *testing.T) {
			lease := brokertest.NewSplitCluster(t, 3).Nodes[2].Metadata().Lease
			if err := lease.Await(t.Context()); err != nil {
				t.Fatal(err)
			}

			jump(time.Hour)
			if lease.Check() {
				t.Errorf("the lease has survived a %s", name)
			}
			if err := lease.Await(t.Context()); err != nil {
				t.Errorf("no renewal after a %s: %v", name, err)
			}
		})
	}
}

// A disconnected node may still route under its lease.
func TestChangeWaitsForLeaseOfDisconnectedNode(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		publisher, declarer := h.Nodes[2].Connect(t), h.Nodes[1].Connect(t)
		publisher.MustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		publisher.PublishTo(t, "", "old", "m", -1)
		defer h.Lag(mq.MetadataGroup, h.Nodes[2])()
		h.Disconnect(h.Nodes[0], h.Nodes[2])
		if !h.Nodes[2].Metadata().Lease.Check() {
			t.Fatal("the lease ended with the connection")
		}
		began := time.Now()
		declarer.MustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		if h.Nodes[2].Metadata().Lease.Check() {
			t.Error("the declare returned while a node holds a lease without the queue")
		}
		if took := time.Since(began); took > metadata.ViewLeaseTerm {
			t.Errorf("declare took %v, want at most ViewLeaseTerm", took)
		}
		began = time.Now()
		declarer.MustDeclare(t, mq.QueueDeclare{Name: "newer", Durable: true})
		if took := time.Since(began); took > 0 {
			t.Errorf("declare took %v although no node has a lease", took)
		}
	})
}

func TestNewMetadataLeaderWaitsForOldLeases(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		publisher, declarer := h.Nodes[2].Connect(t), h.Nodes[1].Connect(t)
		publisher.MustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		publisher.PublishTo(t, "", "old", "m", -1)
		defer h.Lag(mq.MetadataGroup, h.Nodes[2])()
		h.Disconnect(h.Nodes[0], h.Nodes[2])
		h.Disconnect(h.Nodes[1], h.Nodes[2])
		h.SetLeader(mq.MetadataGroup, h.Nodes[1])
		declarer.MustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		if h.Nodes[2].Metadata().Lease.Check() {
			t.Error("the declare returned while a node holds a lease without the queue")
		}
	})
}

func TestNoWaitForLeaseOfCrashedNode(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		first, s := h.Nodes[0].Connect(t), h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		first.PublishTo(t, "", "old", "m", -1)
		s.PublishTo(t, "", "old", "m", -1)
		h.Crash(h.Nodes[0])
		h.SetLeader(mq.MetadataGroup, h.Nodes[1])
		began := time.Now()
		s.PublishTo(t, "", "old", "m", -1)
		if took := time.Since(began); took > metadata.VisiblePollInterval {
			t.Errorf("publish took %v, want at most VisiblePollInterval", took)
		}
		s.MustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		if took := time.Since(began); took > 2*metadata.VisiblePollInterval {
			t.Errorf("declare took %v, want at most twice VisiblePollInterval", took)
		}
	})
}

// Publishes in a minority are nacked as if the queue's leader were unresponsive. Consecutive publishes share
// one timeout.
func TestMinorityPublishesNacked(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		s.PublishTo(t, "", "q", "m", -1)
		h.Disconnect(h.Nodes[0], h.Nodes[2])
		h.Disconnect(h.Nodes[1], h.Nodes[2])
		began := time.Now()
		for i := range 3 {
			if o := startPublish(t, s, "", "q", false).outcome(t); o != mq.Rejected && !(i == 0 && o == mq.Pending) {
				t.Errorf("message %d: outcome = %v, want Rejected", i, o)
			}
		}
		if took := time.Since(began); took < peer.ResponseTimeout-metadata.ViewLeaseTerm || took > peer.ResponseTimeout+2*peer.DeadlineCheckInterval {
			t.Errorf("nacked after %v, want about ResponseTimeout", took)
		}
		h.Reconnect(h.Nodes[0], h.Nodes[2])
		h.Reconnect(h.Nodes[1], h.Nodes[2])
		testwait.For(t, "lease", func() bool { return h.Nodes[2].Metadata().Lease.Check() })
		s.PublishTo(t, "", "q", "m", -1)
	})
}

func TestDeadLetterOrderWithoutLease(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
		var want []string
		for i := range 100 { // messages expire before the wait for a lease times out, after it has timed out, and under the next lease
			want = append(want, strconv.Itoa(i))
			s.PublishTo(t, "", "q", want[i], int64(5000+370*i))
		}
		h.Disconnect(h.Nodes[0], h.Nodes[1])
		time.Sleep(peer.ResponseTimeout + 10*time.Second)
		h.Reconnect(h.Nodes[0], h.Nodes[1])
		time.Sleep(15 * time.Second)
		if got := s.GetAll(t, "dead"); !slices.Equal(got, want) {
			t.Errorf("dead letters = %v, want them in publish order", got)
		}
	})
}

// countCalls counts the requests of a kind.
func countCalls(h *brokertest.Cluster, kind byte) (count func() int) {
	n := 0
	h.Mu.Lock()
	h.OnFrame = func(_, _ mq.NodeID, frame []byte) {
		if frame[0] == peer.FrameCall {
			p := fields.Read(frame[1:])
			p.Uint()
			if p.Byte() == kind {
				n++
			}
		}
	}
	h.Mu.Unlock()
	return func() int {
		h.Mu.Lock()
		defer h.Mu.Unlock()
		return n
	}
}

func TestLeaseRenewedWhileUsed(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		s.PublishTo(t, "", "q", "m", -1)
		calls := countCalls(h, peer.KindReadIndex.Number())
		publish := func(p *mq.Publish) mq.Outcome {
			t.Helper()
			o, err := s.TryPublish(t.Context(), p)
			if err != nil {
				t.Fatal(err)
			}
			return o
		}
		for range 100 { // 10 s
			time.Sleep(100 * time.Millisecond)
			for _, mandatory := range []bool{false, true} {
				p := &mq.Publish{Content: mq.NewContent("", "nowhere", []byte{0, 0}, 0), ExpirationMs: -1, Mandatory: mandatory}
				if o := publish(p); o != mq.Unroutable {
					t.Fatalf("outcome = %v, want Unroutable", o)
				}
			}
		}
		if n, want := calls(), int(10*time.Second/metadata.ViewLeaseRenewInterval); n > want+1 {
			t.Errorf("%d requests for 200 messages in 10 s, want %d", n, want)
		}
		time.Sleep(metadata.ViewLeaseIdleTimeout + time.Second)
		callsWhenIdle := calls()
		time.Sleep(time.Hour)
		if n := calls(); n != callsWhenIdle {
			t.Errorf("%d requests from an idle node, want 0", n-callsWhenIdle)
		}
		p := &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: -1}
		if o := publish(p); o != mq.Postponed {
			t.Errorf("outcome of TryPublish without a lease = %v, want Postponed", o)
		}
		if o := startPublish(t, s, "", "q", false).outcome(t); o != mq.Confirmed || calls() != callsWhenIdle+1 {
			t.Errorf("outcome = %v after %d lease requests, want Confirmed after 1", o, calls()-callsWhenIdle)
		}
	})
}

// delayLink delays the frames from one node to another, keeping their order.
func delayLink(h *brokertest.Cluster, from, to *brokertest.Node, delay time.Duration) {
	var mu sync.Mutex
	inTransit := make(chan []byte, 1024)
	h.Mu.Lock()
	defer h.Mu.Unlock()
	h.DropFrame = func(a, b mq.NodeID, frame []byte) bool {
		if a != from.ID || b != to.ID {
			return false
		}
		inTransit <- frame
		time.AfterFunc(delay, func() {
			mu.Lock()
			defer mu.Unlock()
			to.EnqueueFrame(brokertest.Frame{From: a, Frame: <-inTransit})
		})
		return true
	}
}

func TestLeaseKeptWithSlowResponses(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		s.PublishTo(t, "", "q", "m", -1)
		delayLink(h, h.Nodes[0], h.Nodes[2], 200*time.Millisecond)
		for i := range 200 { // 10 s
			time.Sleep(50 * time.Millisecond)
			p := &mq.Publish{Content: mq.NewContent("", "nowhere", []byte{0, 0}, 0), ExpirationMs: -1}
			if o, err := s.TryPublish(t.Context(), p); o != mq.Unroutable || err != nil {
				t.Fatalf("message %d: outcome %v, %v", i, o, err)
			}
		}
	})
}

func TestPublishConfirmedWhenResponsesExceedLease(t *testing.T) {
	for _, delay := range []time.Duration{metadata.ViewLeaseTerm, 2 * time.Second} {
		brokertest.RunSimulated(t, func(t *testing.T) {
			h := brokertest.NewSplitCluster(t, 3)
			s := h.Nodes[2].Connect(t)
			s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
			s.PublishTo(t, "", "q", "m", -1)
			delayLink(h, h.Nodes[0], h.Nodes[2], delay)
			time.Sleep(metadata.ViewLeaseTerm)
			for range 10 {
				began := time.Now()
				if o := startPublish(t, s, "", "q", false).outcome(t); o != mq.Confirmed {
					t.Errorf("response delay %v: outcome = %v, want Confirmed", delay, o)
				}
				if took := time.Since(began); took > 2*delay+peer.CallRetryMin {
					t.Errorf("response delay %v: confirm took too long: %v", delay, took)
				}
			}
		})
	}
}

// A lease response is valid even if it arrives after more than one lease term.
func TestPublishWithDistantMetadataLeader(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		v := h.Nodes[2].Metadata().Lease
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		catchUp := h.Lag(mq.MetadataGroup, h.Nodes[2])
		go func() {
			_, _ = h.Nodes[1].Propose(t.Context(), meta.SettingPut{Name: "x", Value: "y"})
		}()
		synctest.Wait()
		time.AfterFunc(2*metadata.ViewLeaseTerm-time.Millisecond, catchUp)
		if err := v.Await(ctx); err != nil {
			t.Error(err)
		}
	})
}

func TestDeadLetterWaitsForLease(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		leader, s := h.Nodes[1], h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-message-ttl", int32(2000), "x-dead-letter-exchange", "amq.fanout")})
		declareAndBind := func(queue string) {
			t.Helper()
			s.MustDeclare(t, mq.QueueDeclare{Name: queue, Durable: true})
			if _, err := s.Change(t.Context(), mq.QueueBind{Queue: queue, Exchange: "amq.fanout"}); err != nil {
				t.Fatal(err)
			}
		}
		declareAndBind("one")
		s.PublishTo(t, "", "q", "m", -1)
		catchUp := h.Lag(mq.MetadataGroup, leader)
		h.Disconnect(h.Nodes[0], leader)
		declareAndBind("other")
		time.Sleep(5 * time.Second)
		h.Reconnect(h.Nodes[0], leader)
		catchUp()
		testwait.For(t, "dead letter", func() bool { return s.ReadyCount(t, "one") == 1 && s.ReadyCount(t, "other") == 1 })
	})
}

// A node that still routes by an older View would treat the queue as missing.
func TestDeclaredQueueRoutableOnEveryNode(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		first, second, third := h.Nodes[0].Connect(t), h.Nodes[1].Connect(t), h.Nodes[2].Connect(t)
		first.MustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		third.PublishTo(t, "", "old", "m", -1) // gives this node a lease
		catchUp := h.Lag(mq.MetadataGroup, h.Nodes[2])
		done := make(chan struct{})
		go func() {
			defer close(done)
			first.MustDeclare(t, brokertest.DurableQueue)
		}()
		synctest.Wait()
		second.MustDeclare(t, brokertest.DurableQueue)
		x := startPublish(t, third, "", "q", false)
		synctest.Wait()
		catchUp()
		if o, n := x.outcome(t), second.ReadyCount(t, "q"); o != mq.Confirmed || n != 1 {
			t.Errorf("outcome = %v with %d messages in the queue, want Confirmed and 1", o, n)
		}
		<-done
	})
}

// A declare that all nodes have applied does not wait for later changes.
func TestRedeclareDoesNotWaitForLaterChanges(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		first, second := h.Nodes[0].Connect(t), h.Nodes[1].Connect(t)
		first.MustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		defer h.Lag(mq.MetadataGroup, h.Nodes[2])()
		done := make(chan struct{})
		go func() {
			defer close(done)
			first.MustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		}()
		synctest.Wait()
		began := time.Now()
		second.MustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		if took := time.Since(began); took > 0 {
			t.Errorf("the declare took %v, want no wait", took)
		}
		<-done
	})
}

// A client whose declare succeeds may use the queue on any node, even if another client's declare is still in
// progress.
func TestIdempotentChangeWaitsForAllNodes(t *testing.T) {
	for _, repeatedOp := range []mq.Op{
		mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueDeclare{Name: "q", Passive: true},
		mq.ExchangeDeclare{Name: "x", Type: "fanout"}, mq.ExchangeDeclare{Name: "x", Passive: true},
		mq.QueueBind{Queue: "q", Exchange: "x"}, mq.QueueDelete{Name: "gone"},
	} {
		brokertest.RunSimulated(t, func(t *testing.T) {
			h := brokertest.NewSplitCluster(t, 3)
			first, second := h.Nodes[0].Connect(t), h.Nodes[1].Connect(t)
			first.MustDeclare(t, mq.QueueDeclare{Name: "gone", Durable: true})
			defer h.Lag(mq.MetadataGroup, h.Nodes[2])()
			began, done := time.Now(), make(chan struct{})
			go func() {
				defer close(done)
				_, err := h.Nodes[0].Propose(t.Context(),
					meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1}, meta.ExchangeDeclare{VHost: "/", Name: "x", Type: "fanout"},
					meta.Bind{Binding: meta.Binding{VHost: "/", Source: "x", Destination: "q"}}, meta.QueueDelete{VHost: "/", Name: "gone"})
				if err != nil {
					t.Error(err)
				}
			}()
			synctest.Wait()
			if _, err := second.Change(t.Context(), repeatedOp); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took < metadata.VisibleWait {
				t.Errorf("%T returned after %v, before all nodes applied the change", repeatedOp, took)
			}
			<-done
		})
	}
}

// A lease covers only acknowledged changes, but a queue's leader acts on a deletion before it is
// acknowledged.
func TestDeclareUnderLeaseDuringDeletion(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		declarer, deleter := h.Nodes[2].Connect(t), h.Nodes[1].Connect(t)
		declarer.MustDeclare(t, brokertest.DurableQueue)
		synctest.Wait()
		catchUp := h.Lag(mq.MetadataGroup, h.Nodes[2])
		var clients sync.WaitGroup
		change := func(s *brokertest.Client, op mq.Op) {
			clients.Go(func() {
				if _, err := s.Change(t.Context(), op); err != nil {
					t.Errorf("%T: %v", op, err)
				}
			})
			synctest.Wait()
		}
		change(deleter, mq.QueueDelete{Name: brokertest.DurableQueue.Name})
		change(declarer, brokertest.DurableQueue)
		catchUp()
		clients.Wait()
		if h.Nodes[0].View().Queue("/", brokertest.DurableQueue.Name) == nil {
			t.Error("the queue was not declared again")
		}
	})
}
