package broker

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/session/queueclient"
	"warren/broker/shard/handover"
	"warren/broker/topology/arguments"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

// publishWithHeaders publishes a message with headers and waits for its confirm.
func (s *client) publishWithHeaders(t *testing.T, exchange, key, body string, headers mq.Table) {
	t.Helper()
	acks := newConfirms()
	properties := format.AppendProperties(nil, format.Properties{Present: format.HasHeaders, Headers: headers})
	content := append(mq.NewContent(exchange, key, properties, len(body)), body...)
	o, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: -1, Confirm: acks, Tag: 1})
	if err != nil {
		t.Fatal(err)
	}
	s.Flush()
	if o == mq.Pending {
		testwait.For(t, "confirm", func() bool { return acks.outcome(1) == mq.Confirmed })
	}
}

func (s *client) mustChange(t *testing.T, ops ...mq.Op) {
	t.Helper()
	for _, op := range ops {
		if _, err := s.Change(t.Context(), op); err != nil {
			t.Fatal(err)
		}
	}
}

// setUpDelayedExchange declares the delayed direct exchange "later" in group 1, and binds the queue "q" in
// group 2 to it with the key "k".
func setUpDelayedExchange(t *testing.T, h *testCluster) {
	t.Helper()
	h.awaitLeaders(t)
	h.nodes[0].open(t).mustChange(t, mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Durable: true, Args: args(arguments.DelayedType, "direct")})
	h.nodes[1].open(t).mustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueBind{Queue: "q", Exchange: "later", RoutingKey: "k"})
}

func (h *testCluster) listDelayed(t *testing.T) []queueclient.Delayed {
	t.Helper()
	d, err := h.nodes[2].Delayed(t.Context(), "/", "later", 1)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func (s *client) getAll(t *testing.T, queue string) (bodies []string) {
	t.Helper()
	for {
		d, ok, err := s.Get(t.Context(), queue, true)
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			return bodies
		}
		bodies = append(bodies, string(d.Content.Body()))
	}
}

func TestDelayedMessageArrivesAfterDelay(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDelayedExchange(t, h)
		s := h.nodes[2].open(t)
		before := h.nodes[0].nowMs()
		s.publishWithHeaders(t, "later", "k", "late", args(format.DelayHeader, int32(1500)))
		s.publishWithHeaders(t, "later", "k", "sooner", args(format.DelayHeader, int64(1200)))
		s.publishWithHeaders(t, "later", "k", "at once", nil)
		s.publishWithHeaders(t, "later", "k", "at once, too", args(format.DelayHeader, int32(-5)))
		s.publishWithHeaders(t, "later", "other", "nowhere", args(format.DelayHeader, "10"))
		if got := s.getAll(t, "q"); !slices.Equal(got, []string{"at once", "at once, too"}) {
			t.Fatalf("got %q before any delay was over", got)
		}
		testwait.For(t, "delayed messages", func() bool { return s.readyCount(t, "q") == 2 })
		if took := h.nodes[0].nowMs() - before; took < 1500 {
			t.Errorf("a message with a delay of 1500 ms arrived after %d ms", took)
		}
		d := s.mustGet(t, "q")
		p, err := format.Decode(d.Content)
		if err != nil {
			t.Fatal(err)
		}
		if v, _ := p.Headers.Get(format.DelayHeader); string(d.Content.Body()) != "sooner" || v != int64(-1200) {
			t.Errorf("first message = %q with x-delay %v, want sooner with -1200", d.Content.Body(), v)
		}
		if string(d.Content.Exchange()) != "later" || string(d.Content.RoutingKey()) != "k" || d.Redelivered {
			t.Errorf("exchange = %q, routing key = %q, redelivered = %v; want later, k, false", d.Content.Exchange(), d.Content.RoutingKey(), d.Redelivered)
		}
		testwait.For(t, "no delayed messages", func() bool { return len(h.listDelayed(t)) == 0 })
	})
}

func TestLongDelaysAreHonoured(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDelayedExchange(t, h)
		s := h.nodes[2].open(t)
		const sixtyDaysMs = int64(60 * 24 * time.Hour / time.Millisecond)
		dueMs := h.nodes[2].nowMs() + sixtyDaysMs
		lastMs := time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli() - 1
		delays := []any{sixtyDaysMs, strconv.FormatInt(sixtyDaysMs, 10), int64(math.MaxInt64), 1e30}
		for _, delay := range delays {
			s.publishWithHeaders(t, "later", "k", "m", args(format.DelayHeader, delay))
		}
		h.setLeader(1, h.nodes[1])
		time.Sleep(time.Minute)
		synctest.Wait()
		if got := s.getAll(t, "q"); len(got) > 0 {
			t.Fatalf("%d messages arrived early", len(got))
		}
		var got []int64
		for _, d := range h.listDelayed(t) {
			got = append(got, d.DueMs/1000)
		}
		if want := []int64{dueMs / 1000, dueMs / 1000, lastMs / 1000, lastMs / 1000}; !slices.Equal(got, want) {
			t.Errorf("due times in seconds = %d, want %d", got, want)
		}
	})
}

func TestDelaysSurviveLeaderChanges(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDelayedExchange(t, h)
		s := h.nodes[2].open(t)
		const n = 50
		for i := range n {
			s.publishWithHeaders(t, "later", "k", strconv.Itoa(i), args(format.DelayHeader, int32(100+10*i)))
			if i%10 == 9 {
				h.setLeader(1, h.nodes[(i/10)%2])
			}
		}
		h.crash(h.nodes[0])
		h.setLeader(mq.MetadataGroup, h.nodes[1])
		h.setLeader(1, h.nodes[1])
		testwait.For(t, "all messages", func() bool { return int(s.readyCount(t, "q")) >= n })
		seen := map[string]bool{}
		for _, b := range s.getAll(t, "q") {
			seen[b] = true
		}
		if len(seen) != n {
			t.Errorf("%d of %d messages arrived", len(seen), n)
		}
	})
}

// After a cluster restart, a node may lead a group before it has the metadata.
func TestDelayAndExpiryUnderLeaderWithStaleMetadata(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		h.awaitLeaders(t)
		catchUp := h.lag(mq.MetadataGroup, h.nodes[1])
		s := h.nodes[2].open(t)
		s.mustChange(t, mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Durable: true, Args: args(arguments.DelayedType, "direct")},
			mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueBind{Queue: "q", Exchange: "later", RoutingKey: "k"})
		s.mustChange(t, mq.QueueDeclare{Name: "short", Durable: true, Args: args("x-message-ttl", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q")})
		h.setLeader(1, h.nodes[1])
		h.setLeader(2, h.nodes[1])
		s.publishWithHeaders(t, "later", "k", "late", args(format.DelayHeader, int32(1)))
		s.publishWithHeaders(t, "", "short", "expired", nil)
		for g := range mq.GroupID(3) {
			if g == mq.MetadataGroup {
				continue
			}
			testwait.For(t, "the leader to start dispatching", func() bool {
				return h.nodes[1].Shard(g).Status(0).Open
			})
		}
		catchUp()
		testwait.For(t, "both messages", func() bool { return s.readyCount(t, "q") == 2 })
	})
}

func TestListAndCancelDelayedMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDelayedExchange(t, h)
		s := h.nodes[1].open(t)
		for i := range 3 {
			s.publishWithHeaders(t, "later", "k", fmt.Sprint("message ", i), args(format.DelayHeader, int32(3600_000)))
		}
		all := h.listDelayed(t)
		if len(all) != 3 || all[0].RoutingKey != "k" || all[0].Exchange != "later" || all[0].BodyBytes != 9 || all[0].DueMs <= h.nodes[0].nowMs() {
			t.Fatalf("delayed messages = %+v, want the 3 that were published", all)
		}
		for _, want := range []bool{true, false} {
			if cancelled, err := h.nodes[1].CancelDelayed(t.Context(), "/", "later", all[1].Seq); err != nil || cancelled != want {
				t.Fatalf("cancelled: %v, %v; want %v", cancelled, err, want)
			}
		}
		if remaining := h.listDelayed(t); len(remaining) != 2 || remaining[0] != all[0] || remaining[1] != all[2] {
			t.Errorf("delayed messages = %+v, want %+v without the second", remaining, all)
		}
		if _, err := h.nodes[1].CancelDelayed(t.Context(), "/", "none", 1); err == nil {
			t.Error("no error for a missing exchange")
		}
		if _, err := h.nodes[1].Delayed(t.Context(), "/", "amq.direct", 1); err == nil {
			t.Error("no error for an exchange of another type")
		}
	})
}

func TestListDelayedByDueTimeAndSendEarly(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDelayedExchange(t, h)
		s := h.nodes[1].open(t)
		if next, err := h.nodes[2].NextDue(t.Context(), "/", "later"); err != nil || len(next) != 0 {
			t.Fatalf("NextDue = %+v, %v; want none", next, err)
		}
		const n = 1200 // more than are listed
		r := rand.New(rand.NewPCG(1, 2))
		for _, i := range r.Perm(n) {
			s.publishWithHeaders(t, "later", "k", strconv.Itoa(i), args(format.DelayHeader, int32(3_600_000+10_000*i)))
		}
		next, err := h.nodes[2].NextDue(t.Context(), "/", "later")
		if err != nil || len(next) != 1000 {
			t.Fatalf("listed %d messages, err = %v, want 1000", len(next), err)
		}
		if !slices.IsSortedFunc(next, func(a, b queueclient.Delayed) int { return cmp.Compare(a.DueMs, b.DueMs) }) {
			t.Fatal("not sorted by due time")
		}
		for _, want := range []bool{true, false} {
			if sent, err := h.nodes[2].SendDelayed(t.Context(), "/", "later", next[0].Seq); err != nil || sent != want {
				t.Fatalf("sent: %v, %v; want %v", sent, err, want)
			}
		}
		testwait.For(t, "the message to arrive", func() bool { return s.readyCount(t, "q") == 1 })
		if got := s.getAll(t, "q"); !slices.Equal(got, []string{"0"}) {
			t.Errorf("queue has %q, want [0]", got)
		}
		testwait.For(t, "the message to leave the list", func() bool {
			remaining, err := h.nodes[0].NextDue(t.Context(), "/", "later")
			return err == nil && remaining[0] == next[1]
		})
	})
}

func TestExchangeDeletionRemovesDelayedMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDelayedExchange(t, h)
		s := h.nodes[2].open(t)
		s.publishWithHeaders(t, "later", "k", "m", args(format.DelayHeader, int32(3600_000)))
		s.mustChange(t, mq.ExchangeDelete{Name: "later"})
		for _, n := range h.nodes {
			testwait.For(t, "the internal queue to be removed", func() bool { return len(n.state(t, 1).Queues()) == 0 })
		}
	})
}

func TestDelayedMessageRoutedThroughExchangeChain(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		s := h.nodes[0].open(t)
		s.mustChange(t,
			mq.QueueDeclare{Name: "q", Durable: true},
			mq.ExchangeDeclare{Name: "front", Type: "fanout"},
			mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Args: args(arguments.DelayedType, "headers")},
			mq.ExchangeDeclare{Name: "later still", Type: arguments.DelayedExchange, Args: args(arguments.DelayedType, "topic")},
			mq.ExchangeBind{Source: "front", Destination: "later"},
			mq.ExchangeBind{Source: "later", Destination: "later still", Args: args("color", "red")},
			mq.QueueBind{Exchange: "later still", Queue: "q", RoutingKey: "a.*"})
		s.publishWithHeaders(t, "front", "a.b", "red", args(format.DelayHeader, int32(20), "color", "red"))
		s.publishWithHeaders(t, "front", "a.b", "blue", args(format.DelayHeader, int32(20), "color", "blue"))
		testwait.For(t, "the message with color=red", func() bool { return s.readyCount(t, "q") == 1 })
		if d := s.mustGet(t, "q"); string(d.Content.Body()) != "red" || string(d.Content.Exchange()) != "front" {
			t.Errorf("got %q from exchange %q, want red from front", d.Content.Body(), d.Content.Exchange())
		}
	})
}

func TestDelayedMessageTTLStartsWhenDue(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 1, 1)
		s := h.nodes[0].open(t)
		s.mustChange(t,
			mq.QueueDeclare{Name: "q", Durable: true},
			mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Args: args(arguments.DelayedType, "fanout")},
			mq.QueueBind{Exchange: "later", Queue: "q"})
		properties := format.AppendProperties(nil, format.Properties{
			Present: format.HasHeaders | format.HasExpiration, Headers: args(format.DelayHeader, int32(50)), Expiration: "10000",
		})
		acks := newConfirms()
		if o, err := s.Publish(t.Context(), &mq.Publish{Content: mq.NewContent("later", "k", properties, 0), ExpirationMs: 10, Confirm: acks}); err != nil || o != mq.Pending {
			t.Fatal(o, err)
		}
		s.Flush()
		testwait.For(t, "message", func() bool { return s.readyCount(t, "q") == 1 })
	})
}

func TestDelayedExchangeArgumentValidation(t *testing.T) {
	h := newCluster(t, 1, 1)
	s := h.nodes[0].open(t)
	for _, a := range []mq.Table{nil, args(arguments.DelayedType, int32(1)), args(arguments.DelayedType, "none"), args(arguments.DelayedType, arguments.DelayedExchange)} {
		_, err := s.Change(t.Context(), mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Args: a})
		if e, ok := err.(*mq.Error); !ok || e.Code != mq.PreconditionFailed {
			t.Errorf("arguments %v: err = %v, want PRECONDITION_FAILED", a, err)
		}
	}
}

func TestRefusedDelayedMessagesNotDropped(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		const n = handover.RefusedMax + 100
		h := newCluster(t, 1, 1)
		s := h.nodes[0].open(t)
		s.mustChange(t,
			mq.ExchangeDeclare{Name: "later", Type: "x-delayed-message", Durable: true, Args: args("x-delayed-type", "direct")},
			mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-length", int32(1), "x-overflow", "reject-publish")},
			mq.QueueBind{Queue: "q", Exchange: "later", RoutingKey: "k"})
		for range n {
			s.publishWithHeaders(t, "later", "k", "m", args("x-delay", int32(1000)))
		}
		<-time.After(2 * time.Second)
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		for previousCount := 0; previousCount < n; { // the messages arrive one at a time, up to half a minute apart
			<-time.After(time.Minute)
			count := len(in.all())
			if count == previousCount {
				t.Fatalf("%d of %d confirmed messages arrived", count, n)
			}
			previousCount = count
		}
	})
}
