package broker

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/budget"
	"warren/mq"
	"warren/mq/format"
	"warren/mq/mqtt"
)

const testQueuedBytes = 64 << 10

// transientClient is an MQTT client with a transient session. It reads only when the test does.
type transientClient struct {
	mqtt.Subscriber
	mu    sync.Mutex
	ended error
}

func (n *testNode) subscribeTo(t *testing.T, exchange string, subscriptions ...mqtt.Subscription) *transientClient {
	t.Helper()
	c := &transientClient{}
	c.Subscriber = n.open(t).OpenSubscriber(mqtt.SubscriberSpec{
		ClientID: "client", Exchange: exchange, Queue: "q", MaxQueuedBytes: testQueuedBytes, Ready: func() {},
		Ended: func(err error) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.ended = err
		},
	})
	if errs := c.Subscribe(t.Context(), subscriptions...); errs != nil {
		t.Fatal(errs)
	}
	return c
}

func (n *testNode) subscribe(t *testing.T, filter string, qos uint8) *transientClient {
	t.Helper()
	return n.subscribeTo(t, "amq.topic", mqtt.Subscription{Filter: filter, QoS: qos})
}

func (c *transientClient) endReason() error {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended
}

// takeAll returns the topics of the buffered messages, once the cluster is idle.
func (c *transientClient) takeAll() (topics []string) {
	synctest.Wait()
	for d, ok := c.Next(true); ok; d, ok = c.Next(true) {
		topics = append(topics, d.Topic)
	}
	return topics
}

func (c *transientClient) want(t *testing.T, topics ...string) {
	t.Helper()
	if got := c.takeAll(); !slices.Equal(got, topics) {
		t.Errorf("received %d messages %.200q, want %d: %.200q", len(got), fmt.Sprint(got), len(topics), fmt.Sprint(topics))
	}
}

// startMQTT publishes a message, and returns a function that waits for the outcome.
func (s *client) startMQTT(t *testing.T, m mqtt.Message) func() mq.Outcome {
	t.Helper()
	acks, p := newConfirms(), m.Publish(m.Encode("amq.topic"))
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
		<-acks.changed
		return acks.outcome(0)
	}
}

func (s *client) wantMQTT(t *testing.T, m mqtt.Message, want mq.Outcome) {
	t.Helper()
	if got := s.startMQTT(t, m)(); got != want {
		t.Fatalf("the outcome for %q is %v, want %v", m.Topic, got, want)
	}
}

// burst publishes n messages to numbered topics below "t".
func (s *client) burst(t *testing.T, n, payloadBytes int, qos uint8) (topics []string) {
	t.Helper()
	for i := range n {
		topics = append(topics, fmt.Sprint("t/", i))
		s.startMQTT(t, mqtt.Message{Topic: topics[i], QoS: qos, Payload: make([]byte, payloadBytes)})
	}
	return topics
}

func TestFanoutRoutesFollowTheFilters(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1).withNewestLevel(t)
		s, m := h.nodes[0].open(t), mqtt.Message{Topic: "a.b/c", QoS: 1}
		s.wantMQTT(t, m, mq.Unroutable)
		h.nodes[1].subscribe(t, "other", 0)
		s.wantMQTT(t, m, mq.Unroutable)
		index := h.nodes[1].View().Index()
		first, second := h.nodes[1].subscribe(t, "+/c", 1), h.nodes[1].subscribe(t, "+/c", 1)
		s.wantMQTT(t, m, mq.Confirmed)
		s.wantMQTT(t, mqtt.Message{Topic: "a/b/c"}, mq.Unroutable) // it has the same routing key
		first.want(t, m.Topic)
		first.Close()
		s.wantMQTT(t, m, mq.Confirmed)
		second.want(t, m.Topic, m.Topic)
		second.Unsubscribe("+/c")
		synctest.Wait()
		s.wantMQTT(t, m, mq.Unroutable)
		if got := h.nodes[1].View().Index(); got != index {
			t.Errorf("the subscriptions have written %d metadata entries", got-index)
		}
		time.Sleep(time.Second) // the queue commits removals in batches
		if got := h.nodes[1].Fanout.Stats(); got.Subscriptions != 1 || got.QueuedBytes != 0 || h.nodes[1].TransientBytes() != 0 {
			t.Errorf("left behind: %+v, and %d bytes in the queue", got, h.nodes[1].TransientBytes())
		}
	})
}

func TestFanoutMergesOverlappingSubscriptions(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := newCluster(t, 1, 1).withNewestLevel(t).nodes[0]
		c := n.subscribeTo(t, "amq.topic", mqtt.Subscription{Filter: "a", ID: 1}, mqtt.Subscription{Filter: "#", QoS: 2, ID: 2, NoLocal: true, RetainAsPublished: true})
		s := n.open(t)
		s.wantMQTT(t, mqtt.Message{Topic: "a", QoS: 1, Retain: true}, mq.Confirmed)
		s.wantMQTT(t, mqtt.Message{Topic: "a", QoS: 2, HasExpiry: true, ExpirySeconds: 1, ReceivedMs: time.Now().UnixMilli()}, mq.Confirmed)
		s.wantMQTT(t, mqtt.Message{Topic: "a", QoS: 1, Retain: true, Publisher: "client"}, mq.Confirmed)
		time.Sleep(time.Second)
		if d, ok := c.Next(false); ok {
			t.Fatalf("got %+v while the window is full", d)
		}
		for _, want := range []string{"1 true [1 2]", "0 false [1]"} {
			if d, _ := c.Next(true); fmt.Sprint(d.QoS, d.Retain, slices.Sorted(slices.Values(d.IDs))) != want {
				t.Errorf("got %+v, want %s", d, want)
			}
		}
		c.want(t)
	})
}

func TestSubscriptionGetsNoEarlierMessage(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n, resume := newCluster(t, 1, 1).withNewestLevel(t).nodes[0], make(chan struct{})
		blocker := n.open(t).OpenSubscriber(mqtt.SubscriberSpec{Exchange: "amq.topic", Queue: "q", Ready: func() { <-resume }})
		blocker.Subscribe(t.Context(), mqtt.Subscription{Filter: "#"})
		s := n.open(t)
		for range 2 { // the second stays in the queue
			s.wantMQTT(t, mqtt.Message{Topic: "earlier", QoS: 1}, mq.Confirmed)
			synctest.Wait()
		}
		c := n.subscribe(t, "#", 1)
		s.wantMQTT(t, mqtt.Message{Topic: "later", QoS: 1}, mq.Confirmed)
		close(resume)
		c.want(t, "later")
	})
}

func TestSubscribeWaitsForConnectedPeers(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1).withNewestLevel(t)
		c := h.nodes[1].subscribe(t, "first", 1)
		h.mu.Lock()
		h.dropFrame = func(_, to mq.NodeID, f []byte) bool { return f[0] == peer.FrameFilters && to == h.nodes[2].id }
		h.mu.Unlock()
		done := make(chan []error, 1)
		go func() { done <- c.Subscribe(t.Context(), mqtt.Subscription{Filter: "second"}) }()
		time.Sleep(3 * time.Second)
		if len(done) > 0 {
			t.Fatal("Subscribe has returned before a peer had the filter")
		}
		h.disconnect(h.nodes[1], h.nodes[2])
		if errs := <-done; errs != nil {
			t.Fatal(errs)
		}
	})
}

func TestStalePeerSendsEverything(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1).withNewestLevel(t)
		home, s := h.nodes[1], h.nodes[2].open(t)
		c := home.subscribe(t, "known", 1)
		h.disconnect(home, s.node)
		subscriptions := []mqtt.Subscription{{Filter: "new", QoS: 1}}
		for i := range 5 { // the whole table needs several frames
			subscriptions = append(subscriptions, mqtt.Subscription{Filter: fmt.Sprint(i, strings.Repeat("a", 60000))})
		}
		if errs := c.Subscribe(t.Context(), subscriptions...); errs != nil {
			t.Fatal(errs)
		}
		known := s.startMQTT(t, mqtt.Message{Topic: "known", QoS: 1})
		s.wantMQTT(t, mqtt.Message{Topic: "new", QoS: 1}, mq.Unroutable)
		s.wantMQTT(t, mqtt.Message{Topic: "unwanted", QoS: 1}, mq.Unroutable)
		h.reconnect(home, s.node)
		if got := known(); got != mq.Confirmed {
			t.Errorf("the outcome is %v", got)
		}
		c.want(t, "known", "new")
		for _, sub := range subscriptions {
			s.wantMQTT(t, mqtt.Message{Topic: sub.Filter, QoS: 1}, mq.Confirmed)
		}
		if h.captureFrame(peer.FrameBatch, func() { s.wantMQTT(t, mqtt.Message{Topic: "unwanted", QoS: 1}, mq.Unroutable) }) != nil {
			t.Error("the peer still sends everything")
		}
	})
}

func TestPublishersOutliveASubscribersNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := buildCluster(t, 3, 1, 0, func(_ int, o *Options) { o.Limits.OutboxBytes, o.Limits.PartBytes = 8<<10, 4<<10 }).withNewestLevel(t)
		home, s := h.nodes[1], h.nodes[0].open(t)
		c, healthy := home.subscribe(t, "#", 1), h.nodes[2].subscribe(t, "#", 0)
		h.mu.Lock()
		h.dropFrame = func(_, to mq.NodeID, f []byte) bool { return f[0] == peer.FrameBatch && to == home.id }
		h.mu.Unlock()
		acknowledged, start := s.startMQTT(t, mqtt.Message{Topic: "first", QoS: 1}), time.Now()
		healthy.want(t, "first")
		for _, payloadBytes := range []int{5 << 10, 1 << 10} {
			healthy.want(t, s.burst(t, 20, payloadBytes, 0)...)
		}
		if waited := time.Since(start); waited > 2*time.Second || s.node.Fanout.Stats().Dropped == 0 {
			t.Errorf("QoS 0 has waited %v for a silent node: %+v", waited, s.node.Fanout.Stats())
		}
		healthy.Close()
		if _, err := s.node.Propose(t.Context(), meta.IncarnationEnd{Incarnation: home.peers.IncarnationID()}); err != nil {
			t.Fatal(err)
		}
		if got := acknowledged(); got != mq.Confirmed {
			t.Errorf("the outcome is %v", got)
		}
		if e, ok := errors.AsType[*mq.Error](c.endReason()); !ok || e.Code != mq.ConnectionForced {
			t.Errorf("the subscriber has ended with %v", c.endReason())
		}
	})
}

func TestPublishIsConfirmedIfItsOnlySubscribersNodeEnds(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1).withNewestLevel(t)
		home, s := h.nodes[1], h.nodes[0].open(t)
		home.subscribe(t, "#", 1)
		h.crash(home)
		outcome := s.startMQTT(t, mqtt.Message{Topic: "a", QoS: 1})
		if _, err := s.node.Propose(t.Context(), meta.IncarnationEnd{Incarnation: home.peers.IncarnationID()}); err != nil {
			t.Fatal(err)
		}
		if got := outcome(); got != mq.Confirmed {
			t.Errorf("the outcome is %v", got)
		}
	})
}

func TestFanoutEndsWithItsExchange(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := newCluster(t, 2, 1).withNewestLevel(t).nodes[1]
		s := n.open(t)
		for range 2 {
			s.mustChange(t, mq.ExchangeDeclare{Name: "x", Type: "topic"})
			c := n.subscribeTo(t, "x", mqtt.Subscription{Filter: "#"})
			testMessage{exchange: "x", key: "a.b"}.mustPublish(t, s, "")
			c.want(t, "a/b")
			s.mustChange(t, mq.ExchangeDelete{Name: "x"})
			if e, ok := errors.AsType[*mq.Error](c.endReason()); !ok || e.Code != mq.NotFound {
				t.Errorf("the subscriber has ended with %v", c.endReason())
			}
		}
	})
}

func TestFanoutReceivesForwardedMessages(t *testing.T) {
	withAtomicCluster(t, func(t *testing.T, h *atomicCluster) {
		c, s := h.nodes[1].subscribe(t, "#", 1), h.nodes[0].open(t)
		s.mustChange(t,
			mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Durable: true, Args: args(arguments.DelayedType, "fanout")},
			mq.ExchangeBind{Source: "later", Destination: "amq.topic"},
			mq.QueueDeclare{Name: "dying", Durable: true, Args: args("x-message-ttl", int32(100), "x-dead-letter-exchange", "amq.topic", "x-dead-letter-routing-key", "dead.letter")})
		headers := func(t mq.Table) format.Properties { return format.Properties{Present: format.HasHeaders, Headers: t} }
		testMessage{"later", "a.b", headers(args(mqtt.Header, args("topic", "a.b")))}.mustPublish(t, s, "")
		testMessage{"later", "delayed", headers(args("x-delay", int32(2000)))}.mustPublish(t, s, "")
		testMessage{key: "dying"}.mustPublish(t, s, "")
		time.Sleep(3 * time.Second)
		d, _, err := h.worker.Get(t.Context(), "in", false)
		if err != nil {
			t.Fatal(err)
		}
		h.wantCommitted(h.commit(d, format.Encode("amq.topic", "committed", format.Properties{}, nil)))
		c.want(t, "a/b", "dead/letter", "delayed", "committed")
	})
}

func TestFullBufferAffectsOnlyStalledClients(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1).withNewestLevel(t)
		n, s := h.nodes[1], h.nodes[0].open(t)
		slow, lossy, strict := n.subscribe(t, "#", 1), n.subscribe(t, "#", 0), n.subscribe(t, "#", 1)
		topics := s.burst(t, 500, 1<<10, 1)
		for i := range 10 {
			time.Sleep(time.Second)
			if d, ok := slow.Next(true); !ok || d.Topic != topics[i] {
				t.Fatalf("message %d is %+v", i, d)
			}
		}
		slow.want(t, topics[10:]...)
		kept, stats := lossy.takeAll(), n.Fanout.Stats()
		if len(kept) == 0 || len(kept) > testQueuedBytes>>10 || !slices.Equal(kept, topics[:len(kept)]) || int(stats.Dropped) != len(topics)-len(kept) {
			t.Errorf("the stalled client with QoS 0 has %d messages: %+v", len(kept), stats)
		}
		if strict.want(t); strict.endReason() != mqtt.ErrQuotaExceeded || stats.Disconnected != 1 || stats.QueuedBytes != 0 {
			t.Errorf("the stalled client with QoS 1 has ended with %v: %+v", strict.endReason(), stats)
		}
		lossy.want(t, s.burst(t, 500, 1<<10, 0)...) // it has caught up, so it may exceed its limit again
	})
}

func TestBuffersStayWithinTheBudget(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		const limit = 128 << 10
		n := buildCluster(t, 1, 1, 0, func(_ int, o *Options) {
			o.Budget = budget.New(1 << 30)
			o.Budget.Override(budget.Deliveries, limit)
		}).withNewestLevel(t).nodes[0]
		for range 200 {
			n.subscribe(t, "#", 0)
		}
		var healthy mqtt.Subscriber
		var received []string
		healthy = n.open(t).OpenSubscriber(mqtt.SubscriberSpec{Exchange: "amq.topic", Queue: "q", MaxQueuedBytes: testQueuedBytes, Ready: func() {
			if got := n.Fanout.Stats().QueuedBytes; got > limit+16<<10 {
				t.Errorf("the buffers take %d bytes", got)
			}
			for d, ok := healthy.Next(true); ok; d, ok = healthy.Next(true) {
				received = append(received, d.Topic)
			}
		}})
		healthy.Subscribe(t.Context(), mqtt.Subscription{Filter: "#", QoS: 1})
		topics := n.open(t).burst(t, 500, 1<<10, 1)
		time.Sleep(2 * time.Second)
		if synctest.Wait(); !slices.Equal(received, topics) {
			t.Errorf("the healthy client has received %d of %d messages", len(received), len(topics))
		}
	})
}

func TestNoFilterFramesWithoutSubscribers(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := buildCluster(t, 2, 1, 0, func(_ int, o *Options) { o.Level = meta.LevelMQTT - 1 })
		frame := h.captureFrame(peer.FrameFilters, func() {
			c := h.nodes[0].open(t).OpenSubscriber(mqtt.SubscriberSpec{Exchange: "amq.topic", Queue: "q"})
			if c.Subscribe(t.Context(), mqtt.Subscription{Filter: "#"}) == nil {
				t.Error("a subscription is accepted below its feature level")
			}
			h.disconnect(h.nodes[0], h.nodes[1])
			h.reconnect(h.nodes[0], h.nodes[1])
			synctest.Wait()
		})
		if frame != nil {
			t.Errorf("an older node is sent %x", frame)
		}
	})
}

func TestMQTTPropertiesAreBounded(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		m := mqtt.Message{Topic: "a", UserProperties: slices.Repeat([]mqtt.UserProperty{{Value: strings.Repeat("a", 60000)}}, 20)}
		_, err := newCluster(t, 1, 1).withNewestLevel(t).nodes[0].open(t).Publish(t.Context(), new(m.Publish(m.Encode("amq.topic"))))
		if e, ok := errors.AsType[*mq.Error](err); !ok || e.Code != mq.PreconditionFailed {
			t.Errorf("got %v, want 406", err)
		}
	})
}
