package delivery

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/internal/fields"
	"warren/internal/testwait"
	"warren/mq"
)

// newLendingCluster returns a cluster whose first node leads the queue "q". For a large body, the leader sends a
// reference, and the consumer's node fetches the body.
func newLendingCluster(t *testing.T, n int) *brokertest.Cluster {
	t.Helper()
	h := brokertest.NewCluster(t, n, 1)
	h.Nodes[0].Connect(t).MustDeclare(t, brokertest.DurableQueue)
	return h
}

// newLendingPair returns a lending cluster, the leader of "q", and another node.
func newLendingPair(t *testing.T, n int) (h *brokertest.Cluster, leader, home *brokertest.Node) {
	t.Helper()
	h = newLendingCluster(t, n)
	return h, h.Nodes[0], h.Nodes[1]
}

// lentBody returns a body that starts with name and is large enough to be lent.
func lentBody(name string) string { return name + " " + strings.Repeat("x", peer.LendAbove+1000) }

// mibBody is like lentBody, with a size of 1 MiB.
func mibBody(name string) string { return name + " " + strings.Repeat("x", 1<<20) }

// holdFetches delays this node's requests to fetch bodies from another node until unblock is called.
func holdFetches(t *testing.T, n *brokertest.Node, from *brokertest.Node) (unblock func()) {
	n.Cluster.Mu.Lock()
	defer n.Cluster.Mu.Unlock()
	var held [][]byte
	n.Cluster.HoldFrame = func(a, b mq.NodeID, frame []byte) bool {
		if a != n.ID || b != from.ID || !isFetch(frame) {
			return false
		}
		held = append(held, frame)
		return true
	}
	unblock = sync.OnceFunc(func() {
		n.Cluster.Mu.Lock()
		n.Cluster.HoldFrame = nil
		frames := held
		n.Cluster.Mu.Unlock()
		for _, f := range frames {
			n.Send(from.ID, f)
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
	return kind == peer.FrameCall && p.Byte() == peer.CallFetch.Number()
}

// consumeStalled starts a consumer on this node, whose fetches from the leader are held until unblock is
// called.
func consumeStalled(t *testing.T, n *brokertest.Node, leader *brokertest.Node, spec mq.ConsumeSpec) (s *brokertest.Client, in *brokertest.Inbox, id mq.ConsumerID, unblock func()) {
	t.Helper()
	s, in = n.Connect(t), brokertest.NewInbox()
	id = s.MustConsume(t, spec, in)
	return s, in, id, holdFetches(t, n, leader)
}

// awaitQueuedBehindFetch waits until want messages are queued for a consumer behind a fetch.
func awaitQueuedBehindFetch(t *testing.T, n *brokertest.Node, id mq.ConsumerID, want int) {
	t.Helper()
	testwait.For(t, "messages to wait for the body", func() bool {
		c := n.Consumer(t, id)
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
			home := h.Nodes[0].Connect(t)
			home.MustDeclare(t, mq.QueueDeclare{Name: "l", Durable: c.durable})
			for _, n := range h.Nodes {
				s, in := n.Connect(t), brokertest.NewInbox()
				home.PublishTo(t, "", "l", mibBody("m"), -1)
				if c.get {
					d, ok, err := s.Get(t.Context(), "l", c.noAck)
					if !ok || err != nil {
						t.Fatal(ok, err)
					}
					in.Deliver(d)
				} else {
					id := s.MustConsume(t, mq.ConsumeSpec{Queue: "l", NoAck: c.noAck}, in)
					testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
					if err := s.Cancel(t.Context(), id); err != nil {
						t.Fatal(err)
					}
				}
				d := brokertest.WantBodyNames(t, in, "m")[0]
				if d.Redelivered || string(d.Content.RoutingKey()) != "l" || len(d.Content.Body()) != 1<<20+2 {
					t.Errorf("redelivered = %v, routing key = %q, %d bytes; want a first delivery of the whole message", d.Redelivered, d.Content.RoutingKey(), len(d.Content.Body()))
				}
				if !c.noAck {
					s.MustSettle(t, mq.Ack, d)
				}
				testwait.For(t, "an empty queue", func() bool { return home.ReadyCount(t, "l") == 0 })
			}
			h.WantNoLoans(t)
		})
	}
}

func TestLargeMessageSentInSmallFrames(t *testing.T) {
	h, leader, home := newLendingPair(t, 2)
	s, in := home.Connect(t), brokertest.NewInbox()
	s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	longest, fetched := 0, make(chan struct{})
	h.Mu.Lock()
	h.OnFrame = func(from, to mq.NodeID, frame []byte) {
		if from == leader.ID && to == home.ID {
			longest = max(longest, len(frame))
		}
		if frame[0] == peer.FrameBodyRelease {
			close(fetched)
		}
	}
	h.Mu.Unlock()
	leader.Connect(t).PublishTo(t, "", "q", mibBody("m"), -1)
	brokertest.WantBodyNames(t, in, "m")
	<-fetched
	h.Mu.Lock()
	defer h.Mu.Unlock()
	if longest > peer.PieceBytes+100 {
		t.Errorf("longest frame has %d bytes, want about peer.PieceBytes at most", longest)
	}
}

// A body lent to the local node is not copied, unless its headers change.
func TestLargeMessageNotCopiedForLocalConsumer(t *testing.T) {
	h := newLendingCluster(t, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	s.MustDeclare(t, mq.QueueDeclare{Name: "counted", Durable: true, Args: brokertest.Args("x-delivery-limit", int32(5))})
	for _, queue := range []string{"q", "counted"} {
		in := brokertest.NewInbox()
		s.PublishTo(t, "", queue, lentBody("m"), -1)
		s.MustConsume(t, mq.ConsumeSpec{Queue: queue}, in)
		first := brokertest.WantBodyNames(t, in, "m")[0]
		s.MustSettle(t, mq.Fail, first)
		redelivery := brokertest.WantBodyNames(t, in, "m", "m")[1]
		if same := &first.Content[0] == &redelivery.Content[0]; same != (queue == "q") || !redelivery.Redelivered {
			t.Errorf("queue %s: both deliveries share memory = %v, want true only for q", queue, same)
		}
		if queue == "counted" {
			brokertest.WantDeliveryCounts(t, redelivery, 1, 1)
		}
	}
	h.WantNoLoans(t)
}

func TestLargeMessageCountsOnRemoteNode(t *testing.T) {
	h := newLendingCluster(t, 2)
	s, in := h.Nodes[1].Connect(t), brokertest.NewInbox()
	s.MustDeclare(t, mq.QueueDeclare{Name: "counted", Durable: true, Args: brokertest.Args("x-delivery-limit", int32(5))})
	s.PublishTo(t, "", "counted", lentBody("m"), -1)
	s.MustConsume(t, mq.ConsumeSpec{Queue: "counted"}, in)
	s.MustSettle(t, mq.Fail, brokertest.WantBodyNames(t, in, "m")...)
	redelivery := brokertest.WantBodyNames(t, in, "m", "m")[1]
	brokertest.WantDeliveryCounts(t, redelivery, 1, 1)
	s.MustSettle(t, mq.Ack, redelivery)
	h.WantNoLoans(t)
}

func TestLargeAndSmallMessagesKeepTheirOrder(t *testing.T) {
	for _, noAck := range []bool{false, true} {
		h := newLendingCluster(t, 2)
		s, in := h.Nodes[1].Connect(t), brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: noAck}, in)
		p, acks := h.Nodes[0].Connect(t), brokertest.NewConfirms()
		var want []string
		for i := range 30 {
			name := string(rune('A' + i))
			body := name
			if i%3 == 1 {
				body = lentBody(name)
			}
			p.MustPublish(t, "q", body, acks, uint64(i+1))
			want = append(want, name)
		}
		got := brokertest.WantBodyNames(t, in, want...)
		if noAck {
			continue
		}
		s.MustSettle(t, mq.Ack, got...)
		testwait.For(t, "an empty queue", func() bool { return s.ReadyCount(t, "q") == 0 })
	}
}

func TestLeaderChangeDuringFetch(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := newLendingCluster(t, 3)
		leader, home, nextLeader := h.Nodes[0], h.Nodes[1], h.Nodes[2]
		s, in, id, unblock := consumeStalled(t, home, leader, mq.ConsumeSpec{Queue: "q"})
		p := leader.Connect(t)
		p.PublishTo(t, "", "q", lentBody("1"), -1)
		p.PublishTo(t, "", "q", "2", -1)
		awaitQueuedBehindFetch(t, home, id, 2)
		h.SetLeader(1, nextLeader)
		for _, d := range brokertest.WantBodyNames(t, in, "1", "2") { // redelivered, although the first leader still has the body
			if !d.Redelivered {
				t.Errorf("%d is not flagged as redelivered", d.Seq)
			}
		}
		unblock()
		s.MustSettle(t, mq.Ack, in.All()...)
		h.WantNoLoans(t)
		brokertest.WantBodyNames(t, in, "1", "2")
		wantNoDuplicate(t, s, "q", home, nextLeader)
	})
}

func TestReconnectDuringFetch(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h, leader, home := newLendingPair(t, 2)
		s, in, id, unblock := consumeStalled(t, home, leader, mq.ConsumeSpec{Queue: "q"})
		p := leader.Connect(t)
		p.PublishTo(t, "", "q", lentBody("1"), -1)
		p.PublishTo(t, "", "q", "2", -1)
		awaitQueuedBehindFetch(t, home, id, 2)
		h.Disconnect(leader, home)
		if n := leader.LoanCount(); n != 0 {
			t.Errorf("%d bodies are lent to a disconnected node, want none", n)
		}
		h.Reconnect(leader, home)
		unblock()
		for _, d := range brokertest.WantBodyNames(t, in, "1", "2") {
			if !d.Redelivered {
				t.Errorf("%d is not flagged as redelivered", d.Seq)
			}
		}
		s.MustSettle(t, mq.Ack, in.All()...)
		wantNoDuplicate(t, leader.Connect(t), "q", home, leader)
		brokertest.WantBodyNames(t, in, "1", "2")
	})
}

// The fetch fails before the lane is restored.
func TestFetchFailsWhileDisconnected(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h, leader, home := newLendingPair(t, 2)
		_, in, id, unblock := consumeStalled(t, home, leader, mq.ConsumeSpec{Queue: "q"})
		p := leader.Connect(t)
		p.PublishTo(t, "", "q", lentBody("1"), -1)
		p.PublishTo(t, "", "q", "2", -1)
		awaitQueuedBehindFetch(t, home, id, 2)
		h.Disconnect(leader, home)
		unblock()
		awaitQueuedBehindFetch(t, home, id, 0)
		if got := in.All(); len(got) > 0 {
			t.Errorf("%v overtook the large message", brokertest.BodyNames(got))
		}
		h.Reconnect(leader, home)
		brokertest.WantBodyNames(t, in, "1", "2")
	})
}

// A live leader has lost the loan. The consumer must not wait forever, and the messages' link credit must be
// returned.
func TestLargeMessageRedeliveredAfterLostLoan(t *testing.T) {
	_, leader, home := newLendingPair(t, 2)
	s, in, id, unblock := consumeStalled(t, home, leader, mq.ConsumeSpec{Queue: "q"})
	p, acks := leader.Connect(t), brokertest.NewConfirms()
	var want []string
	for i := range 8 {
		want = append(want, string(rune('A'+i)))
		p.MustPublish(t, "q", mibBody(want[i]), acks, uint64(i+1))
	}
	awaitQueuedBehindFetch(t, home, id, len(want)) // uses all link credit
	leader.Parts().Peers.Lent.ReleaseAll(home.ID)
	unblock()
	for _, d := range brokertest.WantBodyNames(t, in, want...) {
		if !d.Redelivered {
			t.Errorf("%d is not flagged as redelivered", d.Seq)
		}
	}
	s.MustSettle(t, mq.Ack, in.All()...)
	testwait.For(t, "an empty queue", func() bool { return s.ReadyCount(t, "q") == 0 })
}

func TestNoAckLostLoanReturnsCredit(t *testing.T) {
	_, leader, home := newLendingPair(t, 2)
	s, in, id, unblock := consumeStalled(t, home, leader, mq.ConsumeSpec{Queue: "q", NoAck: true})
	p, acks := leader.Connect(t), brokertest.NewConfirms()
	for i := range 8 {
		p.MustPublish(t, "q", mibBody(string(rune('A'+i))), acks, uint64(i+1))
	}
	awaitQueuedBehindFetch(t, home, id, 8)
	leader.Parts().Peers.Lent.ReleaseAll(home.ID)
	unblock()
	p.MustPublish(t, "q", "next", acks, 9) // needs the returned credit
	brokertest.WantBodyNames(t, in, "next")
	testwait.For(t, "an empty queue", func() bool { return s.ReadyCount(t, "q") == 0 })
}

func TestNoAckFetchSurvivesLeaderChange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h, leader, home := newLendingPair(t, 3)
		_, in, id, unblock := consumeStalled(t, home, leader, mq.ConsumeSpec{Queue: "q", NoAck: true})
		p := leader.Connect(t)
		p.PublishTo(t, "", "q", lentBody("1"), -1)
		p.PublishTo(t, "", "q", "2", -1)
		awaitQueuedBehindFetch(t, home, id, 2)
		q := home.View().Queue("/", "q").ID
		testwait.For(t, "the messages to be settled", func() bool { return h.Nodes[2].Shard(1).Stat(q).Ready == 0 })
		h.SetLeader(1, h.Nodes[2])
		h.Nodes[2].DrainInbox()
		home.DrainInbox()
		unblock()
		brokertest.WantBodyNames(t, in, "1", "2")
		h.WantNoLoans(t)
	})
}

func TestPendingFetchRequeuedOnConsumerEnd(t *testing.T) {
	for name, end := range map[string]func(*brokertest.Client, mq.ConsumerID) error{
		"cancel": func(s *brokertest.Client, id mq.ConsumerID) error { return s.Cancel(t.Context(), id) },
		"close":  func(s *brokertest.Client, _ mq.ConsumerID) error { return s.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			h, leader, home := newLendingPair(t, 2)
			s, in, other := home.Connect(t), brokertest.NewInbox(), brokertest.NewInbox()
			id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
			unblock := holdFetches(t, home, leader)
			p := leader.Connect(t)
			p.PublishTo(t, "", "q", lentBody("1"), -1)
			p.PublishTo(t, "", "q", "2", -1)
			awaitQueuedBehindFetch(t, home, id, 2)
			p.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, other)
			if err := end(s, id); err != nil {
				t.Fatal(err)
			}
			brokertest.WantBodyNames(t, other, "1", "2")
			unblock()
			h.WantNoLoans(t)
			home.DrainInbox()
			if got := in.All(); len(got) > 0 {
				t.Errorf("%v delivered after the consumer ended", brokertest.BodyNames(got))
			}
			if n := home.Stats().Consumers; n > 0 {
				t.Error("the consumer still exists")
			}
		})
	}
}

func TestPendingFetchDroppedOnQueueDeletion(t *testing.T) {
	h, leader, home := newLendingPair(t, 2)
	s, in, id, unblock := consumeStalled(t, home, leader, mq.ConsumeSpec{Queue: "q"})
	leader.Connect(t).PublishTo(t, "", "q", lentBody("1"), -1)
	awaitQueuedBehindFetch(t, home, id, 1)
	if _, err := s.Change(t.Context(), mq.QueueDelete{Name: "q"}); err != nil {
		t.Fatal(err)
	}
	h.WantNoLoans(t)
	unblock()
	if got := in.All(); len(got) > 0 {
		t.Errorf("%v delivered from a deleted queue", brokertest.BodyNames(got))
	}
}

func TestPendingFetchRevokedOnTimeout(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		_, leader, home := newLendingPair(t, 2)
		s, in, other := home.Connect(t), newRevokeInbox(), brokertest.NewInbox()
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Args: brokertest.Args("x-consumer-timeout", int32(200))}, in)
		unblock := holdFetches(t, home, leader)
		p := leader.Connect(t)
		p.PublishTo(t, "", "q", lentBody("1"), -1)
		awaitQueuedBehindFetch(t, home, id, 1)
		p.MustConsume(t, mq.ConsumeSpec{Queue: "q", Priority: 1}, other)
		brokertest.WantBodyNames(t, other, "1")
		testwait.For(t, "the loan to be released", func() bool { return leader.LoanCount() == 0 })
		unblock()
		p.MustSettle(t, mq.Ack, other.All()...)
		p.PublishTo(t, "", "q", "2", -1)
		brokertest.WantBodyNames(t, other, "1", "2")
		if len(in.All()) > 0 || len(in.revoked()) > 0 {
			t.Errorf("the client got deliveries %v and revokes %v, want none", brokertest.BodyNames(in.All()), in.revoked())
		}
	})
}

func TestLoansLimitedByLinkCredit(t *testing.T) {
	_, leader, home := newLendingPair(t, 2)
	s, in, id, unblock := consumeStalled(t, home, leader, mq.ConsumeSpec{Queue: "q"})
	p := leader.Connect(t)
	for i := range 12 {
		p.PublishTo(t, "", "q", mibBody(string(rune('A'+i))), -1)
	}
	awaitQueuedBehindFetch(t, home, id, 8) // 8 MiB of bodies, plus their headers
	if n := leader.LoanCount(); n != 8 {
		t.Errorf("%d bodies of 1 MiB are lent, want 8", n)
	}
	unblock()
	testwait.For(t, "the deliveries within the link credit", func() bool { return len(in.All()) == 8 })
	s.Drained(id, 8, 8*len(in.All()[0].Content))
	testwait.For(t, "the remaining messages", func() bool { return len(in.All()) == 12 })
}

func TestSingleActiveWaitsForFetch(t *testing.T) {
	h, leader, home := newLendingPair(t, 3)
	s := home.Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "single", Durable: true, Args: brokertest.Args("x-single-active-consumer", true)})
	in, other := brokertest.NewInbox(), brokertest.NewInbox()
	id := s.MustConsume(t, mq.ConsumeSpec{Queue: "single"}, in)
	h.Nodes[2].Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "single"}, other)
	unblock := holdFetches(t, home, leader)
	p := leader.Connect(t)
	p.PublishTo(t, "", "single", lentBody("1"), -1)
	p.PublishTo(t, "", "single", "2", -1)
	awaitQueuedBehindFetch(t, home, id, 2)
	if got := other.All(); len(got) > 0 {
		t.Fatalf("the standby consumer got %v, want nothing", brokertest.BodyNames(got))
	}
	if err := s.Cancel(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	brokertest.WantBodyNames(t, other, "1", "2")
	unblock()
	h.WantNoLoans(t)
	if got := in.All(); len(got) > 0 {
		t.Errorf("the cancelled consumer also got %v", brokertest.BodyNames(got))
	}
}

func TestMalformedBodyRefsIgnored(t *testing.T) {
	h := newLendingCluster(t, 2)
	home, in := h.Nodes[1], brokertest.NewInbox()
	home.Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
	_, name := mustConsumeReplies(t, home.Connect(t), in)
	p := h.Nodes[0].Connect(t)
	bodyRef := h.CaptureFrame(peer.FrameBodyRef, func() { p.PublishTo(t, "", "q", lentBody("1"), -1); brokertest.WantBodyNames(t, in, "1") })
	reply := h.CaptureFrame(peer.FrameDirectBodyRef, func() { p.Reply(t, name, lentBody("2"), false); brokertest.WantBodyNames(t, in, "1", "2") })
	for _, f := range [][]byte{bodyRef, reply, {peer.FrameBodyRelease, 0x80}} {
		for n := 1; n < len(f); n++ {
			home.Frame("node1", slices.Clone(f[:n]))
		}
	}
	if n := len(in.All()); n > 2 {
		t.Errorf("got %d deliveries, want at most 2", n)
	}
	home.Connect(t).PublishTo(t, "", "q", lentBody("m"), -1)
	brokertest.WantBodyNames(t, in, "1", "2", "m")
}

func TestFetchFromHungLenderTimesOut(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h, leader, home := newLendingPair(t, 2)
		s, in := home.Connect(t), brokertest.NewInbox()
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		h.Mu.Lock()
		h.DropFrame = func(from, to mq.NodeID, frame []byte) bool {
			return from == home.ID && to == leader.ID && frame[0] == peer.FrameCall
		}
		h.Mu.Unlock()
		leader.Connect(t).PublishTo(t, "", "q", lentBody("1"), -1)
		awaitQueuedBehindFetch(t, home, id, 1)
		start := time.Now()
		testwait.For(t, "the fetch to time out", func() bool { return leader.Shard(1).Stats().Returned > 0 || time.Since(start) > 2*peer.PieceTimeout })
		h.Mu.Lock()
		h.DropFrame = nil
		h.Mu.Unlock()
		brokertest.WantBodyNames(t, in, "1")
	})
}
