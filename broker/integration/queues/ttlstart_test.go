package queues

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

func TestWaitingConsumerGetsMessagesWithTTLShorterThanCommit(t *testing.T) {
	const messages = 5
	queueTTL := []any{"x-message-ttl", int32(1)}
	publish := func(t *testing.T, s *brokertest.Client) { s.MustPublish(t, "q", "m", nil, 0) }
	for name, c := range map[string]struct {
		arguments []any
		send      func(*testing.T, *brokertest.Client)
	}{
		"queue TTL":  {queueTTL, publish},
		"priorities": {append([]any{"x-max-priority", int32(5)}, queueTTL...), publish},
		"keys":       {append([]any{"x-group-header", "key"}, queueTTL...), publish},
		"rate limit": {append([]any{"x-max-delivery-rate", int32(1000)}, queueTTL...), publish},
		"expiration": {nil, func(t *testing.T, s *brokertest.Client) {
			content := format.Encode("", "q", basic.Properties{Present: basic.HasExpiration, Expiration: "1"}, nil)
			if _, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: 1}); err != nil {
				t.Fatal(err)
			}
		}},
		"dead letters": {queueTTL, func(t *testing.T, s *brokertest.Client) {
			s.MustDeclare(t, mq.QueueDeclare{Name: "source", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q")})
			s.PublishTo(t, "", "source", "m", 0)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				_, s := brokertest.NewSlowQueue(t, c.arguments...)
				in := brokertest.NewInbox()
				s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
				for range messages {
					c.send(t, s)
					s.Flush()
					time.Sleep(brokertest.SlowCommit / 3)
				}
				time.Sleep(20 * brokertest.SlowCommit)
				synctest.Wait()
				if n := len(in.All()); n != messages {
					t.Errorf("%d deliveries, want %d", n, messages)
				}
			})
		})
	}
}

func TestTTLStartsAtCommit(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h, s := brokertest.NewSlowQueue(t, "x-message-ttl", int32(200))
		s.PublishTo(t, "", "q", "m", -1)
		for _, want := range []uint64{0, 1} {
			time.Sleep(110 * time.Millisecond)
			synctest.Wait()
			if n := h.Nodes[0].Shard(1).Stats().Expired; n != want {
				t.Fatalf("%d messages have expired, want %d", n, want)
			}
		}
	})
}

func TestMessageDoesNotExpireWhileGetAwaitsCommit(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		_, s := brokertest.NewSlowQueue(t, "x-message-ttl", int32(200))
		s.PublishAll(t, "", "q", "asked for in time", "asked for too late")
		if got := s.GetAll(t, "q"); !slices.Equal(got, []string{"asked for in time"}) {
			t.Errorf("got %q, want only the first message", got)
		}
	})
}

func TestShortTTLExpiresBeyondPrefetch(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h, s := brokertest.NewSlowQueue(t, "x-message-ttl", int32(1))
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.PublishAll(t, "", "q", "a", "b", "c")
		time.Sleep(5 * brokertest.SlowCommit)
		synctest.Wait()
		if delivered, expired := len(in.All()), h.Nodes[0].Shard(1).Stats().Expired; delivered != 1 || expired != 2 {
			t.Errorf("%d delivered and %d expired, want 1 and 2", delivered, expired)
		}
	})
}

func TestZeroTTLBehindHeadIsNotDeliveredLater(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		_, s := brokertest.NewSlowQueue(t)
		s.PublishTo(t, "", "q", "head", -1)
		s.PublishTo(t, "", "q", "now or never", 0)
		s.PublishTo(t, "", "q", "last", -1)
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		in.WantInOrder(t, "head", "last")
	})
}

func TestMessagesWithZeroTTLDoNotFillQueue(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		_, s := brokertest.NewSlowQueue(t, "x-message-ttl", int32(0), "x-max-length", int32(1), "x-overflow", "reject-publish")
		if got := s.PublishAll(t, "", "q", "a", "b"); !slices.Equal(got, []mq.Outcome{mq.Confirmed, mq.Confirmed}) {
			t.Errorf("outcomes %v, want two confirms", got)
		}
	})
}

func TestGetDoesNotCountExpiredSuccessors(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		_, s := brokertest.NewSlowQueue(t)
		s.PublishTo(t, "", "q", "head", -1)
		s.PublishTo(t, "", "q", "expired", 0)
		if n := s.MustGet(t, "q").Remaining; n != 0 {
			t.Errorf("%d messages remain, want 0", n)
		}
	})
}

// Each case publishes messages after pauses, in ms. Their commits take no time, or all end at the given time.
func TestDeadLettersOfOneTTLKeepTheirOrder(t *testing.T) {
	type message struct{ pauseMs, ttlMs int64 }
	for name, c := range map[string]struct {
		messages []message
		commitMs int64
		want     []string
	}{
		"behind a TTL that started late": {[]message{{0, 700}, {340, 350}, {10, 700}, {10, 350}}, 690, []string{"1", "3", "0", "2"}},
		"behind an almost equal expiry":  {[]message{{0, 700}, {310, 350}, {0, 700}, {10, 350}}, 0, []string{"0", "1", "3", "2"}},
		"with a single long TTL":         {[]message{{0, 10_000}, {60, 10_000}}, 150, []string{"0", "1"}},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 3, 1)
				s := h.Nodes[1].Connect(t)
				s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
				s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
				if c.commitMs > 0 {
					time.AfterFunc(mq.Duration(c.commitMs), h.DelayCommit(t, 1))
				}

				for i, m := range c.messages {
					time.Sleep(mq.Duration(m.pauseMs))
					content := format.Encode("", "q", basic.Properties{Present: basic.HasExpiration, Expiration: fmt.Sprint(m.ttlMs)}, fmt.Append(nil, i))
					if _, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: m.ttlMs}); err != nil {
						t.Fatal(err)
					}
					s.Flush()
				}

				brokertest.AdvanceTime(11 * time.Second)
				if got := s.GetAll(t, "dead"); !slices.Equal(got, c.want) {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}
