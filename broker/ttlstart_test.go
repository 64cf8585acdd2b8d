package broker

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"warren/mq"
	"warren/mq/format"
)

const slowCommit = 300 * time.Millisecond

// newSlowQueue declares "q" in a group whose commits take slowCommit.
func newSlowQueue(t *testing.T, arguments ...any) (*testCluster, *client) {
	h := newCluster(t, 3, 1).withNewestLevel(t)
	s := h.nodes[1].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args(arguments...)})
	h.setCommitDelay(1, slowCommit)
	return h, s
}

func TestWaitingConsumerGetsMessagesWithTTLShorterThanCommit(t *testing.T) {
	const messages = 5
	queueTTL := []any{"x-message-ttl", int32(1)}
	publish := func(t *testing.T, s *client) { s.mustPublish(t, "q", "m", nil, 0) }
	for name, c := range map[string]struct {
		arguments []any
		send      func(*testing.T, *client)
	}{
		"queue TTL":  {queueTTL, publish},
		"priorities": {append([]any{"x-max-priority", int32(5)}, queueTTL...), publish},
		"keys":       {append([]any{"x-group-header", "key"}, queueTTL...), publish},
		"rate limit": {append([]any{"x-max-delivery-rate", int32(1000)}, queueTTL...), publish},
		"expiration": {nil, func(t *testing.T, s *client) {
			content := format.Encode("", "q", format.Properties{Present: format.HasExpiration, Expiration: "1"}, nil)
			if _, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: 1}); err != nil {
				t.Fatal(err)
			}
		}},
		"dead letters": {queueTTL, func(t *testing.T, s *client) {
			s.mustDeclare(t, mq.QueueDeclare{Name: "source", Durable: true, Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q")})
			s.publishTo(t, "", "source", "m", 0)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				_, s := newSlowQueue(t, c.arguments...)
				in := newInbox()
				s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
				for range messages {
					c.send(t, s)
					s.Flush()
					time.Sleep(slowCommit / 3)
				}
				time.Sleep(20 * slowCommit)
				synctest.Wait()
				if n := len(in.all()); n != messages {
					t.Errorf("%d deliveries, want %d", n, messages)
				}
			})
		})
	}
}

func TestTTLStartsAtCommit(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h, s := newSlowQueue(t, "x-message-ttl", int32(200))
		s.publishTo(t, "", "q", "m", -1)
		for _, want := range []uint64{0, 1} {
			time.Sleep(110 * time.Millisecond)
			synctest.Wait()
			if n := h.nodes[0].Shard(1).Stats().Expired; n != want {
				t.Fatalf("%d messages have expired, want %d", n, want)
			}
		}
	})
}

func TestMessageDoesNotExpireWhileGetAwaitsCommit(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		_, s := newSlowQueue(t, "x-message-ttl", int32(200))
		s.publishAll(t, "", "q", "asked for in time", "asked for too late")
		if got := s.getAll(t, "q"); !slices.Equal(got, []string{"asked for in time"}) {
			t.Errorf("got %q, want only the first message", got)
		}
	})
}

func TestShortTTLExpiresBeyondPrefetch(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h, s := newSlowQueue(t, "x-message-ttl", int32(1))
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
		s.publishAll(t, "", "q", "a", "b", "c")
		time.Sleep(5 * slowCommit)
		synctest.Wait()
		if delivered, expired := len(in.all()), h.nodes[0].Shard(1).Stats().Expired; delivered != 1 || expired != 2 {
			t.Errorf("%d delivered and %d expired, want 1 and 2", delivered, expired)
		}
	})
}

func TestZeroTTLBehindHeadIsNotDeliveredLater(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		_, s := newSlowQueue(t)
		s.publishTo(t, "", "q", "head", -1)
		s.publishTo(t, "", "q", "now or never", 0)
		s.publishTo(t, "", "q", "last", -1)
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		in.wantInOrder(t, "head", "last")
	})
}

func TestMessagesWithZeroTTLDoNotFillQueue(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		_, s := newSlowQueue(t, "x-message-ttl", int32(0), "x-max-length", int32(1), "x-overflow", "reject-publish")
		if got := s.publishAll(t, "", "q", "a", "b"); !slices.Equal(got, []mq.Outcome{mq.Confirmed, mq.Confirmed}) {
			t.Errorf("outcomes %v, want two confirms", got)
		}
	})
}

func TestGetDoesNotCountExpiredSuccessors(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		_, s := newSlowQueue(t)
		s.publishTo(t, "", "q", "head", -1)
		s.publishTo(t, "", "q", "expired", 0)
		if n := s.mustGet(t, "q").Remaining; n != 0 {
			t.Errorf("%d messages remain, want 0", n)
		}
	})
}
