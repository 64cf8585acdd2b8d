package broker

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

type testMessage struct {
	exchange, key string
	properties    format.Properties
}

// publish publishes the message and waits for its confirm.
func (p testMessage) publish(t *testing.T, s *client, body string) (mq.Outcome, error) {
	t.Helper()
	acks := newConfirms()
	properties := format.AppendProperties(nil, p.properties)
	m := &mq.Publish{
		Content:      append(mq.NewContent(p.exchange, p.key, properties, len(body)), body...),
		ExpirationMs: -1, Confirm: acks,
	}
	o, err := s.Publish(t.Context(), m)
	s.Flush()
	if err == nil && o == mq.Pending {
		testwait.For(t, "confirm", func() bool { return acks.count() == 1 })
	}
	return o, err
}

func (p testMessage) mustPublish(t *testing.T, s *client, body string) mq.Outcome {
	t.Helper()
	o, err := p.publish(t, s, body)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func withHeaders(kv ...any) format.Properties {
	p := format.Properties{Present: format.HasHeaders}
	for i := 0; i < len(kv); i += 2 {
		p.Headers = append(p.Headers, mq.Field{Key: kv[i].(string), Value: kv[i+1]})
	}
	return p
}

// drain gets all messages of a queue.
func (s *client) drain(t *testing.T, queue string) (bodies []string, last mq.Content) {
	t.Helper()
	for {
		d, ok, err := s.Get(t.Context(), queue, true)
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			return bodies, last
		}
		bodies, last = append(bodies, string(d.Content.Body())), d.Content
	}
}

func TestHashExchangeConsistentAcrossNodes(t *testing.T) {
	for _, kind := range []string{"x-consistent-hash", "x-modulus-hash"} {
		t.Run(kind, func(t *testing.T) {
			h := newCluster(t, 3, 2)
			s := h.nodes[0].open(t)
			s.mustChange(t, mq.ExchangeDeclare{Name: "e", Type: kind})
			for i := range 4 {
				name := "q" + strconv.Itoa(i)
				s.mustChange(t, mq.QueueDeclare{Name: name, Durable: true}, mq.QueueBind{Queue: name, Exchange: "e", RoutingKey: "1"})
			}
			for _, n := range h.nodes {
				from := n.open(t)
				for i := range 40 {
					key := strconv.Itoa(i)
					if o := (testMessage{exchange: "e", key: key}).mustPublish(t, from, key); o != mq.Pending {
						t.Fatalf("key %s: %v, want Pending", key, o)
					}
				}
			}
			total := 0
			for i := range 4 {
				got, _ := s.drain(t, "q"+strconv.Itoa(i))
				slices.Sort(got)
				if len(got) == 0 || len(got)%3 != 0 || len(slices.Compact(slices.Clone(got))) != len(got)/3 {
					t.Errorf("queue q%d has %v, want three copies of each of its keys", i, got)
				}
				total += len(got)
			}
			if total != 120 {
				t.Errorf("%d messages of 120", total)
			}
		})
	}
}

// The route cache is keyed only by exchange and routing key.
func TestKeyIndependentRoutesNotCached(t *testing.T) {
	for _, c := range []struct {
		kind         string
		args         mq.Table
		propertiesOf func(i int) format.Properties
	}{
		{"x-random", nil, func(int) format.Properties { return format.Properties{} }},
		{"x-local-random", nil, func(int) format.Properties { return format.Properties{} }},
		{"x-consistent-hash", mq.Table{{Key: "hash-header", Value: "user"}}, func(i int) format.Properties { return withHeaders("user", int32(i)) }},
		{"x-consistent-hash", mq.Table{{Key: "hash-property", Value: "correlation_id"}}, func(i int) format.Properties {
			return format.Properties{Present: format.HasCorrelationID, CorrelationID: strconv.Itoa(i)}
		}},
		{"x-consistent-hash", mq.Table{{Key: "hash-property", Value: "timestamp"}}, func(i int) format.Properties {
			return format.Properties{Present: format.HasTimestamp, Timestamp: time.Unix(int64(i), 0).UTC()}
		}},
	} {
		t.Run(fmt.Sprint(c.kind, c.args), func(t *testing.T) {
			h := newCluster(t, 1, 1)
			s := h.nodes[0].open(t)
			// A direct exchange in front must not make the route cacheable.
			s.mustChange(t, mq.ExchangeDeclare{Name: "front", Type: "direct"}, mq.ExchangeDeclare{Name: "e", Type: c.kind, Args: c.args},
				mq.ExchangeBind{Source: "front", Destination: "e", RoutingKey: "k"})
			key := ""
			if c.kind == "x-consistent-hash" {
				key = "1"
			}
			for _, q := range []string{"a", "b"} {
				s.mustChange(t, mq.QueueDeclare{Name: q}, mq.QueueBind{Queue: q, Exchange: "e", RoutingKey: key})
			}
			for i := range 60 {
				testMessage{exchange: "front", key: "k", properties: c.propertiesOf(i)}.mustPublish(t, s, "")
			}
			a, _ := s.drain(t, "a")
			b, _ := s.drain(t, "b")
			if len(a)+len(b) != 60 || len(a) == 0 || len(b) == 0 {
				t.Errorf("the queues have %d and %d messages, want 60 in total and some in each", len(a), len(b))
			}
		})
	}
}

func TestLocalRandomPrefersLocalQueue(t *testing.T) {
	h := newCluster(t, 3, 3)
	s := []*client{h.nodes[0].open(t), h.nodes[1].open(t), h.nodes[2].open(t)}
	s[0].mustChange(t, mq.ExchangeDeclare{Name: "e", Type: "x-local-random"})
	for i := range 2 { // the third node has no local queue
		name := "mem" + strconv.Itoa(i)
		s[i].mustChange(t, mq.QueueDeclare{Name: name, Exclusive: true}, mq.QueueBind{Queue: name, Exchange: "e"})
	}
	for i := range 2 {
		for range 10 {
			testMessage{exchange: "e", key: "whatever"}.mustPublish(t, s[i], "")
		}
		if got, _ := s[i].drain(t, "mem"+strconv.Itoa(i)); len(got) != 10 {
			t.Errorf("node %d: the local queue has %d messages, want 10", i+1, len(got))
		}
	}
	if o := (testMessage{exchange: "e"}).mustPublish(t, s[2], ""); o != mq.Unroutable {
		t.Errorf("without a local queue: outcome = %v, want Unroutable", o)
	}
}

// A replicated queue is local on its leader's node, and reachable from every node.
func TestLocalRandomFallsBackToReplicatedQueue(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		h.awaitLeaders(t)
		leaderClient, followerClient := h.nodes[0].open(t), h.nodes[1].open(t)
		leaderClient.mustChange(t, mq.ExchangeDeclare{Name: "e", Type: "x-local-random"},
			mq.QueueDeclare{Name: "durable", Durable: true}, mq.QueueBind{Queue: "durable", Exchange: "e"})
		followerClient.mustChange(t, mq.QueueDeclare{Name: "memory"}, mq.QueueBind{Queue: "memory", Exchange: "e"})
		for range 5 {
			testMessage{exchange: "e"}.mustPublish(t, leaderClient, "")
			testMessage{exchange: "e"}.mustPublish(t, followerClient, "")
		}
		durable, _ := leaderClient.drain(t, "durable")
		memory, _ := followerClient.drain(t, "memory")
		if len(durable) != 5 || len(memory) != 5 {
			t.Errorf("got %d and %d, want 5 each", len(durable), len(memory))
		}
		h.setLeader(1, h.nodes[1])
		h.nodes[0].drainInbox()
		if o := (testMessage{exchange: "e"}).mustPublish(t, leaderClient, ""); o != mq.Pending {
			t.Errorf("after the leader moved away: %v, want Pending", o)
		}
	})
}
