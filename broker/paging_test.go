package broker

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"warren/broker/topology/arguments"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

const tinyMemory = 64 << 10

// publishBacklog publishes count messages of about 200 bytes and waits for their confirms. Each body starts
// with the message's number.
func (s *client) publishBacklog(t *testing.T, queue string, count int) {
	t.Helper()
	acks := newConfirms()
	pad := strings.Repeat("x", 200)
	for i := range count {
		p := &mq.Publish{Content: append(mq.NewContent("", queue, []byte{0, 0}, 210), fmt.Sprintf("%d %s", i, pad)...), ExpirationMs: -1, Confirm: acks, Tag: uint64(i + 1)}
		if o, err := s.Publish(t.Context(), p); err != nil || o != mq.Pending {
			t.Fatalf("publish: %v, %v", o, err)
		}
	}
	s.Flush()
	testwait.For(t, "confirms", func() bool { return acks.count() == count })
}

// bodyNumbers returns the number at the start of each body.
func bodyNumbers(t *testing.T, ds []mq.Delivery) (out []int) {
	t.Helper()
	for i := range ds {
		first, _, _ := strings.Cut(string(ds[i].Content.Body()), " ")
		n, err := strconv.Atoi(first)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, n)
	}
	return out
}

func wantRange(t *testing.T, what string, got []int, first, last int) {
	t.Helper()
	if len(got) != last-first+1 {
		t.Fatalf("%s: %d messages, want %d", what, len(got), last-first+1)
	}
	for i, n := range got {
		if n != first+i {
			t.Fatalf("%s: message %d at position %d, want %d", what, n, i, first+i)
		}
	}
}

// awaitPageOut waits until every node has paged out a chunk and is within its budget for bodies. It checks
// node-wide statistics, not those of group g.
func (h *testCluster) awaitPageOut(t *testing.T, g mq.GroupID) {
	t.Helper()
	for _, n := range h.nodes {
		testwait.For(t, "bodies to be paged out", func() bool {
			st := n.pager.Stats()
			return st.HotBytes <= st.BudgetBytes && st.ChunksOut > 0
		})
	}
}

// consumeAll consumes from a queue without acks until count messages have arrived. It returns link credit as a
// client that reads its socket would.
func (s *client) consumeAll(t *testing.T, queue string, count int) []mq.Delivery {
	t.Helper()
	in := newInbox()
	id := s.mustConsume(t, mq.ConsumeSpec{Queue: queue, NoAck: true}, in)
	drained := 0
	testwait.For(t, "all deliveries", func() bool {
		all := in.all()
		if n := len(all) - drained; n > 0 {
			s.Drained(id, n, n*300)
			drained += n
		}
		return drained >= count
	})
	return in.all()
}

func TestPagedQueueDeliversInOrder(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newPagingCluster(t, 3, 1, tinyMemory)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		const count = 10_000
		s.publishBacklog(t, "q", count)
		h.awaitPageOut(t, 1)

		// Requeue some messages and change the leader. All must arrive in order.
		in := newInbox()
		id := s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 300}, in)
		testwait.For(t, "deliveries", func() bool { return len(in.all()) == 300 })
		wantRange(t, "first", bodyNumbers(t, in.all()), 0, 299)
		if err := s.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		s.settle(t, mq.Requeue, in.all()...)
		h.setLeader(1, h.nodes[1])
		h.awaitPageOut(t, 1)
		all := s.consumeAll(t, "q", count)
		wantRange(t, "again", bodyNumbers(t, all), 0, count-1)
		for i := range all {
			if i < 300 && !all[i].Redelivered {
				t.Fatalf("message %d is not flagged as redelivered", i)
			}
		}
		testwait.For(t, "an empty queue", func() bool { return s.readyCount(t, "q") == 0 })
	})
}

func TestGetAndPurgePagedMessages(t *testing.T) {
	h := newPagingCluster(t, 3, 1, tinyMemory)
	s := h.nodes[2].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	s.publishBacklog(t, "q", 5000)
	h.awaitPageOut(t, 1)
	var got []mq.Delivery
	for range 5 {
		got = append(got, s.mustGet(t, "q"))
	}
	wantRange(t, "got", bodyNumbers(t, got), 0, 4)
	purged, err := s.Change(t.Context(), mq.QueuePurge{Name: "q"})
	if err != nil || purged.Messages != 4995 {
		t.Fatalf("purge = %d, %v, want 4995, nil", purged.Messages, err)
	}
	s.settle(t, mq.Requeue, got...)
	if n := s.readyCount(t, "q"); n != 5 {
		t.Errorf("%d messages ready, want 5", n)
	}
	if _, err := s.Change(t.Context(), mq.QueueDelete{Name: "q"}); err != nil {
		t.Fatal(err)
	}
	for _, n := range h.nodes {
		testwait.For(t, "memory to be free", func() bool { return n.pager.Stats().HotBytes == 0 })
	}
}

func TestSnapshotIncludesPagedMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newPagingCluster(t, 3, 1, tinyMemory)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		const count = 10_000
		s.publishBacklog(t, "q", count)
		h.awaitPageOut(t, 1)
		h.restoreFromPeer(1, h.nodes[1], h.nodes[2])
		h.awaitPageOut(t, 1)
		h.setLeader(1, h.nodes[1])
		wantRange(t, "delivered", bodyNumbers(t, s.consumeAll(t, "q", count)), 0, count-1)
	})
}

func TestLengthLimitsWithPagedMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		for _, a := range []mq.Table{args("x-max-length", int32(100)), args("x-max-length-bytes", int32(100*205))} {
			h := newPagingCluster(t, 3, 1, tinyMemory)
			s := h.nodes[1].open(t)
			s.mustDeclare(t, mq.QueueDeclare{Name: "free", Durable: true})
			s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: a})
			s.publishBacklog(t, "q", 3000)
			s.publishBacklog(t, "free", 3000) // forces the other messages out to disk
			h.awaitPageOut(t, 1)
			h.setLeader(1, h.nodes[2])
			s.publishBacklog(t, "q", 10)
			testwait.For(t, "the limit to be enforced", func() bool { n := s.readyCount(t, "q"); return n >= 97 && n <= 101 })
		}
	})
}

func TestByteLimitAfterEarlyConsumer(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-length-bytes", int32(1000))})
	if err := s.Cancel(t.Context(), s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())); err != nil {
		t.Fatal(err)
	}
	s.publishBacklog(t, "q", 100)
	testwait.For(t, "the limit to be enforced", func() bool { return s.readyCount(t, "q") == 4 })
}

func TestPagedMessagesExpireAndDeadLetter(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newPagingCluster(t, 3, 2, tinyMemory)
		h.awaitLeaders(t)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-message-ttl", int32(300), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
		const count = 2000
		s.publishBacklog(t, "q", count)
		h.awaitPageOut(t, 1)
		h.setLeader(1, h.nodes[2])
		testwait.For(t, "dead letters", func() bool { return s.readyCount(t, "dead") == count && s.readyCount(t, "q") == 0 })
	})
}

func TestDelayedAndHistoryMessagesReadFromDisk(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newPagingCluster(t, 3, 2, tinyMemory)
		setUpDelayedExchange(t, h)
		s := h.nodes[0].open(t)
		s.mustChange(t, mq.ExchangeDeclare{Name: "news", Type: arguments.HistoryExchange, Durable: true, Args: args(arguments.HistoryLength, int32(300))})
		for i := range 300 {
			s.publishWithHeaders(t, "later", "k", strconv.Itoa(i), args(format.DelayHeader, int32(3600_000+i)))
			s.publishWithHeaders(t, "news", "k", strconv.Itoa(i), nil)
		}
		s.publishWithHeaders(t, "later", "k", "soon", args(format.DelayHeader, int32(1000)))
		s.mustDeclare(t, mq.QueueDeclare{Name: "free", Durable: true})
		s.mustDeclare(t, mq.QueueDeclare{Name: "free2", Durable: true})
		s.publishBacklog(t, "free", 1000)
		s.publishBacklog(t, "free2", 1000)
		h.awaitPageOut(t, 1)
		h.setLeader(1, h.nodes[2])
		h.setLeader(2, h.nodes[0])
		h.awaitLeaders(t)
		testwait.For(t, "the due message", func() bool { return s.readyCount(t, "q") == 1 })
		if d := s.mustGet(t, "q"); string(d.Content.Body()) != "soon" {
			t.Errorf("body = %q, want %q", d.Content.Body(), "soon")
		}
		if waiting := h.listDelayed(t); len(waiting) != 300 || waiting[7].BodyBytes != 1 || waiting[299].RoutingKey != "k" {
			t.Errorf("%d delayed messages listed, want 300 with their sizes and keys", len(waiting))
		}
		s.mustChange(t, mq.QueueDeclare{Name: "new", Durable: true}, mq.QueueBind{Queue: "new", Exchange: "news"})
		var want []string
		for i := range 300 {
			want = append(want, strconv.Itoa(i))
		}
		if got := s.getAll(t, "new"); !slices.Equal(got, want) {
			t.Errorf("a queue bound later has %d messages, want all 300 in order", len(got))
		}
	})
}

func TestCorruptBodyNeverDelivered(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newPagingCluster(t, 3, 1, tinyMemory)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		const count = belowLinkCredit
		s.publishBacklog(t, "q", count)
		h.awaitPageOut(t, 1)
		leader := h.nodes[0]
		leader.corruptSegments(t, 1)
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		testwait.For(t, "the damage to be noticed", func() bool { return leader.Shard(1).Damaged() != nil })
		before := in.all() // more deliveries may still arrive
		wantRange(t, "delivered before", bodyNumbers(t, before), 0, len(before)-1)
		h.setLeader(1, h.nodes[1]) // as a node with a damaged replica does
		testwait.For(t, "the rest from a healthy replica", func() bool { return len(in.all()) == count })
		wantRange(t, "delivered", bodyNumbers(t, in.all()), 0, count-1)
	})
}
