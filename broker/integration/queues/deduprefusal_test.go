package queues

import (
	"slices"
	"strings"
	"testing"

	"warren/broker/brokertest"
	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// declareFullQueueBehindDedup declares the full queue "q" and binds it to the deduplicating exchange "once".
// It also binds the queue "near", which is in the group of "q", and the queue "far". Dead letters go to
// "dead".
func declareFullQueueBehindDedup(t *testing.T, h *brokertest.Cluster, durable bool, extraArgs ...any) *brokertest.Client {
	t.Helper()
	s := h.Nodes[0].Connect(t)
	s.MustChange(t, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: brokertest.Args(arguments.CacheSize, int32(10))},
		mq.QueueDeclare{Name: "q", Durable: durable, Args: brokertest.Args(append(extraArgs, "x-max-length", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")...)},
		mq.QueueDeclare{Name: "near", Durable: durable}, mq.QueueDeclare{Name: "dead", Durable: true})
	h.Nodes[1].Connect(t).MustDeclare(t, mq.QueueDeclare{Name: "far", Durable: true})
	for _, q := range []string{"q", "near", "far"} {
		s.MustChange(t, mq.QueueBind{Queue: q, Exchange: "once"})
	}
	s.PublishTo(t, "", "q", "filler", -1)
	return s
}

// publishWithDedupKey publishes a message with the deduplication key "k" to "once", and checks its outcome.
func publishWithDedupKey(t *testing.T, s *brokertest.Client, body string, want mq.Outcome) {
	t.Helper()
	acks := brokertest.NewConfirms()
	properties := basic.Append(nil, basic.Properties{Present: basic.HasHeaders, Headers: brokertest.Args(format.DedupHeader, "k")})
	content := append(mq.NewContent("once", "", properties, len(body)), body...)
	if o, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: -1, Confirm: acks, Tag: 1}); err != nil || o != mq.Pending {
		t.Fatalf("publish: %v, %v", o, err)
	}
	s.Flush()
	testwait.For(t, "the confirm", func() bool { return acks.Count() == 1 })
	if got := acks.Outcome(1); got != want {
		t.Fatalf("the outcome is %v, want %v", got, want)
	}
}

func TestRefusedDedupMessageRetryEnqueuedOnce(t *testing.T) {
	for _, overflow := range []string{"reject-publish", "reject-publish-dlx"} {
		for name, c := range map[string]struct {
			transient, queueDeduplicates, failover bool
			bytes                                  int
		}{
			"durable":          {},
			"transient":        {transient: true},
			"filtering queue":  {queueDeduplicates: true},
			"after a failover": {failover: true},
			"message in parts": {bytes: 2 * outbox.PartBytes},
		} {
			t.Run(overflow+", "+name, func(t *testing.T) {
				brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
					s := declareFullQueueBehindDedup(t, h, !c.transient, "x-overflow", overflow, arguments.DedupExchange, c.queueDeduplicates)
					body := "m" + strings.Repeat(".", c.bytes)
					publishWithDedupKey(t, s, body, mq.Refused)
					if overflow == "reject-publish-dlx" {
						testwait.For(t, "the dead letter", func() bool { return s.ReadyCount(t, "dead") == 1 })
					}
					if c.failover {
						h.SetLeader(h.GroupOf("q"), h.Nodes[2])
					}
					s.MustGet(t, "q")
					publishWithDedupKey(t, s, body, mq.Confirmed)
					s.WantReady(t, "q", 1)
					s.MustGet(t, "q")
					publishWithDedupKey(t, s, "duplicate", mq.Confirmed)
					s.WantReady(t, "q", 0)
					for _, q := range []string{"near", "far"} {
						if got := s.GetAll(t, q); !slices.Equal(got, []string{body}) {
							t.Errorf("%s has %d messages, want the first attempt", q, len(got))
						}
					}
				})
			})
		}
	}
}

func TestRefusedKeyIsReleased(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s := declareFullQueueBehindDedup(t, h, true, "x-overflow", "reject-publish-dlx")
		publishWithDedupKey(t, s, "m", mq.Refused)
		s.MustGet(t, "q")
		publishWithDedupKey(t, s, "m", mq.Confirmed)
		s.WantReady(t, "q", 1)
	})
}

func TestRefusedDeadLetterReleasesDedupKey(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s := declareFullQueueBehindDedup(t, h, true, "x-overflow", "reject-publish-dlx")
		s.MustDeclare(t, mq.QueueDeclare{Name: "source", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "once")})
		s.PublishWithHeaders(t, "", "source", "letter", brokertest.Args(format.DedupHeader, "k"))
		s.MustSettle(t, mq.Discard, s.MustGet(t, "source"))
		testwait.For(t, "the end of the handover", func() bool {
			st, err := h.Nodes[0].Stat(t.Context(), h.Nodes[0].View().Queue("/", "source"))
			return err == nil && st == peer.QueueStat{} && s.ReadyCount(t, "dead") > 0
		})
		s.MustGet(t, "q")
		publishWithDedupKey(t, s, "m", mq.Confirmed)
		if got := s.GetAll(t, "q"); !slices.Equal(got, []string{"m"}) {
			t.Errorf("queue q has %q, want [m]", got)
		}
		s.WantReady(t, "dead", 1)
	})
}
