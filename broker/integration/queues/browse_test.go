package queues

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/browse"
	"warren/broker/peer"
	"warren/internal/testwait"
	"warren/mq"
)

func TestBrowseInOrderFromAnyNode(t *testing.T) {
	h := brokertest.NewPagingCluster(t, 3, 2, brokertest.TinyMemory)
	h.AwaitLeaders(t)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "durable", Durable: true})
	s.MustDeclare(t, mq.QueueDeclare{Name: "transient"})
	count := brokertest.Iterations(5000)
	for _, name := range []string{"durable", "transient"} {
		s.PublishBacklog(t, name, count)
	}
	h.AwaitPageOut(t)
	for _, name := range []string{"durable", "transient"} {
		for _, n := range h.Nodes {
			all := n.BrowseAll(t, name, browse.Query{Count: 700, BodyBytes: 10})
			brokertest.WantRange(t, name, brokertest.BrowsedNumbers(t, all), 0, count-1)
			newest := n.BrowseAll(t, name, browse.Query{Count: 700, BodyBytes: 10, Newest: true})
			if len(newest) != count {
				t.Fatalf("%s: %d messages from the end, want %v", name, len(newest), count)
			}
			for i := range newest {
				if newest[i].Seq != all[count-1-i].Seq {
					t.Fatalf("%s: message %d at position %d from the end", name, newest[i].Seq, i)
				}
			}
		}
	}
	if m := h.Nodes[1].BrowseAll(t, "durable", browse.Query{Count: 1, Skip: 1234, From: 0, BodyBytes: 5, Newest: false})[0]; string(m.Content.Body()) != "1234 " || m.BodyBytes < 200 {
		t.Errorf("body = %q of %d bytes, want the start of message 1234", m.Content.Body(), m.BodyBytes)
	}
}

func TestBrowseDoesNotPageIn(t *testing.T) { brokertest.RunSimulated(t, testBrowseDoesNotPageIn) }

func testBrowseDoesNotPageIn(t *testing.T) {
	h := brokertest.NewPagingCluster(t, 1, 1, brokertest.TinyMemory)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	s.PublishBacklog(t, "q", 10_000)
	h.AwaitPageOut(t)
	before := h.Nodes[0].Pager.Stats()
	if n := len(h.Nodes[0].BrowseAll(t, "q", browse.Query{Count: 500})); n != 10_000 {
		t.Fatalf("%d messages, want 10000", n)
	}
	if after := h.Nodes[0].Pager.Stats(); after.ChunksIn != before.ChunksIn || after.ChunksOut != before.ChunksOut || after.HotBytes != before.HotBytes {
		t.Errorf("browsing changed the pager statistics from %+v to %+v", before, after)
	}
}

func TestBrowseDoesNotAffectConsumers(t *testing.T) {
	h := brokertest.NewPagingCluster(t, 3, 1, brokertest.TinyMemory)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	const count = 5000
	s.PublishBacklog(t, "q", count)
	in := brokertest.NewInbox()
	id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 100}, in)
	acked := 0
	for round := 0; acked < count; round++ {
		all := in.All()
		if n := len(all) - acked; n > 0 {
			s.Drained(id, n, n*300)
			s.MustSettle(t, mq.Ack, all[acked:]...)
			s.Flush()
			acked += n
		}
		if _, err := h.Nodes[round%3].Browse(t.Context(), h.Nodes[0].View().Queue("/", "q"), browse.Query{Count: 50, Newest: round%2 == 0}); err != nil {
			t.Fatal(err)
		}
	}
	brokertest.WantRange(t, "delivered", brokertest.BodyNumbers(t, in.All()), 0, count-1)
	for _, d := range in.All() {
		if d.Redelivered {
			t.Fatalf("%q was redelivered", d.Content.Body())
		}
	}
}

func TestBrowseReportsDeliveryState(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	s.PublishBacklog(t, "q", 4)
	first, second := s.MustGet(t, "q"), s.MustGet(t, "q")
	s.MustSettle(t, mq.Requeue, second)
	s.Flush()
	states := func() (out []string) {
		for _, m := range h.Nodes[1].BrowseAll(t, "q", browse.Query{Count: 10}) {
			out = append(out, fmt.Sprint(m.State, m.Redelivered, m.Deliveries))
		}
		return out
	}
	want := "[unacknowledged false 1 ready true 1 ready false 0 ready false 0]"
	testwait.For(t, want, func() bool { return fmt.Sprint(states()) == want })
	s.MustSettle(t, mq.Ack, first)
	s.Flush()
	testwait.For(t, "three messages", func() bool { return len(states()) == 3 })
}

func TestBrowseSearch(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	s.MustChange(t, mq.QueueBind{Queue: "q", Exchange: "amq.topic", RoutingKey: "#"})
	s.PublishBacklog(t, "q", 3000)
	s.PublishWithHeaders(t, "amq.topic", "orders.late", "a parcel", brokertest.Args("tenant", "acme", "try", int32(421)))
	for text, want := range map[string]int{"orders.l": 1, "acme": 1, "421": 4, "parcel": 1, "2999 ": 1, "no such": 0, "": 3001} {
		if got := len(h.Nodes[1].BrowseAll(t, "q", browse.Query{Count: 100, Search: text})); got != want {
			t.Errorf("%q: %d messages, want %d", text, got, want)
		}
	}
}

func TestBrowseLargeBody(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	body := strings.Repeat("0123456789abcdef", 4*peer.LendAbove/16+1)
	s.PublishWithHeaders(t, "", "q", body, nil)
	for _, n := range h.Nodes {
		all := n.BrowseAll(t, "q", browse.Query{Count: 1, BodyBytes: 1 << 30})
		if len(all) != 1 || string(all[0].Content.Body()) != body {
			t.Fatalf("browsed %d messages, want 1 with the complete body", len(all))
		}
		testwait.For(t, "all loans to end", func() bool { return h.Nodes[0].Parts().Peers.Lent.Count()+h.Nodes[1].Parts().Peers.Lent.Count() == 0 })
	}
}

func TestBrowseDelayedRetriesByDueTime(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s := h.Nodes[0].Connect(t)
		s.DeclareDelayedRetry(t, true, "all", brokertest.HourMs, 10*brokertest.HourMs)
		s.PublishBacklog(t, "q", 5)
		q := h.Nodes[0].View().Queue("/", "q")
		var held []mq.Delivery
		for range 4 {
			held = append(held, s.MustGet(t, "q"))
		}
		s.MustSettle(t, mq.Fail, held[3]) // the delay grows with the number of failures
		s.MustSettle(t, mq.Fail, held[1])
		leader := h.Nodes[0]
		if _, leads := leader.Shard(q.Group).Leading(); !leads {
			leader = h.Nodes[1]
		}
		awaitDelayed(t, leader, 2)
		for _, n := range h.Nodes {
			var last int64
			got := map[mq.Seq]bool{}
			for _, m := range n.BrowseAll(t, "q", browse.Query{Count: 1, ByDue: true, BodyBytes: 8}) {
				if m.State != browse.Waiting || m.DueMs < max(last, time.Now().UnixMilli()) || len(m.Content.Body()) == 0 {
					t.Errorf("got %+v, want a delayed message with a body that is due no earlier than %d", m, last)
				}
				last, got[m.Seq] = m.DueMs, true
			}
			if !got[2] || !got[4] || len(got) != 2 {
				t.Errorf("delayed messages = %v, want 2 and 4", got)
			}
		}
		if all := h.Nodes[1].BrowseAll(t, "q", browse.Query{Count: 9}); len(all) != 5 || all[1].DueMs == 0 || all[0].DueMs != 0 {
			t.Errorf("messages by position = %+v, want 5, with the second delayed and the first not", all)
		}
	})
}
