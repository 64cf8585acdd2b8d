package delivery

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

// fillQueue declares the durable queue "q", and publishes n messages to it.
func fillQueue(t *testing.T, s *brokertest.Client, n int, arguments mq.Table) {
	t.Helper()
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: arguments})
	publishConfirmed(t, s, n)
}

// publishConfirmed publishes n messages to "q", and returns how many were accepted.
func publishConfirmed(t *testing.T, s *brokertest.Client, n int) (accepted int) {
	t.Helper()
	c := brokertest.NewConfirms()
	for i := range n {
		s.MustPublish(t, "q", "m", c, uint64(i+1))
	}
	testwait.For(t, "the confirms", func() bool { return c.Count() == n })
	for i := range n {
		if c.Outcome(uint64(i+1)) == mq.Confirmed {
			accepted++
		}
	}
	return accepted
}

func TestDeliveryRateIsSharedAndSavesNoBurst(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		fillQueue(t, h.Nodes[0].Connect(t), 500, brokertest.Args("x-max-delivery-rate", int32(50)))
		brokertest.AdvanceTime(time.Minute)
		in := brokertest.NewInbox()
		for _, n := range h.Nodes {
			n.Connect(t).MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		}
		brokertest.AdvanceTime(2 * time.Second)
		if n := len(in.All()); n < 100 || n > 106 {
			t.Errorf("%d deliveries in 2 s at 50 a second", n)
		}
	})
}

func TestDeliveryRateHoldsAcrossFailovers(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
		fillQueue(t, s, 500, brokertest.Args("x-max-delivery-rate", int32(50)))
		start := time.Now()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		for i := range 10 {
			brokertest.AdvanceTime(200 * time.Millisecond)
			h.SetLeader(1, h.Nodes[(i+1)%3])
		}
		if n, elapsed := float64(len(in.All())), time.Since(start); n < 80 || n > 50*elapsed.Seconds()+6 {
			t.Errorf("%v deliveries in %v at 50 a second", n, elapsed)
		}
	})
}

func TestGetsAndConsumersTakeTurnsAtTheRate(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s, in := h.Nodes[1].Connect(t), brokertest.NewInbox()
		fillQueue(t, s, 100, brokertest.Args("x-max-delivery-rate", int32(1)))
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		start := time.Now()
		for range 10 {
			if _, found, err := s.Get(t.Context(), "q", true); err != nil || !found {
				t.Fatalf("get: %v, %v", found, err)
			}
		}
		if n, elapsed := len(in.All()), time.Since(start); n < 9 || n > 11 || elapsed < 18*time.Second {
			t.Errorf("the consumer got %d messages during 10 gets, which took %v", n, elapsed)
		}
	})
}

// A get that outlasts its client's deadline would close the channel, and still take a token.
func TestManyGetsDoNotTimeOutAtTheRate(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s := h.Nodes[1].Connect(t)
		fillQueue(t, s, 200, brokertest.Args("x-max-delivery-rate", int32(1)))
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		var wg sync.WaitGroup
		var found, failed atomic.Int32
		for range 50 {
			poller := h.Nodes[1].Connect(t)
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
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 2, 1)
		s, in := h.Nodes[1].Connect(t), brokertest.NewInbox()
		fillQueue(t, s, 300, nil)
		h.Administer(brokertest.PolicyOf("^q$", "max-delivery-rate", int64(1)))
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		expectInOneSecond := func(low, high int) {
			t.Helper()
			before := len(in.All())
			brokertest.AdvanceTime(time.Second)
			if n := len(in.All()) - before; n < low || n > high {
				t.Errorf("%d deliveries in a second, want %d to %d", n, low, high)
			}
		}
		expectInOneSecond(0, 2)
		h.Administer(brokertest.PolicyOf("^q$", "max-delivery-rate", int64(100)))
		expectInOneSecond(95, 111)
		operator := brokertest.PolicyOf("^q$", "max-delivery-rate", int64(10))
		operator.Operator = true
		h.Administer(operator)
		expectInOneSecond(9, 12)
		h.Administer(meta.PolicyClear{VHost: "/", Name: operator.Name})
		h.Administer(meta.PolicyClear{VHost: "/", Name: operator.Name, Operator: true})
		testwait.For(t, "the rest", func() bool { return len(in.All()) == 300 })
	})
}

// A consumer's credit must not count as room in the queue while the rate keeps it from taking messages.
func TestLengthLimitHoldsBehindDeliveryRate(t *testing.T) {
	for _, overflow := range []string{"drop-head", "reject-publish"} {
		brokertest.RunSimulated(t, func(t *testing.T) {
			h := brokertest.NewCluster(t, 2, 1)
			s := h.Nodes[1].Connect(t)
			fillQueue(t, s, 0, brokertest.Args("x-max-delivery-rate", int32(1), "x-max-length", int32(5), "x-overflow", overflow))
			s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
			publishConfirmed(t, s, 50)
			if n := s.ReadyCount(t, "q"); n > 5 {
				t.Errorf("%s: %d messages are ready", overflow, n)
			}
		})
	}
}

// An older build has stored the values without checking them.
func TestInvalidStoredDeliveryRateIsNoLimit(t *testing.T) {
	for _, value := range []any{int64(0), int64(-1), "fast", 0.5} {
		brokertest.RunSimulated(t, func(t *testing.T) {
			h := brokertest.NewCluster(t, 1, 1)
			declare := meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1, Args: brokertest.Args("x-max-delivery-rate", value)}
			if _, err := h.Nodes[0].Propose(t.Context(), declare, brokertest.PolicyOf("^q$", "max-delivery-rate", value)); err != nil {
				t.Fatal(err)
			}
			s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
			publishConfirmed(t, s, 20)
			s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
			in.ExpectDeliveries(t, 20)
		})
	}
}
