package queues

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

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/broker/shard/handover"
	"warren/broker/topology/arguments"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

func listDelayed(t *testing.T, h *brokertest.Cluster) []peer.Delayed {
	t.Helper()
	q, err := h.Nodes[2].DelayQueue("/", "later")
	if err != nil {
		t.Fatal(err)
	}
	d, err := h.Nodes[2].ListScheduled(t.Context(), q, "")
	if err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(d, func(a, b peer.Delayed) int { return cmp.Compare(a.Seq, b.Seq) })
	return d
}

func TestDelayedMessageArrivesAfterDelay(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDelayedExchange(t, h)
		s := h.Nodes[2].Connect(t)
		before := h.Nodes[0].Parts().NowMs()
		s.PublishWithHeaders(t, "later", "k", "late", brokertest.Args(format.DelayHeader, int32(1500)))
		s.PublishWithHeaders(t, "later", "k", "sooner", brokertest.Args(format.DelayHeader, int64(1200)))
		s.PublishWithHeaders(t, "later", "k", "at once", nil)
		s.PublishWithHeaders(t, "later", "k", "at once, too", brokertest.Args(format.DelayHeader, int32(-5)))
		s.PublishWithHeaders(t, "later", "other", "nowhere", brokertest.Args(format.DelayHeader, "10"))
		if got := s.GetAll(t, "q"); !slices.Equal(got, []string{"at once", "at once, too"}) {
			t.Fatalf("got %q before any delay was over", got)
		}
		testwait.For(t, "delayed messages", func() bool { return s.ReadyCount(t, "q") == 2 })
		if took := h.Nodes[0].Parts().NowMs() - before; took < 1500 {
			t.Errorf("a message with a delay of 1500 ms arrived after %d ms", took)
		}
		d := s.MustGet(t, "q")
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
		testwait.For(t, "no delayed messages", func() bool { return len(listDelayed(t, h)) == 0 })
	})
}

func TestLongDelaysAreHonoured(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDelayedExchange(t, h)
		s := h.Nodes[2].Connect(t)
		const sixtyDaysMs = int64(60 * 24 * time.Hour / time.Millisecond)
		dueMs := h.Nodes[2].Parts().NowMs() + sixtyDaysMs
		lastMs := time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli() - 1
		delays := []any{sixtyDaysMs, strconv.FormatInt(sixtyDaysMs, 10), int64(math.MaxInt64), 1e30}
		for _, delay := range delays {
			s.PublishWithHeaders(t, "later", "k", "m", brokertest.Args(format.DelayHeader, delay))
		}
		h.SetLeader(1, h.Nodes[1])
		time.Sleep(time.Minute)
		synctest.Wait()
		if got := s.GetAll(t, "q"); len(got) > 0 {
			t.Fatalf("%d messages arrived early", len(got))
		}
		var got []int64
		for _, d := range listDelayed(t, h) {
			got = append(got, d.DueMs/1000)
		}
		if want := []int64{dueMs / 1000, dueMs / 1000, lastMs / 1000, lastMs / 1000}; !slices.Equal(got, want) {
			t.Errorf("due times in seconds = %d, want %d", got, want)
		}
	})
}

func TestDelaysSurviveLeaderChanges(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDelayedExchange(t, h)
		s := h.Nodes[2].Connect(t)
		const n = 50
		for i := range n {
			s.PublishWithHeaders(t, "later", "k", strconv.Itoa(i), brokertest.Args(format.DelayHeader, int32(100+10*i)))
			if i%10 == 9 {
				h.SetLeader(1, h.Nodes[(i/10)%2])
			}
		}
		h.Crash(h.Nodes[0])
		h.SetLeader(mq.MetadataGroup, h.Nodes[1])
		h.SetLeader(1, h.Nodes[1])
		testwait.For(t, "all messages", func() bool { return int(s.ReadyCount(t, "q")) >= n })
		seen := map[string]bool{}
		for _, b := range s.GetAll(t, "q") {
			seen[b] = true
		}
		if len(seen) != n {
			t.Errorf("%d of %d messages arrived", len(seen), n)
		}
	})
}

// After a cluster restart, a node may lead a group before it has the metadata.
func TestDelayAndExpiryUnderLeaderWithStaleMetadata(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		h.AwaitLeaders(t)
		catchUp := h.Lag(mq.MetadataGroup, h.Nodes[1])
		s := h.Nodes[2].Connect(t)
		s.MustChange(t, mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Durable: true, Args: brokertest.Args(arguments.DelayedType, "direct")},
			mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueBind{Queue: "q", Exchange: "later", RoutingKey: "k"})
		s.MustChange(t, mq.QueueDeclare{Name: "short", Durable: true, Args: brokertest.Args("x-message-ttl", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q")})
		h.SetLeader(1, h.Nodes[1])
		h.SetLeader(2, h.Nodes[1])
		s.PublishWithHeaders(t, "later", "k", "late", brokertest.Args(format.DelayHeader, int32(1)))
		s.PublishWithHeaders(t, "", "short", "expired", nil)
		for g := range mq.GroupID(3) {
			if g == mq.MetadataGroup {
				continue
			}
			testwait.For(t, "the leader to start dispatching", func() bool {
				return h.Nodes[1].Shard(g).Status(0).Open
			})
		}
		catchUp()
		testwait.For(t, "both messages", func() bool { return s.ReadyCount(t, "q") == 2 })
	})
}

func TestListAndCancelDelayedMessages(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDelayedExchange(t, h)
		s := h.Nodes[1].Connect(t)
		for i := range 3 {
			s.PublishWithHeaders(t, "later", "k", fmt.Sprint("message ", i), brokertest.Args(format.DelayHeader, int32(3600_000)))
		}
		all := listDelayed(t, h)
		if len(all) != 3 || all[0].RoutingKey != "k" || all[0].Exchange != "later" || all[0].BodyBytes != 9 || all[0].DueMs <= h.Nodes[0].Parts().NowMs() {
			t.Fatalf("delayed messages = %+v, want the 3 that were published", all)
		}
		for _, want := range []bool{true, false} {
			if cancelled, err := h.Nodes[1].CancelScheduled(t.Context(), h.Nodes[0].View().InternalQueueOf("/", "later"), all[1].Seq); err != nil || cancelled != want {
				t.Fatalf("cancelled: %v, %v; want %v", cancelled, err, want)
			}
		}
		if remaining := listDelayed(t, h); len(remaining) != 2 || remaining[0] != all[0] || remaining[1] != all[2] {
			t.Errorf("delayed messages = %+v, want %+v without the second", remaining, all)
		}
		if _, err := h.Nodes[1].DelayQueue("/", "none"); err == nil {
			t.Error("no error for a missing exchange")
		}
		if _, err := h.Nodes[1].DelayQueue("/", "amq.direct"); err == nil {
			t.Error("no error for an exchange of another type")
		}
	})
}

func TestListDelayedByDueTimeAndSendEarly(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDelayedExchange(t, h)
		s := h.Nodes[1].Connect(t)
		if next, err := h.Nodes[2].ListScheduled(t.Context(), h.Nodes[0].View().InternalQueueOf("/", "later"), ""); err != nil || len(next) != 0 {
			t.Fatalf("NextDue = %+v, %v; want none", next, err)
		}
		const n = 1200 // more than are listed
		r := rand.New(rand.NewPCG(1, 2))
		for _, i := range r.Perm(n) {
			s.PublishWithHeaders(t, "later", "k", strconv.Itoa(i), brokertest.Args(format.DelayHeader, int32(3_600_000+10_000*i)))
		}
		next, err := h.Nodes[2].ListScheduled(t.Context(), h.Nodes[0].View().InternalQueueOf("/", "later"), "")
		if err != nil || len(next) != 1000 {
			t.Fatalf("listed %d messages, err = %v, want 1000", len(next), err)
		}
		if !slices.IsSortedFunc(next, func(a, b peer.Delayed) int { return cmp.Compare(a.DueMs, b.DueMs) }) {
			t.Fatal("not sorted by due time")
		}
		for _, want := range []bool{true, false} {
			if sent, err := h.Nodes[2].SendScheduled(t.Context(), h.Nodes[0].View().InternalQueueOf("/", "later"), next[0].Seq); err != nil || sent != want {
				t.Fatalf("sent: %v, %v; want %v", sent, err, want)
			}
		}
		testwait.For(t, "the message to arrive", func() bool { return s.ReadyCount(t, "q") == 1 })
		if got := s.GetAll(t, "q"); !slices.Equal(got, []string{"0"}) {
			t.Errorf("queue has %q, want [0]", got)
		}
		testwait.For(t, "the message to leave the list", func() bool {
			remaining, err := h.Nodes[0].ListScheduled(t.Context(), h.Nodes[0].View().InternalQueueOf("/", "later"), "")
			return err == nil && remaining[0] == next[1]
		})
	})
}

func TestExchangeDeletionRemovesDelayedMessages(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDelayedExchange(t, h)
		s := h.Nodes[2].Connect(t)
		s.PublishWithHeaders(t, "later", "k", "m", brokertest.Args(format.DelayHeader, int32(3600_000)))
		s.MustChange(t, mq.ExchangeDelete{Name: "later"})
		h.TurnTrashOff() // it keeps the messages
		for _, n := range h.Nodes {
			testwait.For(t, "the internal queue to be removed", func() bool { return len(n.State(t, 1).Queues()) == 0 })
		}
	})
}

func TestDelayedMessageRoutedThroughExchangeChain(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		s := h.Nodes[0].Connect(t)
		s.MustChange(t,
			mq.QueueDeclare{Name: "q", Durable: true},
			mq.ExchangeDeclare{Name: "front", Type: "fanout"},
			mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Args: brokertest.Args(arguments.DelayedType, "headers")},
			mq.ExchangeDeclare{Name: "later still", Type: arguments.DelayedExchange, Args: brokertest.Args(arguments.DelayedType, "topic")},
			mq.ExchangeBind{Source: "front", Destination: "later"},
			mq.ExchangeBind{Source: "later", Destination: "later still", Args: brokertest.Args("color", "red")},
			mq.QueueBind{Exchange: "later still", Queue: "q", RoutingKey: "a.*"})
		s.PublishWithHeaders(t, "front", "a.b", "red", brokertest.Args(format.DelayHeader, int32(20), "color", "red"))
		s.PublishWithHeaders(t, "front", "a.b", "blue", brokertest.Args(format.DelayHeader, int32(20), "color", "blue"))
		testwait.For(t, "the message with color=red", func() bool { return s.ReadyCount(t, "q") == 1 })
		if d := s.MustGet(t, "q"); string(d.Content.Body()) != "red" || string(d.Content.Exchange()) != "front" {
			t.Errorf("got %q from exchange %q, want red from front", d.Content.Body(), d.Content.Exchange())
		}
	})
}

func TestDelayedMessageTTLStartsWhenDue(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 1, 1)
		s := h.Nodes[0].Connect(t)
		s.MustChange(t,
			mq.QueueDeclare{Name: "q", Durable: true},
			mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Args: brokertest.Args(arguments.DelayedType, "fanout")},
			mq.QueueBind{Exchange: "later", Queue: "q"})
		properties := basic.Append(nil, basic.Properties{
			Present: basic.HasHeaders | basic.HasExpiration, Headers: brokertest.Args(format.DelayHeader, int32(50)), Expiration: "10000",
		})
		acks := brokertest.NewConfirms()
		if o, err := s.Publish(t.Context(), &mq.Publish{Content: mq.NewContent("later", "k", properties, 0), ExpirationMs: 10, Confirm: acks}); err != nil || o != mq.Pending {
			t.Fatal(o, err)
		}
		s.Flush()
		testwait.For(t, "message", func() bool { return s.ReadyCount(t, "q") == 1 })
	})
}

func TestDelayedExchangeArgumentValidation(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	for _, a := range []mq.Table{nil, brokertest.Args(arguments.DelayedType, int32(1)), brokertest.Args(arguments.DelayedType, "none"), brokertest.Args(arguments.DelayedType, arguments.DelayedExchange)} {
		_, err := s.Change(t.Context(), mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Args: a})
		if e, ok := err.(*mq.Error); !ok || e.Code != mq.PreconditionFailed {
			t.Errorf("arguments %v: err = %v, want PRECONDITION_FAILED", a, err)
		}
	}
}

func TestRefusedDelayedMessagesNotDropped(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		const n = handover.RefusedMax + 100
		h := brokertest.NewCluster(t, 1, 1)
		s := h.Nodes[0].Connect(t)
		s.MustChange(t,
			mq.ExchangeDeclare{Name: "later", Type: "x-delayed-message", Durable: true, Args: brokertest.Args("x-delayed-type", "direct")},
			mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-max-length", int32(1), "x-overflow", "reject-publish")},
			mq.QueueBind{Queue: "q", Exchange: "later", RoutingKey: "k"})
		for range n {
			s.PublishWithHeaders(t, "later", "k", "m", brokertest.Args("x-delay", int32(1000)))
		}
		<-time.After(2 * time.Second)
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		for previousCount := 0; previousCount < n; { // the messages arrive one at a time, up to half a minute apart
			<-time.After(time.Minute)
			count := len(in.All())
			if count == previousCount {
				t.Fatalf("%d of %d confirmed messages arrived", count, n)
			}
			previousCount = count
		}
	})
}
