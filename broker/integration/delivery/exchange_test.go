package delivery

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
	"warren/mq/basic"
)

func TestHashExchangeConsistentAcrossNodes(t *testing.T) {
	for _, kind := range []string{"x-consistent-hash", "x-modulus-hash"} {
		t.Run(kind, func(t *testing.T) {
			h := brokertest.NewCluster(t, 3, 2)
			s := h.Nodes[0].Connect(t)
			s.MustChange(t, mq.ExchangeDeclare{Name: "e", Type: kind})
			for i := range 4 {
				name := "q" + strconv.Itoa(i)
				s.MustChange(t, mq.QueueDeclare{Name: name, Durable: true}, mq.QueueBind{Queue: name, Exchange: "e", RoutingKey: "1"})
			}
			for _, n := range h.Nodes {
				from := n.Connect(t)
				for i := range 40 {
					key := strconv.Itoa(i)
					if o := (brokertest.Message{Exchange: "e", Key: key}).MustPublish(t, from, key); o != mq.Pending {
						t.Fatalf("key %s: %v, want Pending", key, o)
					}
				}
			}
			total := 0
			for i := range 4 {
				got, _ := s.Drain(t, "q"+strconv.Itoa(i))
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
		propertiesOf func(i int) basic.Properties
	}{
		{"x-random", nil, func(int) basic.Properties { return basic.Properties{} }},
		{"x-local-random", nil, func(int) basic.Properties { return basic.Properties{} }},
		{"x-consistent-hash", mq.Table{{Key: "hash-header", Value: "user"}}, func(i int) basic.Properties { return brokertest.WithHeaders("user", int32(i)) }},
		{"x-consistent-hash", mq.Table{{Key: "hash-property", Value: "correlation_id"}}, func(i int) basic.Properties {
			return basic.Properties{Present: basic.HasCorrelationID, CorrelationID: strconv.Itoa(i)}
		}},
		{"x-consistent-hash", mq.Table{{Key: "hash-property", Value: "timestamp"}}, func(i int) basic.Properties {
			return basic.Properties{Present: basic.HasTimestamp, Timestamp: time.Unix(int64(i), 0).UTC()}
		}},
	} {
		t.Run(fmt.Sprint(c.kind, c.args), func(t *testing.T) {
			h := brokertest.NewCluster(t, 1, 1)
			s := h.Nodes[0].Connect(t)
			// A direct exchange in front must not make the route cacheable.
			s.MustChange(t, mq.ExchangeDeclare{Name: "front", Type: "direct"}, mq.ExchangeDeclare{Name: "e", Type: c.kind, Args: c.args},
				mq.ExchangeBind{Source: "front", Destination: "e", RoutingKey: "k"})
			key := ""
			if c.kind == "x-consistent-hash" {
				key = "1"
			}
			for _, q := range []string{"a", "b"} {
				s.MustChange(t, mq.QueueDeclare{Name: q}, mq.QueueBind{Queue: q, Exchange: "e", RoutingKey: key})
			}
			for i := range 60 {
				brokertest.Message{Exchange: "front", Key: "k", Properties: c.propertiesOf(i)}.MustPublish(t, s, "")
			}
			a, _ := s.Drain(t, "a")
			b, _ := s.Drain(t, "b")
			if len(a)+len(b) != 60 || len(a) == 0 || len(b) == 0 {
				t.Errorf("the queues have %d and %d messages, want 60 in total and some in each", len(a), len(b))
			}
		})
	}
}

func TestLocalRandomPrefersLocalQueue(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 3)
	s := []*brokertest.Client{h.Nodes[0].Connect(t), h.Nodes[1].Connect(t), h.Nodes[2].Connect(t)}
	s[0].MustChange(t, mq.ExchangeDeclare{Name: "e", Type: "x-local-random"})
	for i := range 2 { // the third node has no local queue
		name := "mem" + strconv.Itoa(i)
		s[i].MustChange(t, mq.QueueDeclare{Name: name, Exclusive: true}, mq.QueueBind{Queue: name, Exchange: "e"})
	}
	for i := range 2 {
		for range 10 {
			brokertest.Message{Exchange: "e", Key: "whatever"}.MustPublish(t, s[i], "")
		}
		if got, _ := s[i].Drain(t, "mem"+strconv.Itoa(i)); len(got) != 10 {
			t.Errorf("node %d: the local queue has %d messages, want 10", i+1, len(got))
		}
	}
	if o := (brokertest.Message{Exchange: "e"}).MustPublish(t, s[2], ""); o != mq.Unroutable {
		t.Errorf("without a local queue: outcome = %v, want Unroutable", o)
	}
}

// A replicated queue is local on its leader's node, and reachable from every node.
func TestLocalRandomFallsBackToReplicatedQueue(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		h.AwaitLeaders(t)
		leaderClient, followerClient := h.Nodes[0].Connect(t), h.Nodes[1].Connect(t)
		leaderClient.MustChange(t, mq.ExchangeDeclare{Name: "e", Type: "x-local-random"},
			mq.QueueDeclare{Name: "durable", Durable: true}, mq.QueueBind{Queue: "durable", Exchange: "e"})
		followerClient.MustChange(t, mq.QueueDeclare{Name: "memory"}, mq.QueueBind{Queue: "memory", Exchange: "e"})
		for range 5 {
			brokertest.Message{Exchange: "e"}.MustPublish(t, leaderClient, "")
			brokertest.Message{Exchange: "e"}.MustPublish(t, followerClient, "")
		}
		durable, _ := leaderClient.Drain(t, "durable")
		memory, _ := followerClient.Drain(t, "memory")
		if len(durable) != 5 || len(memory) != 5 {
			t.Errorf("got %d and %d, want 5 each", len(durable), len(memory))
		}
		h.SetLeader(1, h.Nodes[1])
		h.Nodes[0].DrainInbox()
		if o := (brokertest.Message{Exchange: "e"}).MustPublish(t, leaderClient, ""); o != mq.Pending {
			t.Errorf("after the leader moved away: %v, want Pending", o)
		}
	})
}
