package rounds

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

func TestFullDestinationLosesNothing(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		sim := newFilledModel(direction)
		_, destination := sim.queuesFor(direction)
		destination.capacity, sim.faults = 3, map[int]faultKind{step: lostResponse}
		consumed := ""
		sim.onStep = func() {
			if sim.steps%40 == 0 {
				consumed += bodies(destination)
				destination.ready = nil
			}
		}
		sim.moveAll(t, direction)
		wantAtLeastOnce(t, sim, consumed+bodies(destination))
	})
}

func TestDisconnectsDoNotExhaustDeliveryLimit(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		sim := newModel()
		sim.rabbit.deliveryLimit, sim.faults = 3, map[int]faultKind{}
		for i := range 40 {
			sim.enqueue(&sim.rabbit, newContent(fmt.Sprint(i, " ")))
		}
		want := bodies(&sim.rabbit)
		sim.onStep = func() {
			if sim.rabbit.unacked > 1 { // whenever the link holds more than one message
				sim.faults[sim.steps] = lostFrame
			}
		}
		sim.moveAll(t, Inward)
		if got := bodies(&sim.warren); got != want || sim.rabbit.dropped > 0 {
			t.Fatalf("RabbitMQ dropped %d messages, and Warren has %q", sim.rabbit.dropped, got)
		}
	})
}

func TestLastDeliveryPublishedDespiteDisconnect(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		sim := newModel()
		sim.rabbit.deliveryLimit, sim.faults = 3, map[int]faultKind{}
		sim.enqueue(&sim.rabbit, newContent("a"))
		sim.rabbit.ready[0].failures = 3
		sim.onStep = func() {
			if sim.rabbit.unacked > 0 {
				sim.faults[sim.steps] = lostFrame
			}
		}
		sim.moveAll(t, Inward)
		if sim.rabbit.dropped != 1 || bodies(&sim.warren) != "a" || len(format.Headers(sim.warren.ready[0].content)) > 0 {
			t.Fatalf("RabbitMQ dropped %d messages, and Warren has %q; want the message without its counts", sim.rabbit.dropped, bodies(&sim.warren))
		}
	})
}

// An application has republished the messages with their headers. RabbitMQ keeps the count until a delivery fails.
func TestPublisherDeliveryCountCausesNoDuplicates(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		for _, requeues := range []int64{0, 1, 19} {
			for step := 1; step < 100; step++ {
				sim := newModel()
				sim.rabbit.deliveryLimit, sim.faults = 20, map[int]faultKind{step: lostFrame}
				for i, body := range sampleBodies {
					sim.enqueue(&sim.rabbit, format.WithCounts(newContent(string(body)), 20, 20))
					sim.rabbit.ready[i].requeues, sim.rabbit.ready[i].redelivered = requeues, requeues > 0
				}
				sim.moveAll(t, Inward)
				if bodies(&sim.warren) != sampleBodies {
					t.Fatalf("%d requeues, disconnect at step %d: got %q, want %q", requeues, step, bodies(&sim.warren), sampleBodies)
				}
			}
		}
	})
}

func TestOutwardStripsDeliveryCounts(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		sim := newModel()
		sim.enqueue(&sim.warren, format.WithCounts(newContent("a"), 2, 3))
		sim.moveAll(t, Outward)
		if c := sim.rabbit.ready[0].content; strings.Contains(string(c), deliveryCount) || strings.Contains(string(c), acquiredCount) {
			t.Fatalf("RabbitMQ got the headers %v", format.Headers(c))
		}
	})
}

func TestRejectedMessageReleasedBeforeDeliveryLimit(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		sim := newFilledModel(Inward)
		sim.rabbit.deliveryLimit, sim.warren.capacity = 1, 1
		if err := sim.runSession(t, Inward); !errors.Is(err, ErrDeliveryLimit) {
			t.Fatalf("got %v, want ErrDeliveryLimit", err)
		}
		if got := bodies(&sim.warren) + bodies(&sim.rabbit); got != sampleBodies || sim.rabbit.ready[0].failures > 0 {
			t.Fatalf("the brokers have %q, with %d failed deliveries", got, sim.rabbit.ready[0].failures)
		}
	})
}

func TestConsumeObstaclePreventsConsuming(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		sim, start := newFilledModel(Inward), time.Now()
		sim.rabbit.consumeObstacle = errors.New("delivery limit")
		sim.onStep = func() {
			if time.Since(start) > time.Minute {
				sim.rabbit.consumeObstacle = nil
			} else if sim.rabbit.unacked > 0 {
				t.Fatal("the link consumed a message despite ConsumeObstacle")
			}
		}
		sim.moveAll(t, Inward)
		if bodies(&sim.warren) != sampleBodies {
			t.Fatalf("got %q, want %q", bodies(&sim.warren), sampleBodies)
		}
	})
}

// Only the message that fills the queue to its limit cannot be published again, because it might displace
// another message.
func TestReversalAtLengthLimitDuplicatesAtMostOne(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		sim := newFilledModel(direction)
		origin, destination := sim.queuesFor(direction)
		destination.maxLength, sim.faults = len(sampleBodies), map[int]faultKind{step: lostResponse}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // the link may wait for capacity
		defer cancel()
		_ = Run(ctx, sim.config(func() Direction { return direction }))
		sim.moveAll(t, Inward+Outward-direction)
		wantAtLeastOnce(t, sim, bodies(origin))
		if len(origin.ready) > len(sampleBodies)+1 {
			t.Fatalf("faults %v: got %q, want %q", sim.faults, bodies(origin), sampleBodies)
		}
	})
}

// The link must not publish a last delivery to a full queue. RabbitMQ dead-letters the message instead: a
// link consumes under a delivery limit only if the queue has a dead-letter route.
func TestLastDeliveryDisplacesNothing(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		sim := newModel()
		sim.enqueue(&sim.warren, newContent("old"))
		sim.enqueue(&sim.rabbit, newContent("last"))
		sim.warren.maxLength, sim.rabbit.deliveryLimit, sim.rabbit.ready[0].failures = 1, 20, 20
		sim.onStep = func() {
			if sim.rabbit.unacked > 0 {
				sim.channels[0].Disconnect()
			}
		}
		if err := sim.runSession(t, Inward); err == nil || sim.rabbit.dropped != 1 {
			t.Fatalf("got %v and %d dead letters, want a disconnect and 1", err, sim.rabbit.dropped)
		}
		if got := bodies(&sim.warren); got != "old" {
			t.Fatalf("a queue with the max-length 1 received %q", got)
		}
	})
}

func TestRoundFitsByteLimitWithProperties(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const limit, size = 1000, 300
		sim := newModel()
		for range 9 {
			sim.enqueue(&sim.warren, format.Encode("", "", basic.Properties{
				Present: basic.HasHeaders, Headers: mq.Table{{Key: "trace", Value: strings.Repeat("x", size)}},
			}, []byte("a")))
		}
		moved := 0
		sim.onStep = func() {
			if n := len(sim.rabbit.ready); n*size > limit {
				t.Fatalf("a queue limited to %d bytes received %d messages of over %d bytes each", limit, n, size)
			}
		}
		cfg := sim.config(func() Direction { return Outward })
		cfg.RemoteRules = func(context.Context) (Rules, error) {
			return Rules{MaxLength: -1, MaxBytes: limit, CountsProperties: true, TTLMs: -1, DeliveryLimit: -1}, nil
		}
		cfg.Report = func(Progress) { moved, sim.rabbit.ready = moved+len(sim.rabbit.ready), nil }
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _ = Run(ctx, cfg); moved != 9 {
			t.Fatalf("moved %d messages, want 9", moved)
		}
	})
}

func TestUnknownLimitsBlockSending(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const outage = time.Minute
		sim, start := newModel(), time.Now()
		cfg := sim.config(func() Direction { return Outward })
		cfg.RemoteRules = func(context.Context) (Rules, error) {
			if since := time.Since(start); since > 0 && since < outage {
				return Rules{}, errDisconnected
			}
			return sim.rabbit.rules(), nil
		}
		queued := false
		sim.onStep = func() {
			if since := time.Since(start); !queued && since > 2*rulesMaxAge {
				queued = true
				sim.enqueue(&sim.warren, format.Encode("", "", basic.Properties{}, []byte("a")))
			} else if since < outage && len(sim.rabbit.ready) > 0 {
				t.Fatalf("a message moved at %v, while the limits were unknown", since)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*outage)
		defer cancel()
		if _ = Run(ctx, cfg); len(sim.rabbit.ready) != 1 {
			t.Fatalf("%d messages have moved after the outage, want 1", len(sim.rabbit.ready))
		}
	})
}

// The queue has a consumer, so its length does not reveal the refusals.
func TestDisconnectAtNewLimitLosesNothing(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		for step := 1; step < 60; step++ {
			sim := newFilledModel(Outward)
			sim.channels = []*modelChannel{{sim: sim, consumers: []*modelConsumer{{queue: &sim.rabbit}}}}
			sim.onStep = func() {
				if sim.faults == nil && len(sim.rabbit.ready) > 0 {
					sim.rabbit.capacity, sim.faults = 3, map[int]faultKind{sim.steps + step: lostResponse}
				}
			}
			_ = sim.runSession(t, Outward)
			liftAt := time.Now().Add(time.Minute)
			sim.onStep = func() {
				if time.Now().After(liftAt) {
					sim.rabbit.capacity = 0
				}
			}
			sim.moveAll(t, Outward)
			wantAtLeastOnce(t, sim, bodies(&sim.rabbit))
		}
	})
}
