package delivery

import (
	"context"
	"strings"
	"testing"

	"warren/broker/brokertest"
	"warren/broker/outbox"
	"warren/broker/route/address"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

// failProposalsAfter lets a group commit the given number of entries, and fails all later proposals until
// unblock is called. stopped is closed at the first failure.
func failProposalsAfter(h *brokertest.Cluster, g mq.GroupID, entries int) (stopped <-chan struct{}, unblock func()) {
	l, stop := h.Groups[g], make(chan struct{})
	l.Mu.Lock()
	defer l.Mu.Unlock()
	l.ShouldFail = func() bool {
		entries--
		if entries == -1 {
			close(stop)
		}
		return entries < 0
	}
	return stop, func() {
		l.Mu.Lock()
		l.ShouldFail = nil
		l.Mu.Unlock()
	}
}

const largeBodyBytes = 5*outbox.PartBytes + 1000

func TestLargeMessageSurvivesLeaderChange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		const bodyBytes = 15*outbox.PartBytes + 1000 // too large for five entries, however the parts are packed
		for entries := range 5 {
			stopped, unblock := failProposalsAfter(h, 1, entries)
			acks, body := brokertest.NewConfirms(), strings.Repeat(string(rune('a'+entries)), bodyBytes)
			published := make(chan struct{})
			go func() {
				defer close(published)
				s.MustPublish(t, "q", body, acks, 1)
				s.MustPublish(t, "q", "next", acks, 2)
			}()
			<-stopped
			h.SetLeader(1, h.Nodes[(entries+1)%2])
			unblock()
			<-published
			testwait.For(t, "confirms", func() bool { return acks.Count() == 2 })
			d, next := s.MustGet(t, "q"), s.MustGet(t, "q")
			if got := string(d.Content.Body()); got != body || acks.Outcome(1) != mq.Confirmed {
				t.Fatalf("failover after %d entries: got %d bytes and outcome %v, want the whole body and Confirmed", entries, len(got), acks.Outcome(1))
			}
			if string(next.Content.Body()) != "next" {
				t.Fatal("the wrong message followed the large one")
			}
			s.MustSettle(t, mq.Ack, d, next)
			h.AwaitEmpty(t, "q")
		}
	})
}

func TestLargeMessageKeepsChannelOrder(t *testing.T) {
	for _, durable := range []bool{true, false} {
		h := brokertest.NewCluster(t, 3, 1)
		s, other := h.Nodes[1].Connect(t), h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: durable})
		bodies := []string{"a", strings.Repeat("b", largeBodyBytes), "c", strings.Repeat("d", outbox.PartBytes+1), strings.Repeat("e", outbox.PartBytes), "f"}
		for _, p := range []*brokertest.Client{s, other} { // the queue may be on another node for one of these clients
			if got := outcomeString(p.PublishAll(t, "", "q", bodies...)); got != "++++++" {
				t.Fatalf("durable=%v: outcomes = %s, want ++++++", durable, got)
			}
			for i, want := range bodies {
				d := s.MustGet(t, "q")
				if string(d.Content.Body()) != want {
					t.Fatalf("durable=%v: message %d differs", durable, i)
				}
				s.MustSettle(t, mq.Ack, d)
			}
		}
	}
}

func TestFullQueueRefusesLargeMessage(t *testing.T) {
	for _, overflow := range []string{"reject-publish", "reject-publish-dlx"} {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-overflow", overflow, "x-max-length-bytes", int32(4*outbox.PartBytes),
			"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
		big := strings.Repeat("b", 3*outbox.PartBytes)
		if got := outcomeString(s.PublishAll(t, "", "q", big, big, "c", strings.Repeat("d", outbox.PartBytes-1), "e")); got != "+-++-" {
			t.Fatalf("%s: outcomes = %s, want +-++-", overflow, got)
		}
		if overflow == "reject-publish-dlx" {
			testwait.For(t, "the dead letters", func() bool { return s.ReadyCount(t, "dead") == 2 })
			if d := s.MustGet(t, "dead"); string(d.Content.Body()) != big {
				t.Error("the dead letter has the wrong body")
			}
		}
		h.Nodes[0].State(t, 1).EachStaged(func(uint32, mq.IncarnationID) { t.Error("staged parts remain in the state") })
	}
}

func TestLargeMessageDeadLetteredInParts(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 2)
	brokertest.SetUpDeadLettering(t, h)
	s := h.Nodes[1].Connect(t)
	body := strings.Repeat("b", largeBodyBytes)
	s.PublishTo(t, "", "q", body, -1)
	s.PublishTo(t, "", "q", "next", -1)
	s.MustSettle(t, mq.Discard, s.MustGet(t, "q"), s.MustGet(t, "q"))
	testwait.For(t, "the dead letters", func() bool { return s.ReadyCount(t, "dead") == 2 })
	d := s.MustGet(t, "dead")
	if string(d.Content.Body()) != body {
		t.Errorf("the first dead letter has %d bytes, want the whole body", len(d.Content.Body()))
	}
	brokertest.WantDeath(t, d, "q", address.Rejected, 1)
}

func TestStagedPartsDroppedAfterNodeCrash(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		home := h.Nodes[2]
		s := home.Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		stopped, unblock := failProposalsAfter(h, 1, 1)
		ctx, cancel := context.WithCancel(t.Context())
		published := make(chan struct{})
		go func() {
			defer close(published)
			p := &mq.Publish{Content: brokertest.EncodeMessage(strings.Repeat("b", largeBodyBytes)), ExpirationMs: -1}
			_, _ = s.Publish(ctx, p) // the publish is expected to fail
		}()
		<-stopped
		incarnation, _ := h.Nodes[0].View().Incarnation(home.ID)
		h.Crash(home)
		cancel()
		<-published
		unblock()
		countStaged := func(n *brokertest.Node) (count int) {
			n.State(t, 1).EachStaged(func(uint32, mq.IncarnationID) { count++ })
			return count
		}
		h.Nodes[0].Sweep() // the node may still return
		commitEntry(t, h)
		if n := countStaged(h.Nodes[1]); n != 1 {
			t.Fatalf("%d incomplete messages are staged, want 1", n)
		}
		if _, err := h.Nodes[0].Propose(t.Context(), meta.IncarnationEnd{Incarnation: incarnation}); err != nil {
			t.Fatal(err)
		}
		h.Nodes[0].Sweep()
		for _, n := range h.Nodes[:2] {
			testwait.For(t, "the parts to be dropped", func() bool { return countStaged(n) == 0 })
		}
	})
}

// A node that was unreachable for long gets a new incarnation, and its clients keep publishing.
func TestLargeMessageSurvivesNewIncarnation(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) { // in real time, the view lease can end during the pause
		h := brokertest.NewCluster(t, 3, 1)
		home := h.Nodes[2]
		s, acks := home.Connect(t), brokertest.NewConfirms()
		s.MustDeclare(t, brokertest.DurableQueue)
		s.MustPublish(t, "q", "before", acks, 1)
		testwait.For(t, "a confirm", func() bool { return acks.Count() == 1 })
		_, before := home.Parts().Peers.Incarnation()
		h.EndIncarnation(t, home, 0)
		testwait.For(t, "a new incarnation", func() bool { _, current := home.Parts().Peers.Incarnation(); return current != before })
		for i, sweep := range []func(){
			func() { h.Nodes[0].Sweep() },
			func() { // on a leader that has not seen the message yet
				h.SetLeader(1, h.Nodes[1])
				h.Nodes[1].Sweep()
			},
		} {
			resume, tag := home.Pause(), uint64(i+2) // the results of the first parts are held
			published := make(chan struct{})
			go func() {
				defer close(published)
				s.MustPublish(t, "q", strings.Repeat("b", largeBodyBytes), acks, tag)
			}()
			testwait.For(t, "the first parts", func() (staged bool) {
				h.Nodes[0].State(t, 1).EachStaged(func(uint32, mq.IncarnationID) { staged = true })
				return staged
			})
			sweep()
			resume()
			<-published
			testwait.For(t, "a confirm", func() bool { return acks.Outcome(tag) != mq.Pending })
			if got := acks.Outcome(tag); got != mq.Confirmed {
				t.Errorf("message %d has outcome %v, want Confirmed", tag, got)
			}
		}
	})
}

func commitEntry(t *testing.T, h *brokertest.Cluster) {
	t.Helper()
	h.Nodes[1].Connect(t).PublishTo(t, "", "q", "m", -1)
}
