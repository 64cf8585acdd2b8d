package broker

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// newLeasedCluster returns a cluster whose nodes route messages under View leases. The first node leads the
// metadata group, and the second leads group 1.
func newLeasedCluster(t *testing.T, n int) *testCluster {
	t.Helper()
	h := newCluster(t, n, 1)
	h.setLeader(1, h.nodes[1])
	h.awaitLevels(t)
	h.raiseLevel(t)
	return h
}

// asyncPublish is a publish in progress.
type asyncPublish struct {
	acks            *confirms
	returnedOutcome mq.Outcome
	err             error
	done            chan struct{} // closed when Publish has returned
}

// startPublish publishes without waiting for the outcome.
func (s *client) startPublish(t *testing.T, exchange, key string, mandatory bool) *asyncPublish {
	t.Helper()
	x := &asyncPublish{acks: newConfirms(), done: make(chan struct{})}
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
	testwait.For(t, "outcome", func() bool { return x.acks.count() == 1 })
	return x.acks.outcome(1)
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
		runSimulated(t, func(t *testing.T) {
			h := newLeasedCluster(t, 3)
			publisher, declarer := h.nodes[2].open(t), h.nodes[1].open(t)
			publisher.mustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
			publisher.publishTo(t, "", "old", "m", -1)
			catchUp, unblock := h.lag(mq.MetadataGroup, h.nodes[2]), h.nodes[2].pause()
			declarer.mustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
			x := publisher.startPublish(t, "", "new", mandatory)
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
			if n := declarer.readyCount(t, "new"); n != 1 {
				t.Errorf("%d messages in the queue, want 1", n)
			}
		})
	}
}

// A disconnected node may still route under its lease.
func TestChangeWaitsForLeaseOfDisconnectedNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		publisher, declarer := h.nodes[2].open(t), h.nodes[1].open(t)
		publisher.mustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		publisher.publishTo(t, "", "old", "m", -1)
		defer h.lag(mq.MetadataGroup, h.nodes[2])()
		h.disconnect(h.nodes[0], h.nodes[2])
		if held, _ := h.nodes[2].meta.Lease.Check(); !held {
			t.Fatal("the lease ended with the connection")
		}
		began := time.Now()
		declarer.mustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		if held, _ := h.nodes[2].meta.Lease.Check(); held {
			t.Error("the declare returned while a node holds a lease without the queue")
		}
		if took := time.Since(began); took > metadata.ViewLeaseTerm {
			t.Errorf("declare took %v, want at most ViewLeaseTerm", took)
		}
		began = time.Now()
		declarer.mustDeclare(t, mq.QueueDeclare{Name: "newer", Durable: true})
		if took := time.Since(began); took > 0 {
			t.Errorf("declare took %v although no node has a lease", took)
		}
	})
}

func TestNewMetadataLeaderWaitsForOldLeases(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		publisher, declarer := h.nodes[2].open(t), h.nodes[1].open(t)
		publisher.mustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		publisher.publishTo(t, "", "old", "m", -1)
		defer h.lag(mq.MetadataGroup, h.nodes[2])()
		h.disconnect(h.nodes[0], h.nodes[2])
		h.disconnect(h.nodes[1], h.nodes[2])
		h.setLeader(mq.MetadataGroup, h.nodes[1])
		declarer.mustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		if held, _ := h.nodes[2].meta.Lease.Check(); held {
			t.Error("the declare returned while a node holds a lease without the queue")
		}
	})
}

func TestNoWaitForLeaseOfCrashedNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		first, s := h.nodes[0].open(t), h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		first.publishTo(t, "", "old", "m", -1)
		s.publishTo(t, "", "old", "m", -1)
		h.crash(h.nodes[0])
		h.setLeader(mq.MetadataGroup, h.nodes[1])
		began := time.Now()
		s.publishTo(t, "", "old", "m", -1)
		if took := time.Since(began); took > metadata.VisiblePollInterval {
			t.Errorf("publish took %v, want at most VisiblePollInterval", took)
		}
		s.mustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		if took := time.Since(began); took > 2*metadata.VisiblePollInterval {
			t.Errorf("declare took %v, want at most twice VisiblePollInterval", took)
		}
	})
}

// Publishes in a minority are nacked as if the queue's leader were unresponsive. Consecutive publishes share
// one timeout.
func TestMinorityPublishesNacked(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		s.publishTo(t, "", "q", "m", -1)
		h.disconnect(h.nodes[0], h.nodes[2])
		h.disconnect(h.nodes[1], h.nodes[2])
		began := time.Now()
		for i := range 3 {
			if o := s.startPublish(t, "", "q", false).outcome(t); o != mq.Rejected && !(i == 0 && o == mq.Pending) {
				t.Errorf("message %d: outcome = %v, want Rejected", i, o)
			}
		}
		if took := time.Since(began); took < peer.ResponseTimeout-metadata.ViewLeaseTerm || took > peer.ResponseTimeout+2*peer.DeadlineCheckInterval {
			t.Errorf("nacked after %v, want about ResponseTimeout", took)
		}
		h.reconnect(h.nodes[0], h.nodes[2])
		h.reconnect(h.nodes[1], h.nodes[2])
		testwait.For(t, "lease", func() bool { held, _ := h.nodes[2].meta.Lease.Check(); return held })
		s.publishTo(t, "", "q", "m", -1)
	})
}

func TestDeadLetterOrderWithoutLease(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
		var want []string
		for i := range 100 { // messages expire before the wait for a lease times out, after it has timed out, and under the next lease
			want = append(want, strconv.Itoa(i))
			s.publishTo(t, "", "q", want[i], int64(5000+370*i))
		}
		h.disconnect(h.nodes[0], h.nodes[1])
		time.Sleep(peer.ResponseTimeout + 10*time.Second)
		h.reconnect(h.nodes[0], h.nodes[1])
		time.Sleep(15 * time.Second)
		if got := s.getAll(t, "dead"); !slices.Equal(got, want) {
			t.Errorf("dead letters = %v, want them in publish order", got)
		}
	})
}

// countCalls counts the requests of a kind.
func (h *testCluster) countCalls(kind byte) (count func() int) {
	n := 0
	h.mu.Lock()
	h.onFrame = func(_, _ mq.NodeID, frame []byte) {
		if frame[0] == peer.FrameCall {
			p := fields.Read(frame[1:])
			p.Uint()
			if p.Byte() == kind {
				n++
			}
		}
	}
	h.mu.Unlock()
	return func() int {
		h.mu.Lock()
		defer h.mu.Unlock()
		return n
	}
}

func TestLeaseRenewedWhileUsed(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		s.publishTo(t, "", "q", "m", -1)
		calls := h.countCalls(peer.CallReadIndex)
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
		if o := s.startPublish(t, "", "q", false).outcome(t); o != mq.Confirmed || calls() != callsWhenIdle+1 {
			t.Errorf("outcome = %v after %d lease requests, want Confirmed after 1", o, calls()-callsWhenIdle)
		}
	})
}

// delayLink delays the frames from one node to another, keeping their order.
func (h *testCluster) delayLink(from, to *testNode, delay time.Duration) {
	var mu sync.Mutex
	inTransit := make(chan []byte, 1024)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropFrame = func(a, b mq.NodeID, frame []byte) bool {
		if a != from.id || b != to.id {
			return false
		}
		inTransit <- frame
		time.AfterFunc(delay, func() {
			mu.Lock()
			defer mu.Unlock()
			to.enqueueFrame(testFrame{from: a, frame: <-inTransit})
		})
		return true
	}
}

func TestLeaseKeptWithSlowResponses(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		s.publishTo(t, "", "q", "m", -1)
		h.delayLink(h.nodes[0], h.nodes[2], 200*time.Millisecond)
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
		runSimulated(t, func(t *testing.T) {
			h := newLeasedCluster(t, 3)
			s := h.nodes[2].open(t)
			s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
			s.publishTo(t, "", "q", "m", -1)
			h.delayLink(h.nodes[0], h.nodes[2], delay)
			time.Sleep(metadata.ViewLeaseTerm)
			for range 10 {
				began := time.Now()
				if o := s.startPublish(t, "", "q", false).outcome(t); o != mq.Confirmed {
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
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		v := h.nodes[2].meta.Lease
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		catchUp := h.lag(mq.MetadataGroup, h.nodes[2])
		go func() {
			_, _ = h.nodes[1].Propose(t.Context(), meta.SettingPut{Name: "x", Value: "y"})
		}()
		synctest.Wait()
		time.AfterFunc(2*metadata.ViewLeaseTerm-time.Millisecond, catchUp)
		if err := v.Await(ctx); err != nil {
			t.Error(err)
		}
	})
}

func TestDeadLetterWaitsForLease(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		leader, s := h.nodes[1], h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-message-ttl", int32(2000), "x-dead-letter-exchange", "amq.fanout")})
		declareAndBind := func(queue string) {
			t.Helper()
			s.mustDeclare(t, mq.QueueDeclare{Name: queue, Durable: true})
			if _, err := s.Change(t.Context(), mq.QueueBind{Queue: queue, Exchange: "amq.fanout"}); err != nil {
				t.Fatal(err)
			}
		}
		declareAndBind("one")
		s.publishTo(t, "", "q", "m", -1)
		catchUp := h.lag(mq.MetadataGroup, leader)
		h.disconnect(h.nodes[0], leader)
		declareAndBind("other")
		time.Sleep(5 * time.Second)
		h.reconnect(h.nodes[0], leader)
		catchUp()
		testwait.For(t, "dead letter", func() bool { return s.readyCount(t, "one") == 1 && s.readyCount(t, "other") == 1 })
	})
}

// A node that still routes by an older View would treat the queue as missing.
func TestDeclaredQueueRoutableOnEveryNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		first, second, third := h.nodes[0].open(t), h.nodes[1].open(t), h.nodes[2].open(t)
		first.mustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		third.publishTo(t, "", "old", "m", -1) // gives this node a lease
		catchUp := h.lag(mq.MetadataGroup, h.nodes[2])
		done := make(chan struct{})
		go func() {
			defer close(done)
			first.mustDeclare(t, durableQueue)
		}()
		synctest.Wait()
		second.mustDeclare(t, durableQueue)
		x := third.startPublish(t, "", "q", false)
		synctest.Wait()
		catchUp()
		if o, n := x.outcome(t), second.readyCount(t, "q"); o != mq.Confirmed || n != 1 {
			t.Errorf("outcome = %v with %d messages in the queue, want Confirmed and 1", o, n)
		}
		<-done
	})
}

// A declare that all nodes have applied does not wait for later changes.
func TestRedeclareDoesNotWaitForLaterChanges(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		first, second := h.nodes[0].open(t), h.nodes[1].open(t)
		first.mustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		defer h.lag(mq.MetadataGroup, h.nodes[2])()
		done := make(chan struct{})
		go func() {
			defer close(done)
			first.mustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		}()
		synctest.Wait()
		began := time.Now()
		second.mustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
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
		runSimulated(t, func(t *testing.T) {
			h := newLeasedCluster(t, 3)
			first, second := h.nodes[0].open(t), h.nodes[1].open(t)
			first.mustDeclare(t, mq.QueueDeclare{Name: "gone", Durable: true})
			defer h.lag(mq.MetadataGroup, h.nodes[2])()
			began, done := time.Now(), make(chan struct{})
			go func() {
				defer close(done)
				_, err := h.nodes[0].Propose(t.Context(),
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
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		declarer, deleter := h.nodes[2].open(t), h.nodes[1].open(t)
		declarer.mustDeclare(t, durableQueue)
		synctest.Wait()
		catchUp := h.lag(mq.MetadataGroup, h.nodes[2])
		var clients sync.WaitGroup
		change := func(s *client, op mq.Op) {
			clients.Go(func() {
				if _, err := s.Change(t.Context(), op); err != nil {
					t.Errorf("%T: %v", op, err)
				}
			})
			synctest.Wait()
		}
		change(deleter, mq.QueueDelete{Name: durableQueue.Name})
		change(declarer, durableQueue)
		catchUp()
		clients.Wait()
		if h.nodes[0].View().Queue("/", durableQueue.Name) == nil {
			t.Error("the queue was not declared again")
		}
	})
}
