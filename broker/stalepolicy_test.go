package broker

import (
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

// advanceTime advances simulated time and waits until all goroutines are idle.
func advanceTime(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (s *client) publishNumbers(t *testing.T, queue string, n int) (bodies []string) {
	t.Helper()
	acks := newConfirms()
	for i := range n {
		bodies = append(bodies, strconv.Itoa(i))
		s.mustPublish(t, queue, bodies[i], acks, uint64(i+1))
	}
	testwait.For(t, "confirms", func() bool { return acks.count() == n })
	return bodies
}

func (s *client) wantReady(t *testing.T, queue string, want uint32) {
	t.Helper()
	if got := s.readyCount(t, queue); got != want {
		t.Errorf("%s has %d messages, want %d", queue, got, want)
	}
}

// clearPolicyWithLag clears the policy of "q" while node 1 applies no metadata.
func (h *testCluster) clearPolicyWithLag(t *testing.T, policy ...any) (s *client, catchUp func()) {
	s = h.nodes[0].open(t)
	s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueDeclare{Name: "dead", Durable: true})
	h.administer(policyOf("^q$", policy...))
	catchUp = h.lag(mq.MetadataGroup, h.nodes[1])
	h.administer(meta.PolicyClear{VHost: "/", Name: "p"})
	return s, catchUp
}

func TestStaleLeaderIgnoresClearedLengthLimit(t *testing.T) {
	for _, limit := range []string{"max-length", "max-length-bytes"} {
		for _, lag := range []time.Duration{100 * time.Millisecond, time.Minute} {
			atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
				s, catchUp := h.clearPolicyWithLag(t, limit, int64(5))
				want := s.publishNumbers(t, "q", 100)
				h.setLeader(1, h.nodes[1])
				time.AfterFunc(lag, catchUp)
				s.wantReady(t, "q", 100)
				first := s.mustGet(t, "q")
				if got := string(first.Content.Body()); got != "0" || first.Redelivered {
					t.Errorf("the first message is %q, redelivered=%v; want 0, not redelivered", got, first.Redelivered)
				}
				advanceTime(lag + time.Second)
				if got := s.getAll(t, "q"); !slices.Equal(got, want[1:]) {
					t.Errorf("limit %s, metadata lag %v: the queue has %q, want all remaining messages", limit, lag, got)
				}
			})
		}
	}
}

func TestLengthLimitAppliedAfterConfirmation(t *testing.T) {
	atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		h.administer(policyOf("^q$", "max-length", int64(5)))
		h.setLeader(1, h.nodes[1])
		catchUp := h.lag(mq.MetadataGroup, h.nodes[1])
		s.mustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
		want := s.publishNumbers(t, "q", 100)
		advanceTime(time.Minute)
		catchUp()
		advanceTime(time.Second)
		if got := s.getAll(t, "q"); !slices.Equal(got, want[95:]) {
			t.Errorf("the queue has %q, want only the newest messages", got)
		}
	})
}

func TestStaleLeaderIgnoresClearedDeliveryLimit(t *testing.T) {
	atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, catchUp := h.clearPolicyWithLag(t, "delivery-limit", int64(0))
		h.setLeader(1, h.nodes[1])
		s.publishNumbers(t, "q", 2)
		s.settle(t, mq.Fail, s.mustGet(t, "q"))
		time.AfterFunc(100*time.Millisecond, catchUp)
		if got := s.getAll(t, "q"); !slices.Equal(got, []string{"0", "1"}) {
			t.Errorf("the queue has %q, want [0 1]", got)
		}
	})
}

func TestStaleLeaderIgnoresClearedDeadLetterPolicy(t *testing.T) {
	atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		s, catchUp := h.clearPolicyWithLag(t, "dead-letter-exchange", "", "dead-letter-routing-key", "dead")
		h.setLeader(1, h.nodes[1])
		s.publishAndReject(t, 1)
		advanceTime(100 * time.Millisecond)
		catchUp()
		h.awaitQEmpty(t)
		s.wantReady(t, "dead", 0)
	})
}

// The node with stale metadata is the consumer's home, the leader, or both.
func TestStaleNodeHonoursNewDeadLetterPolicy(t *testing.T) {
	for _, c := range []struct{ home, leader int }{{1, 0}, {0, 1}, {1, 1}} {
		atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
			s, consumer, in := h.nodes[2].open(t), h.nodes[c.home].open(t), newInbox()
			s.mustChange(t, mq.QueueDeclare{Name: "q", Durable: true}, mq.QueueDeclare{Name: "dead", Durable: true})
			h.setLeader(1, h.nodes[c.leader])
			consumer.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, in)
			catchUp := h.lag(mq.MetadataGroup, h.nodes[1])
			h.administer(policyOf("^q$", "dead-letter-exchange", "", "dead-letter-routing-key", "dead"))
			s.publishTo(t, "", "q", "rejected", -1)
			s.publishTo(t, "", "q", "expired", 1)
			testwait.For(t, "a delivery", func() bool { return len(in.all()) == 1 })
			advanceTime(10 * time.Millisecond)
			consumer.settle(t, mq.Discard, in.all()[0])
			advanceTime(5 * time.Second)
			catchUp()
			advanceTime(time.Second)
			s.wantReady(t, "dead", 2)
		})
	}
}

// changePolicyWithLag replaces the policy of "dead", which gets the dead letters of "q". Its leader, node 1,
// does not apply the change until catchUp.
func (h *testCluster) changePolicyWithLag(t *testing.T, before, after []any) (s *client, catchUp func()) {
	s = h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
	h.nodes[1].open(t).mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
	h.administer(policyOf("^dead$", before...))
	catchUp = h.lag(mq.MetadataGroup, h.nodes[1])
	h.administer(policyOf("^dead$", after...))
	return s, catchUp
}

func TestStaleLeaderHonoursRaisedLimit(t *testing.T) {
	for overflow, n := range map[string]int{"reject-publish": 600, "reject-publish-dlx": 3} {
		for _, lag := range []time.Duration{100 * time.Millisecond, time.Minute} {
			t.Run(overflow+"/"+lag.String(), func(t *testing.T) {
				atNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
					s, catchUp := h.changePolicyWithLag(t,
						[]any{"max-length", int64(1), "overflow", overflow, "dead-letter-exchange", "amq.fanout"},
						[]any{"max-length", int64(1000), "overflow", "reject-publish"})
					want := s.publishNumbers(t, "q", n)
					_, all := s.consumeUnacked(t, "q", n)
					s.settle(t, mq.Discard, all...)
					advanceTime(lag)
					catchUp()
					wantSameElements(t, s.getUntilIdle(t, "dead"), want)
				})
			})
		}
	}
}

// The leader of "q" can confirm its policies only after lag. The queue's arguments refuse the third message,
// and its policy, once confirmed, refuses the second.
func TestOnlyConfirmedPolicyRefuses(t *testing.T) {
	for lag, nAccepted := range map[time.Duration]int{100 * time.Millisecond: 1, time.Minute: 2} {
		atOldestAndNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
			s := h.nodes[0].open(t)
			s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: rejectPublishArgs(2)})
			h.administer(policyOf("^q$", "max-length", int64(1)))
			h.setLeader(1, h.nodes[1])
			catchUp := h.lag(mq.MetadataGroup, h.nodes[1])
			s.mustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
			time.AfterFunc(lag, catchUp)
			sent := s.publishNumbers(t, "q", 3)
			advanceTime(lag)
			if got := s.getAll(t, "q"); !slices.Equal(got, sent[:nAccepted]) {
				t.Errorf("metadata lag %v: the queue has %q, want %q", lag, got, sent[:nAccepted])
			}
		})
	}
}
