package broker

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/format"
)

// declareFullQueueBehindDedup declares the full queue "q" and binds it to the deduplicating exchange "once".
// It also binds the queue "near", which is in the group of "q", and the queue "far". Dead letters go to
// "dead".
func (h *testCluster) declareFullQueueBehindDedup(t *testing.T, durable bool, extraArgs ...any) *client {
	t.Helper()
	s := h.nodes[0].open(t)
	s.mustChange(t, mq.ExchangeDeclare{Name: "once", Type: arguments.DedupExchange, Args: args(arguments.CacheSize, int32(10))},
		mq.QueueDeclare{Name: "q", Durable: durable, Args: args(append(extraArgs, "x-max-length", int32(1), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")...)},
		mq.QueueDeclare{Name: "near", Durable: durable}, mq.QueueDeclare{Name: "dead", Durable: true})
	h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "far", Durable: true})
	for _, q := range []string{"q", "near", "far"} {
		s.mustChange(t, mq.QueueBind{Queue: q, Exchange: "once"})
	}
	s.publishTo(t, "", "q", "filler", -1)
	return s
}

// publishWithDedupKey publishes a message with the deduplication key "k" to "once", and checks its outcome.
func (s *client) publishWithDedupKey(t *testing.T, body string, want mq.Outcome) {
	t.Helper()
	acks := newConfirms()
	properties := format.AppendProperties(nil, format.Properties{Present: format.HasHeaders, Headers: args(format.DedupHeader, "k")})
	content := append(mq.NewContent("once", "", properties, len(body)), body...)
	if o, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: -1, Confirm: acks, Tag: 1}); err != nil || o != mq.Pending {
		t.Fatalf("publish: %v, %v", o, err)
	}
	s.Flush()
	testwait.For(t, "the confirm", func() bool { return acks.count() == 1 })
	if got := acks.outcome(1); got != want {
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
				atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
					s := h.declareFullQueueBehindDedup(t, !c.transient, "x-overflow", overflow, arguments.DedupExchange, c.queueDeduplicates)
					body := "m" + strings.Repeat(".", c.bytes)
					s.publishWithDedupKey(t, body, mq.Refused)
					if overflow == "reject-publish-dlx" {
						testwait.For(t, "the dead letter", func() bool { return s.readyCount(t, "dead") == 1 })
					}
					if c.failover {
						h.setLeader(h.groupOf("q"), h.nodes[2])
					}
					s.mustGet(t, "q")
					s.publishWithDedupKey(t, body, mq.Confirmed)
					s.wantReady(t, "q", 1)
					s.mustGet(t, "q")
					s.publishWithDedupKey(t, "duplicate", mq.Confirmed)
					s.wantReady(t, "q", 0)
					for _, q := range []string{"near", "far"} {
						if got := s.getAll(t, q); !slices.Equal(got, []string{body}) {
							t.Errorf("%s has %d messages, want the first attempt", q, len(got))
						}
					}
				})
			})
		}
	}
}

// Older replicas remember a refused key, and cannot read an entry that releases it.
func TestRefusedKeyReleasedOnlyAtFeatureLevel(t *testing.T) {
	for level, want := range map[int]uint32{meta.LevelRefusals - 1: 0, meta.LevelRefusals: 1} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := buildCluster(t, 3, 2, 0, func(_ int, o *Options) { o.Level = level }).withNewestLevel(t)
				h.awaitLeaders(t)
				s := h.declareFullQueueBehindDedup(t, true, "x-overflow", "reject-publish-dlx")
				s.publishWithDedupKey(t, "m", mq.Refused)
				s.mustGet(t, "q")
				s.publishWithDedupKey(t, "m", mq.Confirmed)
				s.wantReady(t, "q", want)
			})
		})
	}
}

func TestRefusedDeadLetterReleasesDedupKey(t *testing.T) {
	atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s := h.declareFullQueueBehindDedup(t, true, "x-overflow", "reject-publish-dlx")
		s.mustDeclare(t, mq.QueueDeclare{Name: "source", Durable: true, Args: args("x-dead-letter-exchange", "once")})
		s.publishWithHeaders(t, "", "source", "letter", args(format.DedupHeader, "k"))
		s.settle(t, mq.Discard, s.mustGet(t, "source"))
		testwait.For(t, "the end of the handover", func() bool {
			st, err := h.nodes[0].Stat(t.Context(), h.nodes[0].View().Queue("/", "source"))
			return err == nil && st == peer.QueueStat{} && s.readyCount(t, "dead") > 0
		})
		s.mustGet(t, "q")
		s.publishWithDedupKey(t, "m", mq.Confirmed)
		if got := s.getAll(t, "q"); !slices.Equal(got, []string{"m"}) {
			t.Errorf("queue q has %q, want [m]", got)
		}
		s.wantReady(t, "dead", 1)
	})
}
