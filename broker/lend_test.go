package broker

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// newLendingCluster returns a cluster at a feature level that lends large bodies: the leader sends a
// reference, and the consumer's node fetches the body. The first node leads the queue "q".
func newLendingCluster(t *testing.T, n int) *testCluster {
	t.Helper()
	h := newCluster(t, n, 1)
	h.awaitLevels(t)
	h.raiseLevel(t)
	for _, n := range h.nodes {
		testwait.For(t, "the feature level to rise", func() bool { return n.View().Level() >= meta.LevelParts })
	}
	h.nodes[0].open(t).mustDeclare(t, durableQueue)
	return h
}

// newLendingPair returns a lending cluster, the leader of "q", and another node.
func newLendingPair(t *testing.T, n int) (h *testCluster, leader, home *testNode) {
	t.Helper()
	h = newLendingCluster(t, n)
	return h, h.nodes[0], h.nodes[1]
}

// lentBody returns a body that starts with name and is large enough to be lent.
func lentBody(name string) string { return name + " " + strings.Repeat("x", peer.LendAbove+1000) }

// mibBody is like lentBody, with a size of 1 MiB.
func mibBody(name string) string { return name + " " + strings.Repeat("x", 1<<20) }

// bodyNames returns the first word of each body.
func bodyNames(ds []mq.Delivery) (out []string) {
	for _, d := range ds {
		name, rest, _ := strings.Cut(string(d.Content.Body()), " ")
		if strings.Trim(rest, "x") != "" {
			name += " (damaged)"
		}
		out = append(out, name)
	}
	return out
}

func wantBodyNames(t *testing.T, in *inbox, want ...string) []mq.Delivery {
	t.Helper()
	testwait.For(t, strings.Join(want, ", "), func() bool { return len(in.all()) >= len(want) })
	got := in.all()
	if !slices.Equal(bodyNames(got), want) {
		t.Fatalf("got %v, want %v", bodyNames(got), want)
	}
	return got
}

// wantNoLoans waits until every lent body has been fetched or released.
func (h *testCluster) wantNoLoans(t *testing.T) {
	t.Helper()
	for _, n := range h.nodes {
		testwait.For(t, "the end of all loans of "+string(n.id), func() bool { return n.loanCount() == 0 })
	}
}

func (n *testNode) loanCount() int {
	return n.peers.Lent.Count()
}

// holdFetches delays this node's requests to fetch bodies from another node until unblock is called.
func (n *testNode) holdFetches(t *testing.T, from *testNode) (unblock func()) {
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()
	var held [][]byte
	n.cluster.holdFrame = func(a, b mq.NodeID, frame []byte) bool {
		if a != n.id || b != from.id || !isFetch(frame) {
			return false
		}
		held = append(held, frame)
		return true
	}
	unblock = sync.OnceFunc(func() {
		n.cluster.mu.Lock()
		n.cluster.holdFrame = nil
		frames := held
		n.cluster.mu.Unlock()
		for _, f := range frames {
			n.Send(from.id, f)
		}
	})
	t.Cleanup(unblock)
	return unblock
}

// isFetch reports whether a frame asks for a piece of a body.
func isFetch(frame []byte) bool {
	p := fields.Read(frame)
	kind := p.Byte()
	p.Uint()
	return kind == peer.FrameCall && p.Byte() == peer.CallFetch
}

// consumeStalled starts a consumer on this node, whose fetches from the leader are held until unblock is
// called.
func (n *testNode) consumeStalled(t *testing.T, leader *testNode, spec mq.ConsumeSpec) (s *client, in *inbox, id mq.ConsumerID, unblock func()) {
	t.Helper()
	s, in = n.open(t), newInbox()
	id = s.mustConsume(t, spec, in)
	return s, in, id, n.holdFetches(t, leader)
}

// awaitQueuedBehindFetch waits until want messages are queued for a consumer behind a fetch.
func (n *testNode) awaitQueuedBehindFetch(t *testing.T, id mq.ConsumerID, want int) {
	t.Helper()
	testwait.For(t, "messages to wait for the body", func() bool {
		c := n.consumer(t, id)
		return c != nil && c.Waiting == want
	})
}

func TestLargeMessageDeliveredOnEveryNode(t *testing.T) {
	for _, c := range []struct {
		name    string
		durable bool
		noAck   bool
		get     bool
	}{
		{"consumed", true, false, false}, {"consumed without ack", true, true, false}, {"get", true, false, true},
		{"get without ack", true, true, true}, {"consumed from transient queue", false, false, false}, {"get from transient queue", false, false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := newLendingCluster(t, 2)
			home := h.nodes[0].open(t)
			home.mustDeclare(t, mq.QueueDeclare{Name: "l", Durable: c.durable})
			for _, n := range h.nodes {
				s, in := n.open(t), newInbox()
				home.publishTo(t, "", "l", mibBody("m"), -1)
				if c.get {
					d, ok, err := s.Get(t.Context(), "l", c.noAck)
					if !ok || err != nil {
						t.Fatal(ok, err)
					}
					in.Deliver(d)
				} else {
					id := s.mustConsume(t, mq.ConsumeSpec{Queue: "l", NoAck: c.noAck}, in)
					testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
					if err := s.Cancel(t.Context(), id); err != nil {
						t.Fatal(err)
					}
				}
				d := wantBodyNames(t, in, "m")[0]
				if d.Redelivered || string(d.Content.RoutingKey()) != "l" || len(d.Content.Body()) != 1<<20+2 {
					t.Errorf("redelivered = %v, routing key = %q, %d bytes; want a first delivery of the whole message", d.Redelivered, d.Content.RoutingKey(), len(d.Content.Body()))
				}
				if !c.noAck {
					s.settle(t, mq.Ack, d)
				}
				testwait.For(t, "an empty queue", func() bool { return home.readyCount(t, "l") == 0 })
			}
			h.wantNoLoans(t)
		})
	}
}

func TestLargeMessageSentInSmallFrames(t *testing.T) {
	h, leader, home := newLendingPair(t, 2)
	s, in := home.open(t), newInbox()
	s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	longest, fetched := 0, make(chan struct{})
	h.mu.Lock()
	h.onFrame = func(from, to mq.NodeID, frame []byte) {
		if from == leader.id && to == home.id {
			longest = max(longest, len(frame))
		}
		if frame[0] == peer.FrameBodyRelease {
			close(fetched)
		}
	}
	h.mu.Unlock()
	leader.open(t).publishTo(t, "", "q", mibBody("m"), -1)
	wantBodyNames(t, in, "m")
	<-fetched
	h.mu.Lock()
	defer h.mu.Unlock()
	if longest > peer.PieceBytes+100 {
		t.Errorf("longest frame has %d bytes, want about peer.PieceBytes at most", longest)
	}
}

func TestNoLendingBelowFeatureLevel(t *testing.T) {
	h := newCluster(t, 2, 1)
	leader, home := h.nodes[0], h.nodes[1]
	s, in := home.open(t), newInbox()
	s.mustDeclare(t, durableQueue)
	s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	_, name := s.mustConsumeReplies(t, in)
	h.mu.Lock()
	h.onFrame = func(_, to mq.NodeID, frame []byte) {
		if to == home.id && (frame[0] == peer.FrameBodyRef || frame[0] == peer.FrameDirectBodyRef) {
			t.Error("sent a frame type that an older build does not know")
		}
	}
	h.mu.Unlock()
	p := leader.open(t)
	p.publishTo(t, "", "q", lentBody("1"), -1)
	wantBodyNames(t, in, "1")
	p.publishTo(t, "", "q", lentBody("2"), -1)
	wantBodyNames(t, in, "1", "2")
	p.reply(t, name, lentBody("3"), false)
	wantBodyNames(t, in, "1", "2", "3")
}

// A body lent to the local node is not copied, unless its headers change.
func TestLargeMessageNotCopiedForLocalConsumer(t *testing.T) {
	h := newLendingCluster(t, 1)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, durableQueue)
	s.mustDeclare(t, mq.QueueDeclare{Name: "counted", Durable: true, Args: args("x-delivery-limit", int32(5))})
	for _, queue := range []string{"q", "counted"} {
		in := newInbox()
		s.publishTo(t, "", queue, lentBody("m"), -1)
		s.mustConsume(t, mq.ConsumeSpec{Queue: queue}, in)
		first := wantBodyNames(t, in, "m")[0]
		s.settle(t, mq.Fail, first)
		redelivery := wantBodyNames(t, in, "m", "m")[1]
		if same := &first.Content[0] == &redelivery.Content[0]; same != (queue == "q") || !redelivery.Redelivered {
			t.Errorf("queue %s: both deliveries share memory = %v, want true only for q", queue, same)
		}
		if queue == "counted" {
			wantDeliveryCounts(t, redelivery, 1, 1)
		}
	}
	h.wantNoLoans(t)
}

func TestLargeMessageCountsOnRemoteNode(t *testing.T) {
	h := newLendingCluster(t, 2)
	s, in := h.nodes[1].open(t), newInbox()
	s.mustDeclare(t, mq.QueueDeclare{Name: "counted", Durable: true, Args: args("x-delivery-limit", int32(5))})
	s.publishTo(t, "", "counted", lentBody("m"), -1)
	s.mustConsume(t, mq.ConsumeSpec{Queue: "counted"}, in)
	s.settle(t, mq.Fail, wantBodyNames(t, in, "m")...)
	redelivery := wantBodyNames(t, in, "m", "m")[1]
	wantDeliveryCounts(t, redelivery, 1, 1)
	s.settle(t, mq.Ack, redelivery)
	h.wantNoLoans(t)
}

func TestLargeAndSmallMessagesKeepTheirOrder(t *testing.T) {
	for _, noAck := range []bool{false, true} {
		h := newLendingCluster(t, 2)
		s, in := h.nodes[1].open(t), newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: noAck}, in)
		p, acks := h.nodes[0].open(t), newConfirms()
		var want []string
		for i := range 30 {
			name := string(rune('A' + i))
			body := name
			if i%3 == 1 {
				body = lentBody(name)
			}
			p.mustPublish(t, "q", body, acks, uint64(i+1))
			want = append(want, name)
		}
		got := wantBodyNames(t, in, want...)
		if noAck {
			continue
		}
		s.settle(t, mq.Ack, got...)
		testwait.For(t, "an empty queue", func() bool { return s.readyCount(t, "q") == 0 })
	}
}

func TestLeaderChangeDuringFetch(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newLendingCluster(t, 3)
		leader, home, nextLeader := h.nodes[0], h.nodes[1], h.nodes[2]
		s, in, id, unblock := home.consumeStalled(t, leader, mq.ConsumeSpec{Queue: "q"})
		p := leader.open(t)
		p.publishTo(t, "", "q", lentBody("1"), -1)
		p.publishTo(t, "", "q", "2", -1)
		home.awaitQueuedBehindFetch(t, id, 2)
		h.setLeader(1, nextLeader)
		for _, d := range wantBodyNames(t, in, "1", "2") { // redelivered, although the first leader still has the body
			if !d.Redelivered {
				t.Errorf("%d is not flagged as redelivered", d.Seq)
			}
		}
		unblock()
		s.settle(t, mq.Ack, in.all()...)
		h.wantNoLoans(t)
		wantBodyNames(t, in, "1", "2")
		s.wantNoDuplicate(t, "q", home, nextLeader)
	})
}

func TestReconnectDuringFetch(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h, leader, home := newLendingPair(t, 2)
		s, in, id, unblock := home.consumeStalled(t, leader, mq.ConsumeSpec{Queue: "q"})
		p := leader.open(t)
		p.publishTo(t, "", "q", lentBody("1"), -1)
		p.publishTo(t, "", "q", "2", -1)
		home.awaitQueuedBehindFetch(t, id, 2)
		h.disconnect(leader, home)
		if n := leader.loanCount(); n != 0 {
			t.Errorf("%d bodies are lent to a disconnected node, want none", n)
		}
		h.reconnect(leader, home)
		unblock()
		for _, d := range wantBodyNames(t, in, "1", "2") {
			if !d.Redelivered {
				t.Errorf("%d is not flagged as redelivered", d.Seq)
			}
		}
		s.settle(t, mq.Ack, in.all()...)
		leader.open(t).wantNoDuplicate(t, "q", home, leader)
		wantBodyNames(t, in, "1", "2")
	})
}

// The fetch fails before the lane is restored.
func TestFetchFailsWhileDisconnected(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h, leader, home := newLendingPair(t, 2)
		_, in, id, unblock := home.consumeStalled(t, leader, mq.ConsumeSpec{Queue: "q"})
		p := leader.open(t)
		p.publishTo(t, "", "q", lentBody("1"), -1)
		p.publishTo(t, "", "q", "2", -1)
		home.awaitQueuedBehindFetch(t, id, 2)
		h.disconnect(leader, home)
		unblock()
		home.awaitQueuedBehindFetch(t, id, 0)
		if got := in.all(); len(got) > 0 {
			t.Errorf("%v overtook the large message", bodyNames(got))
		}
		h.reconnect(leader, home)
		wantBodyNames(t, in, "1", "2")
	})
}

// A live leader has lost the loan. The consumer must not wait forever, and the messages' link credit must be
// returned.
func TestLargeMessageRedeliveredAfterLostLoan(t *testing.T) {
	_, leader, home := newLendingPair(t, 2)
	s, in, id, unblock := home.consumeStalled(t, leader, mq.ConsumeSpec{Queue: "q"})
	p, acks := leader.open(t), newConfirms()
	var want []string
	for i := range 8 {
		want = append(want, string(rune('A'+i)))
		p.mustPublish(t, "q", mibBody(want[i]), acks, uint64(i+1))
	}
	home.awaitQueuedBehindFetch(t, id, len(want)) // uses all link credit
	leader.peers.Lent.ReleaseAll(home.id)
	unblock()
	for _, d := range wantBodyNames(t, in, want...) {
		if !d.Redelivered {
			t.Errorf("%d is not flagged as redelivered", d.Seq)
		}
	}
	s.settle(t, mq.Ack, in.all()...)
	testwait.For(t, "an empty queue", func() bool { return s.readyCount(t, "q") == 0 })
}

func TestNoAckLostLoanReturnsCredit(t *testing.T) {
	_, leader, home := newLendingPair(t, 2)
	s, in, id, unblock := home.consumeStalled(t, leader, mq.ConsumeSpec{Queue: "q", NoAck: true})
	p, acks := leader.open(t), newConfirms()
	for i := range 8 {
		p.mustPublish(t, "q", mibBody(string(rune('A'+i))), acks, uint64(i+1))
	}
	home.awaitQueuedBehindFetch(t, id, 8)
	leader.peers.Lent.ReleaseAll(home.id)
	unblock()
	p.mustPublish(t, "q", "next", acks, 9) // needs the returned credit
	wantBodyNames(t, in, "next")
	testwait.For(t, "an empty queue", func() bool { return s.readyCount(t, "q") == 0 })
}

func TestNoAckFetchSurvivesLeaderChange(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h, leader, home := newLendingPair(t, 3)
		_, in, id, unblock := home.consumeStalled(t, leader, mq.ConsumeSpec{Queue: "q", NoAck: true})
		p := leader.open(t)
		p.publishTo(t, "", "q", lentBody("1"), -1)
		p.publishTo(t, "", "q", "2", -1)
		home.awaitQueuedBehindFetch(t, id, 2)
		q := home.View().Queue("/", "q").ID
		testwait.For(t, "the messages to be settled", func() bool { return h.nodes[2].Shard(1).Stat(q).Ready == 0 })
		h.setLeader(1, h.nodes[2])
		h.nodes[2].drainInbox()
		home.drainInbox()
		unblock()
		wantBodyNames(t, in, "1", "2")
		h.wantNoLoans(t)
	})
}

func TestPendingFetchRequeuedOnConsumerEnd(t *testing.T) {
	for name, end := range map[string]func(*client, mq.ConsumerID) error{
		"cancel": func(s *client, id mq.ConsumerID) error { return s.Cancel(t.Context(), id) },
		"close":  func(s *client, _ mq.ConsumerID) error { return s.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			h, leader, home := newLendingPair(t, 2)
			s, in, other := home.open(t), newInbox(), newInbox()
			id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
			unblock := home.holdFetches(t, leader)
			p := leader.open(t)
			p.publishTo(t, "", "q", lentBody("1"), -1)
			p.publishTo(t, "", "q", "2", -1)
			home.awaitQueuedBehindFetch(t, id, 2)
			p.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, other)
			if err := end(s, id); err != nil {
				t.Fatal(err)
			}
			wantBodyNames(t, other, "1", "2")
			unblock()
			h.wantNoLoans(t)
			home.drainInbox()
			if got := in.all(); len(got) > 0 {
				t.Errorf("%v delivered after the consumer ended", bodyNames(got))
			}
			if n := home.Stats().Consumers; n > 0 {
				t.Error("the consumer still exists")
			}
		})
	}
}

func TestPendingFetchDroppedOnQueueDeletion(t *testing.T) {
	h, leader, home := newLendingPair(t, 2)
	s, in, id, unblock := home.consumeStalled(t, leader, mq.ConsumeSpec{Queue: "q"})
	leader.open(t).publishTo(t, "", "q", lentBody("1"), -1)
	home.awaitQueuedBehindFetch(t, id, 1)
	if _, err := s.Change(t.Context(), mq.QueueDelete{Name: "q"}); err != nil {
		t.Fatal(err)
	}
	h.wantNoLoans(t)
	unblock()
	if got := in.all(); len(got) > 0 {
		t.Errorf("%v delivered from a deleted queue", bodyNames(got))
	}
}

func TestPendingFetchRecalledOnTimeout(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		_, leader, home := newLendingPair(t, 2)
		s, in, other := home.open(t), newRecallInbox(), newInbox()
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Args: args("x-consumer-timeout", int32(200))}, in)
		unblock := home.holdFetches(t, leader)
		p := leader.open(t)
		p.publishTo(t, "", "q", lentBody("1"), -1)
		home.awaitQueuedBehindFetch(t, id, 1)
		p.mustConsume(t, mq.ConsumeSpec{Queue: "q", Priority: 1}, other)
		wantBodyNames(t, other, "1")
		testwait.For(t, "the loan to be released", func() bool { return leader.loanCount() == 0 })
		unblock()
		p.settle(t, mq.Ack, other.all()...)
		p.publishTo(t, "", "q", "2", -1)
		wantBodyNames(t, other, "1", "2")
		if len(in.all()) > 0 || len(in.recalled()) > 0 {
			t.Errorf("the client got deliveries %v and recalls %v, want none", bodyNames(in.all()), in.recalled())
		}
	})
}

func TestLoansLimitedByLinkCredit(t *testing.T) {
	_, leader, home := newLendingPair(t, 2)
	s, in, id, unblock := home.consumeStalled(t, leader, mq.ConsumeSpec{Queue: "q"})
	p := leader.open(t)
	for i := range 12 {
		p.publishTo(t, "", "q", mibBody(string(rune('A'+i))), -1)
	}
	home.awaitQueuedBehindFetch(t, id, 8) // 8 MiB of bodies, plus their headers
	if n := leader.loanCount(); n != 8 {
		t.Errorf("%d bodies of 1 MiB are lent, want 8", n)
	}
	unblock()
	testwait.For(t, "the deliveries within the link credit", func() bool { return len(in.all()) == 8 })
	s.Drained(id, 8, 8*len(in.all()[0].Content))
	testwait.For(t, "the remaining messages", func() bool { return len(in.all()) == 12 })
}

func TestSingleActiveWaitsForFetch(t *testing.T) {
	h, leader, home := newLendingPair(t, 3)
	s := home.open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "single", Durable: true, Args: args("x-single-active-consumer", true)})
	in, other := newInbox(), newInbox()
	id := s.mustConsume(t, mq.ConsumeSpec{Queue: "single"}, in)
	h.nodes[2].open(t).mustConsume(t, mq.ConsumeSpec{Queue: "single"}, other)
	unblock := home.holdFetches(t, leader)
	p := leader.open(t)
	p.publishTo(t, "", "single", lentBody("1"), -1)
	p.publishTo(t, "", "single", "2", -1)
	home.awaitQueuedBehindFetch(t, id, 2)
	if got := other.all(); len(got) > 0 {
		t.Fatalf("the standby consumer got %v, want nothing", bodyNames(got))
	}
	if err := s.Cancel(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	wantBodyNames(t, other, "1", "2")
	unblock()
	h.wantNoLoans(t)
	if got := in.all(); len(got) > 0 {
		t.Errorf("the cancelled consumer also got %v", bodyNames(got))
	}
}

func TestMalformedBodyRefsIgnored(t *testing.T) {
	h := newLendingCluster(t, 2)
	home, in := h.nodes[1], newInbox()
	home.open(t).mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	_, name := home.open(t).mustConsumeReplies(t, in)
	p := h.nodes[0].open(t)
	bodyRef := h.captureFrame(peer.FrameBodyRef, func() { p.publishTo(t, "", "q", lentBody("1"), -1); wantBodyNames(t, in, "1") })
	reply := h.captureFrame(peer.FrameDirectBodyRef, func() { p.reply(t, name, lentBody("2"), false); wantBodyNames(t, in, "1", "2") })
	for _, f := range [][]byte{bodyRef, reply, {peer.FrameBodyRelease, 0x80}} {
		for n := 1; n < len(f); n++ {
			home.Frame("node1", slices.Clone(f[:n]))
		}
	}
	if n := len(in.all()); n > 2 {
		t.Errorf("got %d deliveries, want at most 2", n)
	}
	home.open(t).publishTo(t, "", "q", lentBody("m"), -1)
	wantBodyNames(t, in, "1", "2", "m")
}

func TestFetchFromHungLenderTimesOut(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h, leader, home := newLendingPair(t, 2)
		s, in := home.open(t), newInbox()
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		h.mu.Lock()
		h.dropFrame = func(from, to mq.NodeID, frame []byte) bool {
			return from == home.id && to == leader.id && frame[0] == peer.FrameCall
		}
		h.mu.Unlock()
		leader.open(t).publishTo(t, "", "q", lentBody("1"), -1)
		home.awaitQueuedBehindFetch(t, id, 1)
		start := time.Now()
		testwait.For(t, "the fetch to time out", func() bool { return leader.Shard(1).Stats().Returned > 0 || time.Since(start) > 2*peer.PieceTimeout })
		h.mu.Lock()
		h.dropFrame = nil
		h.mu.Unlock()
		wantBodyNames(t, in, "1")
	})
}
