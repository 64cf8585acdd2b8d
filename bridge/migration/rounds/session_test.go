package rounds

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/internal/longtest"
	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// sampleBodies has one letter per message. It contains runs of equal messages, so rounds cannot be
// distinguished by their content.
const sampleBodies = "aaaaaaaaaabaab"

func newContent(body string) mq.Content {
	return format.Encode("events", "key", basic.Properties{}, []byte(body))
}

// newFilledModel returns a model whose source queue holds sampleBodies, all marked as redelivered.
func newFilledModel(direction Direction) *brokerModel {
	sim := newModel()
	source, _ := sim.queuesFor(direction)
	for _, body := range sampleBodies {
		sim.enqueue(source, newContent(string(body)))
		source.ready[len(source.ready)-1].redelivered = true
	}
	return sim
}

func (sim *brokerModel) queuesFor(direction Direction) (source, destination *modelQueue) {
	if direction == Inward {
		return &sim.rabbit, &sim.warren
	}
	return &sim.warren, &sim.rabbit
}

func bodies(q *modelQueue) string {
	var all strings.Builder
	for _, m := range q.ready {
		all.Write(m.content.Body())
	}
	return all.String()
}

// runSession runs one session, which stops once the source is empty.
func (sim *brokerModel) runSession(t *testing.T, direction Direction) error {
	source, _ := sim.queuesFor(direction)
	applyLate := sim.applyLateFrame
	sim.linkNodeDead = false
	err := Run(t.Context(), sim.config(func() Direction {
		if len(source.ready)+source.unacked == 0 {
			return Stopped
		}
		return direction
	}))
	if applyLate != nil {
		if err == nil {
			t.Fatal("a session ran while RabbitMQ still had the previous channel")
		}
		sim.applyLateFrame = nil
		applyLate()
	}
	return err
}

// moveAll runs sessions until the source is empty.
func (sim *brokerModel) moveAll(t *testing.T, direction Direction) {
	source, _ := sim.queuesFor(direction)
	for range 100 {
		if sim.runSession(t, direction) == nil && len(source.ready) == 0 {
			return
		}
		time.Sleep(time.Second)
	}
	t.Fatalf("faults %v: the source still has %q after 100 sessions", sim.faults, bodies(source))
}

// atEveryStep counts the steps of a fault-free run, and calls test once for each step in each direction.
func atEveryStep(t *testing.T, test func(t *testing.T, direction Direction, step int)) {
	for name, direction := range map[string]Direction{"inward": Inward, "outward": Outward} {
		t.Run(name, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				sim := newFilledModel(direction)
				sim.moveAll(t, direction)
				for step := 1; step <= sim.steps; step++ {
					test(t, direction, step)
				}
			})
		})
	}
}

func TestDisconnectKeepsExactlyOnceAndOrder(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		for _, kind := range []faultKind{lostFrame, lostResponse, lateFrame} {
			for _, secondFaultOffset := range []int{0, 8 + step%11, 19 + step%23} { // a second disconnect during the recovery
				sim := newFilledModel(direction)
				sim.rabbit.deliveryLimit = 20 // redeliveries get headers
				sim.faults = map[int]faultKind{step + secondFaultOffset: faultKind(step % 3), step: kind}
				sim.moveAll(t, direction)
				if _, destination := sim.queuesFor(direction); bodies(destination) != sampleBodies {
					t.Fatalf("faults %v: got %q, want %q", sim.faults, bodies(destination), sampleBodies)
				}
			}
		}
	})
}

func TestReversalCompletesInterruptedRound(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		sim := newFilledModel(direction)
		sim.faults = map[int]faultKind{step: lostResponse}
		_ = sim.runSession(t, direction)
		origin, _ := sim.queuesFor(direction)
		sim.moveAll(t, Inward+Outward-direction)
		if got := bodies(origin); len(got) != len(sampleBodies) || strings.Count(got, "b") != strings.Count(sampleBodies, "b") {
			t.Fatalf("disconnect at step %d: got %q, want a permutation of %q", step, got, sampleBodies)
		}
	})
}

// wantAtLeastOnce fails if messages are missing, or if the duplicates exceed those that the link has reported.
func wantAtLeastOnce(t *testing.T, sim *brokerModel, got string) {
	t.Helper()
	for _, body := range []string{"a", "b"} {
		if strings.Count(got, body) < strings.Count(sampleBodies, body) {
			t.Fatalf("faults %v: got %q, which lacks a message of %q", sim.faults, got, sampleBodies)
		}
	}
	if duplicates := len(got) - len(sampleBodies); duplicates > sim.inDoubt {
		t.Fatalf("faults %v: %d duplicates, but %d reported", sim.faults, duplicates, sim.inDoubt)
	}
}

func TestRabbitMQCrashCountsDuplicates(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		sim := newFilledModel(direction)
		sim.faults = map[int]faultKind{step: brokerCrash}
		sim.moveAll(t, direction)
		_, destination := sim.queuesFor(direction)
		wantAtLeastOnce(t, sim, bodies(destination))
	})
}

// A second consumer takes the messages of an interrupted round. To the link, this looks like expiry.
func TestSecondConsumerCountsDuplicates(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		sim := newFilledModel(direction)
		sim.faults = map[int]faultKind{step: lostResponse}
		_ = sim.runSession(t, direction)
		source, destination := sim.queuesFor(direction)
		n := min(5, len(source.ready))
		consumed := bodies(&modelQueue{ready: source.ready[:n]})
		source.ready = source.ready[n:]
		sim.moveAll(t, direction)
		wantAtLeastOnce(t, sim, consumed+bodies(destination))
	})
}

func TestInwardWorksDuringAlarm(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		sim := newFilledModel(Inward)
		sim.alarm = true
		sim.moveAll(t, Inward)
		if got := bodies(&sim.warren); got != sampleBodies {
			t.Fatalf("got %q, want %q", got, sampleBodies)
		}
	})
}

func TestLargeMessagesReducePrefetch(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		sim, large := newModel(), newContent(strings.Repeat("x", 1<<20))
		for range 24 {
			sim.enqueue(&sim.warren, large)
		}
		sim.moveAll(t, Outward)
		if len(sim.rabbit.ready) != 24 || sim.maxHeldBytes > 2*roundBytesMax {
			t.Fatalf("moved %d messages, and held up to %d bytes", len(sim.rabbit.ready), sim.maxHeldBytes)
		}
	})
}

func TestOutwardKeepsRoutingKeyAndFiltersUserID(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		sim := newModel()
		for _, id := range []string{"link", "other"} {
			sim.enqueue(&sim.warren, format.Encode("events", "key", basic.Properties{Present: basic.HasUserID, UserID: id}, nil))
		}
		sim.moveAll(t, Outward)
		first, second := sim.rabbit.ready[0].content, sim.rabbit.ready[1].content
		if string(first.RoutingKey()) != "key" || string(format.UserID(first)) != "link" || format.UserID(second) != nil {
			t.Fatalf("got %q and %q", first, second)
		}
	})
}

func TestRatePredictsCompletion(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		sim := newModel()
		for range 8 * roundMax {
			sim.enqueue(&sim.rabbit, newContent("a"))
		}
		sim.onStep = func() { time.Sleep(2 * time.Millisecond) }
		cfg := sim.config(func() Direction { return Direction(min(len(sim.rabbit.ready), int(Inward))) })
		var predicted time.Time
		cfg.Report = func(p Progress) {
			if predicted.IsZero() && p.Rate > 0 && p.Forwarded > 0 {
				predicted = time.Now().Add(time.Duration(float64(p.Backlog) / p.Rate * float64(time.Second)))
			}
		}
		start := time.Now()
		if err := Run(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		if estimateError := time.Since(predicted).Abs(); estimateError > time.Since(start)/3 {
			t.Fatalf("the first estimate was off by %v in a run of %v", estimateError, time.Since(start))
		}
	})
}

// A link that has to reverse its direction waits only briefly for the messages of an interrupted round. Time
// that the link spends on its own work must not count towards that wait.
func TestSlowReversalCausesNoDuplicates(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		sim := newFilledModel(direction)
		sim.faults = map[int]faultKind{step: lostResponse}
		_ = sim.runSession(t, direction)
		sim.onStep = func() { time.Sleep(time.Second) }
		origin, _ := sim.queuesFor(direction)
		sim.moveAll(t, Inward+Outward-direction)
		if got := bodies(origin); len(got) != len(sampleBodies) {
			t.Fatalf("disconnect at step %d: got %q, want as many messages as in %q", step, got, sampleBodies)
		}
	})
}

// A RabbitMQ node reports a growing uptime long before its queues have started and accept messages.
func TestDisconnectWithStoppedQueueLosesNothing(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		for step := range 30 {
			sim := newFilledModel(Outward)
			sim.rabbit.stopped = true
			sim.onStep = func() {
				if sim.faults == nil && sim.inDoubt > 0 { // the link has noted the first refusal
					sim.faults = map[int]faultKind{sim.steps + step: lostResponse}
				}
			}
			_ = sim.runSession(t, Outward)
			sim.rabbit.stopped = false
			sim.moveAll(t, Outward)
			wantAtLeastOnce(t, sim, bodies(&sim.rabbit))
		}
	})
}

func TestRefusalPersistsAcrossDisconnects(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		for step := 1; step < 40; step++ {
			sim := newFilledModel(Outward)
			sim.rabbit.stopped = true
			sim.onStep = func() {
				if sim.faults == nil && sim.inDoubt > 0 { // the link has noted the first refusal
					sim.faults = map[int]faultKind{sim.steps + 10: lostResponse, sim.steps + 10 + step: lostResponse}
				}
			}
			_, _ = sim.runSession(t, Outward), sim.runSession(t, Outward)
			sim.rabbit.stopped = false
			sim.moveAll(t, Outward)
			wantAtLeastOnce(t, sim, bodies(&sim.rabbit))
		}
	})
}

func TestReceiptsIgnoredOnRelayedConnection(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		for step := 1; step < 40; step++ {
			sim := newFilledModel(Outward)
			sim.relayed, sim.rabbit.stopped = true, true // only the ledger gets the publishes
			sim.faults = map[int]faultKind{step: lostResponse}
			_ = sim.runSession(t, Outward)
			sim.rabbit.stopped = false
			sim.moveAll(t, Outward)
			wantAtLeastOnce(t, sim, bodies(&sim.rabbit))
		}
	})
}

// If a queue is declared again on another node, only the next session detects that.
func TestReceiptsIgnoredAfterQueueMoves(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		for step := 1; step < 40; step++ {
			sim := newFilledModel(Outward)
			sim.rabbit.stopped, sim.faults = true, map[int]faultKind{step: lostResponse}
			_ = sim.runSession(t, Outward)
			sim.relayed, sim.rabbit.stopped = true, false
			sim.moveAll(t, Outward)
			wantAtLeastOnce(t, sim, bodies(&sim.rabbit))
		}
	})
}

// A disconnect after a round is acknowledged leaves ledger entries whose messages are never redelivered.
func TestStaleEntriesDoNotDisplaceOpenRound(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		sim := newFilledModel(Outward)
		stale := manifest{header: header{Direction: Outward}, unacked: make([]entry, recoveredMax)}
		sim.enqueue(&sim.ledger, format.Encode("", ledgerName, basic.Properties{}, stale.encode()))
		sim.onStep = func() {
			if sim.faults == nil && len(sim.rabbit.ready) > 0 {
				sim.faults = map[int]faultKind{sim.steps: lostFrame}
			}
		}
		sim.moveAll(t, Outward)
		if got := bodies(&sim.rabbit); got != sampleBodies {
			t.Fatalf("got %q, want %q", got, sampleBodies)
		}
	})
}

func TestLedgerRestartLosesNothing(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		sim := newFilledModel(direction)
		sim.faults = map[int]faultKind{step: ledgerRestart}
		sim.moveAll(t, direction)
		_, destination := sim.queuesFor(direction)
		wantAtLeastOnce(t, sim, bodies(destination))
	})
}

// The queue's process restarts during the round that a disconnect interrupts, so the link sees no refusal.
func TestReceiptsIgnoredIfQueueDidNotGrow(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		for step := 1; step < 60; step++ {
			sim := newFilledModel(Outward)
			sim.faults = map[int]faultKind{step: lostResponse}
			sim.onStep = func() { sim.rabbit.stopped = sim.steps == step }
			sim.moveAll(t, Outward)
			wantAtLeastOnce(t, sim, bodies(&sim.rabbit))
		}
	})
}

func TestLevel11ManifestTrusted(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		sim := newFilledModel(Outward)
		old := manifest{header: header{Direction: Outward, WrittenMs: time.Now().UnixMilli()}, sending: []entry{{ID: [16]byte{7: 1}}}}
		sim.enqueue(&sim.ledger, format.Encode("", ledgerName, basic.Properties{Present: basic.HasDeliveryMode, DeliveryMode: 2}, old.encode()))
		sim.enqueue(&sim.ledger, newContent("a"))
		sim.enqueue(&sim.rabbit, newContent("a"))
		sim.moveAll(t, Outward)
		if bodies(&sim.rabbit) != sampleBodies || sim.inDoubt > 0 {
			t.Fatalf("got %q with %d possible duplicates, want %q", bodies(&sim.rabbit), sim.inDoubt, sampleBodies)
		}
	})
}

func TestReversalAwaitsSlowRedelivery(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const backlog = 200
		sim := newModel()
		for i := range backlog {
			sim.enqueue(&sim.rabbit, newContent(fmt.Sprint(i)))
		}
		sim.warren.maxLength = backlog + 1
		sim.onStep = func() {
			if len(sim.warren.ready) == backlog {
				sim.faults, sim.onStep = map[int]faultKind{sim.steps: lateFrame}, nil
			}
		}
		if sim.runSession(t, Inward) == nil {
			t.Fatal("the session succeeded, want a disconnect")
		}
		sim.onStep = func() { time.Sleep(20 * time.Millisecond) }
		sim.moveAll(t, Outward)
		if len(sim.rabbit.ready) != backlog {
			t.Fatalf("got %d messages, want %d", len(sim.rabbit.ready), backlog)
		}
	})
}

// The applications' consumers have requeued their prefetched messages, and RabbitMQ redelivers the
// interrupted round after those.
func TestInterruptedRoundAwaitedBehindRequeued(t *testing.T) {
	longtest.Require(t, "moves a backlog of 130 rounds twice")
	for _, nextDirection := range []Direction{Inward, Outward} {
		simtime.Test(t, func(t *testing.T) {
			const backlog = 130 * roundMax
			sim := newModel()
			for i := range backlog {
				sim.enqueue(&sim.rabbit, newContent(fmt.Sprint(i)))
				sim.rabbit.ready[i].redelivered = true
			}
			sim.rabbit.quorum = true
			sim.onStep = func() {
				if len(sim.warren.ready) == 5 {
					sim.faults, sim.onStep = map[int]faultKind{sim.steps: lateFrame}, nil
				}
			}
			if sim.runSession(t, Inward) == nil {
				t.Fatal("the session succeeded, want a disconnect")
			}
			sim.onStep = func() {
				if sim.steps%roundMax == 0 {
					time.Sleep(pollInterval)
				}
			}
			sim.moveAll(t, nextDirection)
			if got := len(sim.rabbit.ready) + len(sim.warren.ready); got != backlog {
				t.Errorf("direction %d: got %d messages, want %d", nextDirection, got, backlog)
			}
		})
	}
}

func TestManyDisconnectsCauseNoDuplicates(t *testing.T) {
	longtest.Require(t, "moves a backlog of 60 rounds")
	simtime.Test(t, func(t *testing.T) {
		const backlog, cuts = 60 * roundMax, 16
		sim := newModel()
		for i := range backlog {
			sim.enqueue(&sim.rabbit, newContent(fmt.Sprint(i)))
			sim.rabbit.ready[i].redelivered = true
		}
		sim.rabbit.quorum = true
		for range cuts {
			before := len(sim.warren.ready)
			sim.onStep = func() {
				if len(sim.warren.ready) == before+2*roundMax {
					sim.faults, sim.onStep = map[int]faultKind{sim.steps: lateFrame}, nil
				}
			}
			if sim.runSession(t, Inward) == nil {
				t.Fatal("the session succeeded, want a disconnect")
			}
		}
		sim.moveAll(t, Inward)
		if got := len(sim.rabbit.ready) + len(sim.warren.ready); got != backlog {
			t.Errorf("got %d messages, want %d", got, backlog)
		}
	})
}

func TestDelayedRedeliveryCausesNoDuplicates(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		for nextDirection, delay := range map[Direction]time.Duration{direction: 2 * redeliveryWait, Inward + Outward - direction: redeliveryWait} {
			sim := newFilledModel(direction)
			source, _ := sim.queuesFor(direction)
			source.redeliveryDelay, sim.faults = delay, map[int]faultKind{step: lostResponse}
			_ = sim.runSession(t, direction)
			sim.moveAll(t, nextDirection)
			if got := bodies(&sim.rabbit) + bodies(&sim.warren); len(got) != len(sampleBodies) {
				t.Fatalf("faults %v, delay %v: got %q, want %q", sim.faults, delay, got, sampleBodies)
			}
		}
	})
}
