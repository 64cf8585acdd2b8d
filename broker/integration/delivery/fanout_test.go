package delivery

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/budget"
	"warren/mq"
	"warren/mq/mqtt"
)

// startMQTT publishes a message, and returns a function that waits for the outcome.
func startMQTT(t *testing.T, s *brokertest.Client, m mqtt.Message) func() mq.Outcome {
	t.Helper()
	acks, p := brokertest.NewConfirms(), m.Publish(m.Encode("amq.topic"))
	p.Confirm = acks
	outcome, err := s.Publish(t.Context(), &p)
	if err != nil {
		t.Fatal(err)
	}
	s.Flush()
	return func() mq.Outcome {
		if outcome != mq.Pending {
			return outcome
		}
		<-acks.Changed
		return acks.Outcome(0)
	}
}

func wantMQTT(t *testing.T, s *brokertest.Client, m mqtt.Message, want mq.Outcome) {
	t.Helper()
	if got := startMQTT(t, s, m)(); got != want {
		t.Fatalf("the outcome for %q is %v, want %v", m.Topic, got, want)
	}
}

// burst publishes n messages to numbered topics below "t".
func burst(t *testing.T, s *brokertest.Client, n, payloadBytes int, qos uint8) (topics []string) {
	t.Helper()
	for i := range n {
		topics = append(topics, fmt.Sprint("t/", i))
		startMQTT(t, s, mqtt.Message{Topic: topics[i], QoS: qos, Payload: make([]byte, payloadBytes)})
	}
	return topics
}

func TestFanoutRoutesFollowTheFilters(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s, m := h.Nodes[0].Connect(t), mqtt.Message{Topic: "a.b/c", QoS: 1}
		wantMQTT(t, s, m, mq.Unroutable)
		h.Nodes[1].Subscribe(t, "other", 0)
		wantMQTT(t, s, m, mq.Unroutable)
		index := h.Nodes[1].View().Index()
		first, second := h.Nodes[1].Subscribe(t, "+/c", 1), h.Nodes[1].Subscribe(t, "+/c", 1)
		wantMQTT(t, s, m, mq.Confirmed)
		wantMQTT(t, s, mqtt.Message{Topic: "a/b/c"}, mq.Unroutable) // it has the same routing key
		first.Want(t, m.Topic)
		first.Close()
		wantMQTT(t, s, m, mq.Confirmed)
		second.Want(t, m.Topic, m.Topic)
		second.Unsubscribe("+/c")
		synctest.Wait()
		wantMQTT(t, s, m, mq.Unroutable)
		if got := h.Nodes[1].View().Index(); got != index {
			t.Errorf("the subscriptions have written %d metadata entries", got-index)
		}
		time.Sleep(time.Second) // the queue commits removals in batches
		if got := h.Nodes[1].Fanout.Stats(); got.Subscriptions != 1 || got.QueuedBytes != 0 || h.Nodes[1].TransientBytes() != 0 {
			t.Errorf("left behind: %+v, and %d bytes in the queue", got, h.Nodes[1].TransientBytes())
		}
	})
}

func TestFanoutMergesOverlappingSubscriptions(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		n := brokertest.NewCluster(t, 1, 1).Nodes[0]
		c := n.SubscribeTo(t, "amq.topic", mqtt.Subscription{Filter: "a", ID: 1}, mqtt.Subscription{Filter: "#", QoS: 2, ID: 2, NoLocal: true, RetainAsPublished: true})
		s := n.Connect(t)
		wantMQTT(t, s, mqtt.Message{Topic: "a", QoS: 1, Retain: true}, mq.Confirmed)
		wantMQTT(t, s, mqtt.Message{Topic: "a", QoS: 2, HasExpiry: true, ExpirySeconds: 1, ReceivedMs: time.Now().UnixMilli()}, mq.Confirmed)
		wantMQTT(t, s, mqtt.Message{Topic: "a", QoS: 1, Retain: true, Publisher: "client"}, mq.Confirmed)
		time.Sleep(time.Second)
		if d, ok := c.Next(false); ok {
			t.Fatalf("got %+v while the window is full", d)
		}
		for _, want := range []string{"1 true [1 2]", "0 false [1]"} {
			if d, _ := c.Next(true); fmt.Sprint(d.QoS, d.Retain, slices.Sorted(slices.Values(d.IDs))) != want {
				t.Errorf("got %+v, want %s", d, want)
			}
		}
		c.Want(t)
	})
}

func TestSubscriptionGetsNoEarlierMessage(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		n, resume := brokertest.NewCluster(t, 1, 1).Nodes[0], make(chan struct{})
		blocker := n.Connect(t).OpenSubscriber(mqtt.SubscriberSpec{Exchange: "amq.topic", Queue: "q", Ready: func() { <-resume }})
		blocker.Subscribe(t.Context(), mqtt.Subscription{Filter: "#"})
		s := n.Connect(t)
		for range 2 { // the second stays in the queue
			wantMQTT(t, s, mqtt.Message{Topic: "earlier", QoS: 1}, mq.Confirmed)
			synctest.Wait()
		}
		c := n.Subscribe(t, "#", 1)
		wantMQTT(t, s, mqtt.Message{Topic: "later", QoS: 1}, mq.Confirmed)
		close(resume)
		c.Want(t, "later")
	})
}

func TestSubscribeWaitsForConnectedPeers(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		c := h.Nodes[1].Subscribe(t, "first", 1)
		h.Mu.Lock()
		h.DropFrame = func(_, to mq.NodeID, f []byte) bool { return f[0] == peer.FrameFilters && to == h.Nodes[2].ID }
		h.Mu.Unlock()
		done := make(chan []error, 1)
		go func() { done <- c.Subscribe(t.Context(), mqtt.Subscription{Filter: "second"}) }()
		time.Sleep(3 * time.Second)
		if len(done) > 0 {
			t.Fatal("Subscribe has returned before a peer had the filter")
		}
		h.Disconnect(h.Nodes[1], h.Nodes[2])
		if errs := <-done; errs != nil {
			t.Fatal(errs)
		}
	})
}

func TestStalePeerSendsEverything(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		home, s := h.Nodes[1], h.Nodes[2].Connect(t)
		c := home.Subscribe(t, "known", 1)
		h.Disconnect(home, s.Node)
		subscriptions := []mqtt.Subscription{{Filter: "new", QoS: 1}}
		for i := range 5 { // the whole table needs several frames
			subscriptions = append(subscriptions, mqtt.Subscription{Filter: fmt.Sprint(i, strings.Repeat("a", 60000))})
		}
		if errs := c.Subscribe(t.Context(), subscriptions...); errs != nil {
			t.Fatal(errs)
		}
		known := startMQTT(t, s, mqtt.Message{Topic: "known", QoS: 1})
		wantMQTT(t, s, mqtt.Message{Topic: "new", QoS: 1}, mq.Unroutable)
		wantMQTT(t, s, mqtt.Message{Topic: "unwanted", QoS: 1}, mq.Unroutable)
		h.Reconnect(home, s.Node)
		if got := known(); got != mq.Confirmed {
			t.Errorf("the outcome is %v", got)
		}
		c.Want(t, "known", "new")
		for _, sub := range subscriptions {
			wantMQTT(t, s, mqtt.Message{Topic: sub.Filter, QoS: 1}, mq.Confirmed)
		}
		if h.CaptureFrame(peer.FrameBatch, func() { wantMQTT(t, s, mqtt.Message{Topic: "unwanted", QoS: 1}, mq.Unroutable) }) != nil {
			t.Error("the peer still sends everything")
		}
	})
}

func TestPublishersOutliveASubscribersNode(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.BuildCluster(t, 3, 1, 0, func(_ int, o *broker.Options) { o.Limits.OutboxBytes, o.Limits.PartBytes = 8<<10, 4<<10 })
		home, s := h.Nodes[1], h.Nodes[0].Connect(t)
		c, healthy := home.Subscribe(t, "#", 1), h.Nodes[2].Subscribe(t, "#", 0)
		h.Mu.Lock()
		h.DropFrame = func(_, to mq.NodeID, f []byte) bool { return f[0] == peer.FrameBatch && to == home.ID }
		h.Mu.Unlock()
		acknowledged, start := startMQTT(t, s, mqtt.Message{Topic: "first", QoS: 1}), time.Now()
		healthy.Want(t, "first")
		for _, payloadBytes := range []int{5 << 10, 1 << 10} {
			healthy.Want(t, burst(t, s, 20, payloadBytes, 0)...)
		}
		if waited := time.Since(start); waited > 2*time.Second || s.Node.Fanout.Stats().Dropped == 0 {
			t.Errorf("QoS 0 has waited %v for a silent node: %+v", waited, s.Node.Fanout.Stats())
		}
		healthy.Close()
		if _, err := s.Node.Propose(t.Context(), meta.IncarnationEnd{Incarnation: home.Parts().Peers.IncarnationID()}); err != nil {
			t.Fatal(err)
		}
		if got := acknowledged(); got != mq.Confirmed {
			t.Errorf("the outcome is %v", got)
		}
		if e, ok := errors.AsType[*mq.Error](c.EndReason()); !ok || e.Code != mq.ConnectionForced {
			t.Errorf("the subscriber has ended with %v", c.EndReason())
		}
	})
}

func TestPublishIsConfirmedIfItsOnlySubscribersNodeEnds(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		home, s := h.Nodes[1], h.Nodes[0].Connect(t)
		home.Subscribe(t, "#", 1)
		h.Crash(home)
		outcome := startMQTT(t, s, mqtt.Message{Topic: "a", QoS: 1})
		if _, err := s.Node.Propose(t.Context(), meta.IncarnationEnd{Incarnation: home.Parts().Peers.IncarnationID()}); err != nil {
			t.Fatal(err)
		}
		if got := outcome(); got != mq.Confirmed {
			t.Errorf("the outcome is %v", got)
		}
	})
}

func TestFanoutEndsWithItsExchange(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		n := brokertest.NewCluster(t, 2, 1).Nodes[1]
		s := n.Connect(t)
		for range 2 {
			s.MustChange(t, mq.ExchangeDeclare{Name: "x", Type: "topic"})
			c := n.SubscribeTo(t, "x", mqtt.Subscription{Filter: "#"})
			brokertest.Message{Exchange: "x", Key: "a.b"}.MustPublish(t, s, "")
			c.Want(t, "a/b")
			s.MustChange(t, mq.ExchangeDelete{Name: "x"})
			if e, ok := errors.AsType[*mq.Error](c.EndReason()); !ok || e.Code != mq.NotFound {
				t.Errorf("the subscriber has ended with %v", c.EndReason())
			}
		}
	})
}

func TestFullBufferAffectsOnlyStalledClients(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		n, s := h.Nodes[1], h.Nodes[0].Connect(t)
		slow, lossy, strict := n.Subscribe(t, "#", 1), n.Subscribe(t, "#", 0), n.Subscribe(t, "#", 1)
		topics := burst(t, s, 500, 1<<10, 1)
		for i := range 10 {
			time.Sleep(time.Second)
			if d, ok := slow.Next(true); !ok || d.Topic != topics[i] {
				t.Fatalf("message %d is %+v", i, d)
			}
		}
		slow.Want(t, topics[10:]...)
		kept, stats := lossy.TakeAll(), n.Fanout.Stats()
		if len(kept) == 0 || len(kept) > brokertest.SubscriberBytes>>10 || !slices.Equal(kept, topics[:len(kept)]) || int(stats.Dropped) != len(topics)-len(kept) {
			t.Errorf("the stalled client with QoS 0 has %d messages: %+v", len(kept), stats)
		}
		if strict.Want(t); strict.EndReason() != mqtt.ErrQuotaExceeded || stats.Disconnected != 1 || stats.QueuedBytes != 0 {
			t.Errorf("the stalled client with QoS 1 has ended with %v: %+v", strict.EndReason(), stats)
		}
		lossy.Want(t, burst(t, s, 500, 1<<10, 0)...) // it has caught up, so it may exceed its limit again
	})
}

func TestBuffersStayWithinTheBudget(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		const limit = 128 << 10
		n := brokertest.BuildCluster(t, 1, 1, 0, func(_ int, o *broker.Options) {
			o.Budget = budget.New(1 << 30)
			o.Budget.Override(budget.Deliveries, limit)
		}).Nodes[0]
		for range 200 {
			n.Subscribe(t, "#", 0)
		}
		var healthy mqtt.Subscriber
		var received []string
		healthy = n.Connect(t).OpenSubscriber(mqtt.SubscriberSpec{Exchange: "amq.topic", Queue: "q", MaxQueuedBytes: brokertest.SubscriberBytes, Ready: func() {
			if got := n.Fanout.Stats().QueuedBytes; got > limit+16<<10 {
				t.Errorf("the buffers take %d bytes", got)
			}
			for d, ok := healthy.Next(true); ok; d, ok = healthy.Next(true) {
				received = append(received, d.Topic)
			}
		}})
		healthy.Subscribe(t.Context(), mqtt.Subscription{Filter: "#", QoS: 1})
		topics := burst(t, n.Connect(t), 500, 1<<10, 1)
		time.Sleep(2 * time.Second)
		if synctest.Wait(); !slices.Equal(received, topics) {
			t.Errorf("the healthy client has received %d of %d messages", len(received), len(topics))
		}
	})
}

func TestMQTTPropertiesAreBounded(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		m := mqtt.Message{Topic: "a", UserProperties: slices.Repeat([]mqtt.UserProperty{{Value: strings.Repeat("a", 60000)}}, 20)}
		_, err := brokertest.NewCluster(t, 1, 1).Nodes[0].Connect(t).Publish(t.Context(), new(m.Publish(m.Encode("amq.topic"))))
		if e, ok := errors.AsType[*mq.Error](err); !ok || e.Code != mq.PreconditionFailed {
			t.Errorf("got %v, want 406", err)
		}
	})
}

func TestFanoutReadsItsQueueFromDisk(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewPagingCluster(t, 1, 1, 1)
		n := h.Nodes[0]
		subscriber := n.Subscribe(t, "t/#", 1)

		// The first message occupies the distributor, so that the others are paged out.
		release := make(chan struct{})
		slow := n.Connect(t).OpenSubscriber(mqtt.SubscriberSpec{
			ClientID: "slow", Exchange: "amq.topic", Queue: "slow", MaxQueuedBytes: brokertest.SubscriberBytes,
			Ready: func() { <-release }, Ended: func(error) {},
		})
		if errs := slow.Subscribe(t.Context(), mqtt.Subscription{Filter: "t/0"}); errs != nil {
			t.Fatal(errs)
		}
		topics := burst(t, n.Connect(t), 200, 10, 1)
		synctest.Wait()
		close(release)

		brokertest.AdvanceTime(time.Second)
		subscriber.Want(t, topics...)
		if n.TransientPager.Stats().ChunksIn == 0 {
			t.Error("no message was read from disk")
		}
	})
}
