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
	"warren/mq"
)

// newLeasedCluster is a cluster whose nodes route under leases. The first one leads the
// metadata, the second group 1.
func newLeasedCluster(t *testing.T, n int) *testCluster {
	t.Helper()
	h := newCluster(t, n, 1)
	h.setLeader(1, h.nodes[1])
	h.awaitLevels(t)
	h.raiseLevel(t)
	return h
}

// asyncPublish is a publish on its way.
type asyncPublish struct {
	acks *confirms
	o    mq.Outcome
	err  error
	done chan struct{} // closed when Publish has returned
}

// startPublish publishes to a queue and does not wait.
func (s *client) startPublish(t *testing.T, exchange, key string, mandatory bool) *asyncPublish {
	t.Helper()
	x := &asyncPublish{acks: newConfirms(), done: make(chan struct{})}
	go func() {
		defer close(x.done)
		p := &mq.Publish{Content: append(mq.NewContent(exchange, key, []byte{0, 0}, 1), 'm'), ExpirationMs: -1, Mandatory: mandatory, Confirm: x.acks, Tag: 1}
		x.o, x.err = s.Publish(t.Context(), p)
		s.Flush()
	}()
	synctest.Wait()
	return x
}

// outcome waits for what the publisher hears.
func (x *asyncPublish) outcome(t *testing.T) mq.Outcome {
	t.Helper()
	<-x.done
	if x.err != nil {
		t.Fatal(x.err)
	}
	if x.o != mq.Pending {
		return x.o
	}
	eventually(t, "outcome", func() bool { return x.acks.count() == 1 })
	return x.acks.of(1)
}

// Returned reports whether Publish has.
func (x *asyncPublish) returned() bool {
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
			at, elsewhere := h.nodes[2].open(t), h.nodes[1].open(t)
			at.mustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
			at.publishTo(t, "", "old", "m", -1)
			catchUp, goOn := h.lag(mq.MetadataGroup, h.nodes[2]), h.nodes[2].pause()
			elsewhere.mustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
			x := at.startPublish(t, "", "new", mandatory)
			if x.returned() {
				t.Fatalf("the old view was good enough: %v, %v", x.o, x.err)
			}
			goOn()
			synctest.Wait()
			if x.returned() {
				t.Fatalf("heard of by the leader, and not caught up: %v, %v", x.o, x.err)
			}
			catchUp()
			if o := x.outcome(t); o != mq.Confirmed {
				t.Errorf("outcome %v", o)
			}
			if n := elsewhere.ready(t, "new"); n != 1 {
				t.Errorf("%d messages in the queue", n)
			}
		})
	}
}

// A connection that is lost says nothing of what its node does meanwhile.
func TestChangeWaitsForLeaseOfDisconnectedNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		at, elsewhere := h.nodes[2].open(t), h.nodes[1].open(t)
		at.mustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		at.publishTo(t, "", "old", "m", -1)
		defer h.lag(mq.MetadataGroup, h.nodes[2])()
		h.disconnect(h.nodes[0], h.nodes[2])
		if held, _ := h.nodes[2].meta.Lease.Holds(); !held {
			t.Fatal("the lease ended with the connection")
		}
		began := time.Now()
		elsewhere.mustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		if held, _ := h.nodes[2].meta.Lease.Holds(); held {
			t.Error("a queue is declared, and a node may route without it")
		}
		if took := time.Since(began); took > metadata.ViewLeaseTerm {
			t.Errorf("declared after %v", took)
		}
		began = time.Now()
		elsewhere.mustDeclare(t, mq.QueueDeclare{Name: "newer", Durable: true})
		if took := time.Since(began); took > 0 {
			t.Errorf("declared after %v though nobody has a lease", took)
		}
	})
}

func TestNewMetadataLeaderWaitsForOldLeases(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		at, elsewhere := h.nodes[2].open(t), h.nodes[1].open(t)
		at.mustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		at.publishTo(t, "", "old", "m", -1)
		defer h.lag(mq.MetadataGroup, h.nodes[2])()
		h.disconnect(h.nodes[0], h.nodes[2])
		h.disconnect(h.nodes[1], h.nodes[2])
		h.setLeader(mq.MetadataGroup, h.nodes[1])
		elsewhere.mustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		if held, _ := h.nodes[2].meta.Lease.Holds(); held {
			t.Error("a queue is declared, and a node may route without it")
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
		if took := time.Since(began); took > metadata.VisibleLook {
			t.Errorf("published after %v", took)
		}
		s.mustDeclare(t, mq.QueueDeclare{Name: "new", Durable: true})
		if took := time.Since(began); took > 2*metadata.VisibleLook {
			t.Errorf("declared after %v", took)
		}
	})
}

// What is published in a minority is nacked as if its queue's leader were silent,
// and a line of messages does not wait anew for each of them.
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
				t.Errorf("message %d: outcome %v", i, o)
			}
		}
		if took := time.Since(began); took < peer.AnswerDeadline-metadata.ViewLeaseTerm || took > peer.AnswerDeadline+2*peer.LookEvery {
			t.Errorf("nacked after %v", took)
		}
		h.reconnect(h.nodes[0], h.nodes[2])
		h.reconnect(h.nodes[1], h.nodes[2])
		eventually(t, "lease", func() bool { held, _ := h.nodes[2].meta.Lease.Holds(); return held })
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
		for i := range 100 { // they expire before the wait for a lease is given up, after that, and with the next lease
			want = append(want, strconv.Itoa(i))
			s.publishTo(t, "", "q", want[i], int64(5000+370*i))
		}
		h.disconnect(h.nodes[0], h.nodes[1])
		<-time.After(peer.AnswerDeadline + 10*time.Second)
		h.reconnect(h.nodes[0], h.nodes[1])
		<-time.After(15 * time.Second)
		if got := s.getAll(t, "dead"); !slices.Equal(got, want) {
			t.Errorf("got %v", got)
		}
	})
}

// countCalls counts the questions of a kind that are asked.
func (h *testCluster) countCalls(kind byte) (count func() int) {
	n := 0
	h.mu.Lock()
	h.onFrame = func(_, _ mq.NodeID, frame []byte) {
		if frame[0] == peer.FrameCall {
			p := fields.Read(frame[1:])
			if p.Uint(); p.Byte() == kind {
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
			o, err := s.Publish(t.Context(), p)
			if err != nil {
				t.Fatal(err)
			}
			return o
		}
		for range 100 { // 10 s
			<-time.After(100 * time.Millisecond)
			for _, mandatory := range []bool{false, true} {
				p := &mq.Publish{Content: mq.NewContent("", "nowhere", []byte{0, 0}, 0), ExpirationMs: -1, Mandatory: mandatory, Prompt: true}
				if o := publish(p); o != mq.Unroutable {
					t.Fatalf("outcome %v", o)
				}
			}
		}
		if n, want := calls(), int(10*time.Second/metadata.ViewLeaseRenew); n > want+1 {
			t.Errorf("%d questions for 200 messages in 10 s, want %d", n, want)
		}
		<-time.After(metadata.ViewLeaseIdle + time.Second)
		rest := calls()
		<-time.After(time.Hour)
		if n := calls(); n != rest {
			t.Errorf("%d questions of an idle node", n-rest)
		}
		p := &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: -1, Prompt: true}
		if o := publish(p); o != mq.Postponed {
			t.Errorf("outcome %v without a lease for who must not wait", o)
		}
		if o := s.startPublish(t, "", "q", false).outcome(t); o != mq.Confirmed || calls() != rest+1 {
			t.Errorf("outcome %v after %d questions", o, calls()-rest)
		}
	})
}

// delayLink has what one node sends to another arrive later, in its order.
func (h *testCluster) delayLink(from, to *testNode, late time.Duration) {
	var arriving sync.Mutex
	inTransit := make(chan []byte, 1024)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropFrame = func(a, b mq.NodeID, frame []byte) bool {
		if a != from.id || b != to.id {
			return false
		}
		inTransit <- frame
		time.AfterFunc(late, func() {
			arriving.Lock()
			defer arriving.Unlock()
			to.put(testFrame{from: a, frame: <-inTransit})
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
			<-time.After(50 * time.Millisecond)
			p := &mq.Publish{Content: mq.NewContent("", "nowhere", []byte{0, 0}, 0), ExpirationMs: -1, Prompt: true}
			if o, err := s.Publish(t.Context(), p); o != mq.Unroutable || err != nil {
				t.Fatalf("message %d: outcome %v, %v", i, o, err)
			}
		}
	})
}

func TestPublishConfirmedWhenResponsesExceedLease(t *testing.T) {
	for _, late := range []time.Duration{metadata.ViewLeaseTerm, 2 * time.Second} {
		runSimulated(t, func(t *testing.T) {
			h := newLeasedCluster(t, 3)
			s := h.nodes[2].open(t)
			s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
			s.publishTo(t, "", "q", "m", -1)
			h.delayLink(h.nodes[0], h.nodes[2], late)
			<-time.After(metadata.ViewLeaseTerm)
			for range 10 {
				began := time.Now()
				if o := s.startPublish(t, "", "q", false).outcome(t); o != mq.Confirmed {
					t.Errorf("answers %v late: outcome %v", late, o)
				}
				if took := time.Since(began); took > 2*late+peer.CallRetryMin {
					t.Errorf("answers %v late: confirmed after %v", late, took)
				}
			}
		})
	}
}

// An answer that takes longer than a lease lasts is an answer all the same.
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
		lead, s := h.nodes[1], h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-message-ttl", int32(2000), "x-dead-letter-exchange", "amq.fanout")})
		bound := func(queue string) {
			t.Helper()
			s.mustDeclare(t, mq.QueueDeclare{Name: queue, Durable: true})
			if _, err := s.Change(t.Context(), mq.QueueBind{Queue: queue, Exchange: "amq.fanout"}); err != nil {
				t.Fatal(err)
			}
		}
		bound("one")
		s.publishTo(t, "", "q", "m", -1)
		catchUp := h.lag(mq.MetadataGroup, lead)
		h.disconnect(h.nodes[0], lead)
		bound("other")
		<-time.After(5 * time.Second)
		h.reconnect(h.nodes[0], lead)
		catchUp()
		eventually(t, "dead letter", func() bool { return s.ready(t, "one") == 1 && s.ready(t, "other") == 1 })
	})
}

// A node that may still route by an older View says that a queue is not there.
func TestDeclaredQueueRoutableOnEveryNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		first, second, third := h.nodes[0].open(t), h.nodes[1].open(t), h.nodes[2].open(t)
		first.mustDeclare(t, mq.QueueDeclare{Name: "old", Durable: true})
		third.publishTo(t, "", "old", "m", -1) // from now on it has a lease
		catchUp := h.lag(mq.MetadataGroup, h.nodes[2])
		done := make(chan struct{})
		go func() {
			defer close(done)
			first.mustDeclare(t, durable)
		}()
		synctest.Wait()
		second.mustDeclare(t, durable)
		x := third.startPublish(t, "", "q", false)
		synctest.Wait()
		catchUp()
		if o, n := x.outcome(t), second.ready(t, "q"); o != mq.Confirmed || n != 1 {
			t.Errorf("outcome %v, and %d messages in the queue", o, n)
		}
		<-done
	})
}

// Who waits for a change that all nodes have does not wait for later ones.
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
			t.Errorf("answered after %v", took)
		}
		<-done
	})
}

// Who is told that a queue is there may use it anywhere, also if somebody else is
// still declaring it.
func TestIdempotentChangeWaitsForAllNodes(t *testing.T) {
	for _, again := range []mq.Op{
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
			if _, err := second.Change(t.Context(), again); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); took < metadata.VisibleWait {
				t.Errorf("%T answered after %v, and one node does not know", again, took)
			}
			<-done
		})
	}
}

// A lease covers the changes that were acknowledged, and a queue's leader acts on a deletion before that.
func TestDeclareUnderLeaseDuringDeletion(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLeasedCluster(t, 3)
		at, elsewhere := h.nodes[2].open(t), h.nodes[1].open(t)
		at.mustDeclare(t, durable)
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
		change(elsewhere, mq.QueueDelete{Name: durable.Name})
		change(at, durable)
		catchUp()
		clients.Wait()
		if h.nodes[0].View().Queue("/", durable.Name) == nil {
			t.Error("the queue was not declared again")
		}
	})
}
