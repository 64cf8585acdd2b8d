package broker

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

// elapse lets simulated time pass, and waits for the work that it has caused.
func elapse(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// fillQueue declares the durable queue "q", and publishes n messages to it.
func (s *client) fillQueue(t *testing.T, n int, arguments mq.Table) {
	t.Helper()
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: arguments})
	s.publishConfirmed(t, n)
}

// publishConfirmed publishes n messages to "q", and returns how many were accepted.
func (s *client) publishConfirmed(t *testing.T, n int) (accepted int) {
	t.Helper()
	c := newConfirms()
	for i := range n {
		s.mustPublish(t, "q", "m", c, uint64(i+1))
	}
	testwait.For(t, "the confirms", func() bool { return c.count() == n })
	for i := range n {
		if c.outcome(uint64(i+1)) == mq.Confirmed {
			accepted++
		}
	}
	return accepted
}

func TestDeliveryRateIsSharedAndSavesNoBurst(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		h.raiseLevel(t)
		h.nodes[0].open(t).fillQueue(t, 500, args("x-max-delivery-rate", int32(50)))
		elapse(time.Minute)
		in := newInbox()
		for _, n := range h.nodes {
			n.open(t).mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		}
		elapse(2 * time.Second)
		if n := len(in.all()); n < 100 || n > 106 {
			t.Errorf("%d deliveries in 2 s at 50 a second", n)
		}
	})
}

func TestDeliveryRateHoldsAcrossFailovers(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		h.raiseLevel(t)
		s, in := h.nodes[0].open(t), newInbox()
		s.fillQueue(t, 500, args("x-max-delivery-rate", int32(50)))
		start := time.Now()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		for i := range 10 {
			elapse(200 * time.Millisecond)
			h.setLeader(1, h.nodes[(i+1)%3])
		}
		if n, elapsed := float64(len(in.all())), time.Since(start); n < 80 || n > 50*elapsed.Seconds()+6 {
			t.Errorf("%v deliveries in %v at 50 a second", n, elapsed)
		}
	})
}

func TestGetsAndConsumersTakeTurnsAtTheRate(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		h.raiseLevel(t)
		s, in := h.nodes[1].open(t), newInbox()
		s.fillQueue(t, 100, args("x-max-delivery-rate", int32(1)))
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		start := time.Now()
		for range 10 {
			if _, found, err := s.Get(t.Context(), "q", true); err != nil || !found {
				t.Fatalf("get: %v, %v", found, err)
			}
		}
		if n, elapsed := len(in.all()), time.Since(start); n < 9 || n > 11 || elapsed < 18*time.Second {
			t.Errorf("the consumer got %d messages during 10 gets, which took %v", n, elapsed)
		}
	})
}

// A get that outlasts its client's deadline would close the channel, and still take a token.
func TestManyGetsDoNotTimeOutAtTheRate(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		h.raiseLevel(t)
		s := h.nodes[1].open(t)
		s.fillQueue(t, 200, args("x-max-delivery-rate", int32(1)))
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		var wg sync.WaitGroup
		var found, failed atomic.Int32
		for range 50 {
			poller := h.nodes[1].open(t)
			wg.Go(func() {
				if _, ok, err := poller.Get(ctx, "q", false); err != nil {
					failed.Add(1)
				} else if ok {
					found.Add(1)
				}
			})
		}
		if wg.Wait(); failed.Load() > 0 || found.Load() < 5 {
			t.Errorf("of 50 gets, %d failed and %d found a message", failed.Load(), found.Load())
		}
	})
}

func TestDeliveryRateFollowsPolicies(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 2, 1)
		h.raiseLevel(t)
		s, in := h.nodes[1].open(t), newInbox()
		s.fillQueue(t, 300, nil)
		h.administer(policyOf("^q$", "max-delivery-rate", int64(1)))
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		expectInOneSecond := func(low, high int) {
			t.Helper()
			before := len(in.all())
			elapse(time.Second)
			if n := len(in.all()) - before; n < low || n > high {
				t.Errorf("%d deliveries in a second, want %d to %d", n, low, high)
			}
		}
		expectInOneSecond(0, 2)
		h.administer(policyOf("^q$", "max-delivery-rate", int64(100)))
		expectInOneSecond(95, 111)
		operator := policyOf("^q$", "max-delivery-rate", int64(10))
		operator.Operator = true
		h.administer(operator)
		expectInOneSecond(9, 12)
		h.administer(meta.PolicyClear{VHost: "/", Name: operator.Name})
		h.administer(meta.PolicyClear{VHost: "/", Name: operator.Name, Operator: true})
		testwait.For(t, "the rest", func() bool { return len(in.all()) == 300 })
	})
}

// A consumer's credit must not count as room in the queue while the rate keeps it from taking messages.
func TestLengthLimitHoldsBehindDeliveryRate(t *testing.T) {
	for _, overflow := range []string{"drop-head", "reject-publish"} {
		runSimulated(t, func(t *testing.T) {
			h := newCluster(t, 2, 1)
			h.raiseLevel(t)
			s := h.nodes[1].open(t)
			s.fillQueue(t, 0, args("x-max-delivery-rate", int32(1), "x-max-length", int32(5), "x-overflow", overflow))
			s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, newInbox())
			s.publishConfirmed(t, 50)
			if n := s.readyCount(t, "q"); n > 5 {
				t.Errorf("%s: %d messages are ready", overflow, n)
			}
		})
	}
}

// An older build has stored the values without checking them.
func TestInvalidStoredDeliveryRateIsNoLimit(t *testing.T) {
	for _, value := range []any{int64(0), int64(-1), "fast", 0.5} {
		runSimulated(t, func(t *testing.T) {
			h := newCluster(t, 1, 1)
			declare := meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1, Args: args("x-max-delivery-rate", value)}
			if _, err := h.nodes[0].Propose(t.Context(), declare, policyOf("^q$", "max-delivery-rate", value)); err != nil {
				t.Fatal(err)
			}
			h.raiseLevel(t)
			s, in := h.nodes[0].open(t), newInbox()
			s.publishConfirmed(t, 20)
			s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
			in.expectDeliveries(t, 20)
		})
	}
}

func TestDeliveryRateIsRefusedBelowItsLevel(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := newCluster(t, 1, 1).nodes[0]
		_, declareErr := n.open(t).Change(t.Context(), mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-max-delivery-rate", int32(1))})
		_, policyErr := n.Operator().Administer(t.Context(), policyOf("^q$", "max-delivery-rate", int64(1)))
		for _, err := range []error{declareErr, policyErr} {
			if err == nil || !strings.Contains(err.Error(), "max-delivery-rate needs feature level 18") {
				t.Errorf("got %v", err)
			}
		}
	})
}
