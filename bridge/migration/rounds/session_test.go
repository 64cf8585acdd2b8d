package rounds

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warren/mq"
	"warren/mq/format"
)

// sample has runs of equal messages, so rounds cannot be distinguished by their content.
const sample = "aaaaaaaaaabaab"

func newContent(body string) mq.Content {
	return format.Encode("events", "key", format.Properties{}, []byte(body))
}

// newFilledModel returns a model with the sample at the source. An earlier consumer has requeued all of it.
func newFilledModel(direction Direction) *model {
	w := newModel()
	source, _ := w.queuesFor(direction)
	for _, body := range sample {
		w.enqueue(source, newContent(string(body)))
		source.ready[len(source.ready)-1].redelivered = true
	}
	return w
}

func (w *model) queuesFor(direction Direction) (source, destination *modelQueue) {
	if direction == Inward {
		return &w.rabbit, &w.warren
	}
	return &w.warren, &w.rabbit
}

func bodies(q *modelQueue) string {
	var all strings.Builder
	for _, m := range q.ready {
		all.Write(m.content.Body())
	}
	return all.String()
}

// runSession runs one session, which stops once the source is empty.
func (w *model) runSession(t *testing.T, direction Direction) error {
	source, _ := w.queuesFor(direction)
	applyLate := w.applyLateFrame
	w.linkNodeDead = false
	err := Run(t.Context(), w.config(func() Direction {
		if len(source.ready)+source.unacked == 0 {
			return Stopped
		}
		return direction
	}))
	if applyLate != nil {
		if err == nil {
			t.Fatal("a session ran while RabbitMQ still had the previous channel")
		}
		w.applyLateFrame = nil
		applyLate()
	}
	return err
}

// moveAll runs sessions until the source is empty.
func (w *model) moveAll(t *testing.T, direction Direction) {
	source, _ := w.queuesFor(direction)
	for range 100 {
		if w.runSession(t, direction) == nil && len(source.ready) == 0 {
			return
		}
		time.Sleep(time.Second)
	}
	t.Fatalf("faults %v: the source keeps %q", w.faults, bodies(source))
}

// atEveryStep runs a test in both directions, for each step of a run without faults.
func atEveryStep(t *testing.T, test func(t *testing.T, direction Direction, step int)) {
	for name, direction := range map[string]Direction{"inward": Inward, "outward": Outward} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFilledModel(direction)
				w.moveAll(t, direction)
				for step := 1; step <= w.steps; step++ {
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
				w := newFilledModel(direction)
				w.rabbit.deliveryLimit = 20 // redeliveries get headers
				w.faults = map[int]faultKind{step + secondFaultOffset: faultKind(step % 3), step: kind}
				w.moveAll(t, direction)
				if _, destination := w.queuesFor(direction); bodies(destination) != sample {
					t.Fatalf("faults %v: got %q, want %q", w.faults, bodies(destination), sample)
				}
			}
		}
	})
}

func TestReversalCompletesInterruptedRound(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		w := newFilledModel(direction)
		w.faults = map[int]faultKind{step: lostResponse}
		_ = w.runSession(t, direction)
		origin, _ := w.queuesFor(direction)
		w.moveAll(t, Inward+Outward-direction)
		if got := bodies(origin); len(got) != len(sample) || strings.Count(got, "b") != strings.Count(sample, "b") {
			t.Fatalf("cut at step %d: got %q, want the letters of %q", step, got, sample)
		}
	})
}

// wantAtLeastOnce fails if messages are missing, or if the duplicates exceed those that the link has reported.
func wantAtLeastOnce(t *testing.T, w *model, got string) {
	t.Helper()
	for _, body := range []string{"a", "b"} {
		if strings.Count(got, body) < strings.Count(sample, body) {
			t.Fatalf("faults %v: got %q, which lacks a message of %q", w.faults, got, sample)
		}
	}
	if duplicates := len(got) - len(sample); duplicates > w.inDoubt {
		t.Fatalf("faults %v: %d duplicates, but %d reported", w.faults, duplicates, w.inDoubt)
	}
}

func TestRabbitMQCrashCountsDuplicates(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		w := newFilledModel(direction)
		w.faults = map[int]faultKind{step: crash}
		w.moveAll(t, direction)
		_, destination := w.queuesFor(direction)
		wantAtLeastOnce(t, w, bodies(destination))
	})
}

// A second consumer takes the messages of an interrupted round. The link would behave the same if they
// expired.
func TestSecondConsumerCountsDuplicates(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		w := newFilledModel(direction)
		w.faults = map[int]faultKind{step: lostResponse}
		_ = w.runSession(t, direction)
		source, destination := w.queuesFor(direction)
		n := min(5, len(source.ready))
		consumed := bodies(&modelQueue{ready: source.ready[:n]})
		source.ready = source.ready[n:]
		w.moveAll(t, direction)
		wantAtLeastOnce(t, w, consumed+bodies(destination))
	})
}

func TestFullDestinationLosesNothing(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		w := newFilledModel(direction)
		_, destination := w.queuesFor(direction)
		destination.capacity, w.faults = 3, map[int]faultKind{step: lostResponse}
		consumed := ""
		w.onStep = func() {
			if w.steps%40 == 0 {
				consumed += bodies(destination)
				destination.ready = nil
			}
		}
		w.moveAll(t, direction)
		wantAtLeastOnce(t, w, consumed+bodies(destination))
	})
}

func TestDisconnectsDoNotExhaustDeliveryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newModel()
		w.rabbit.deliveryLimit, w.faults = 3, map[int]faultKind{}
		for i := range 40 {
			w.enqueue(&w.rabbit, newContent(fmt.Sprint(i, " ")))
		}
		want := bodies(&w.rabbit)
		w.onStep = func() {
			if w.rabbit.unacked > 1 { // whenever the link holds more than one message
				w.faults[w.steps] = lostFrame
			}
		}
		w.moveAll(t, Inward)
		if got := bodies(&w.warren); got != want || w.rabbit.dropped > 0 {
			t.Fatalf("RabbitMQ dropped %d messages, and Warren has %q", w.rabbit.dropped, got)
		}
	})
}

func TestLastDeliveryPublishedDespiteDisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newModel()
		w.rabbit.deliveryLimit, w.faults = 3, map[int]faultKind{}
		w.enqueue(&w.rabbit, newContent("a"))
		w.rabbit.ready[0].failures = 3
		w.onStep = func() {
			if w.rabbit.unacked > 0 {
				w.faults[w.steps] = lostFrame
			}
		}
		w.moveAll(t, Inward)
		if w.rabbit.dropped != 1 || bodies(&w.warren) != "a" || len(format.Headers(w.warren.ready[0].content)) > 0 {
			t.Fatalf("RabbitMQ dropped %d messages, and Warren has %q; want the message without its counts", w.rabbit.dropped, bodies(&w.warren))
		}
	})
}

// An application has republished the messages with their headers. RabbitMQ keeps the count until a delivery fails.
func TestPublisherDeliveryCountCausesNoDuplicates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, requeues := range []int64{0, 1, 19} {
			for step := 1; step < 100; step++ {
				w := newModel()
				w.rabbit.deliveryLimit, w.faults = 20, map[int]faultKind{step: lostFrame}
				for i, body := range sample {
					w.enqueue(&w.rabbit, format.WithCounts(newContent(string(body)), 20, 20))
					w.rabbit.ready[i].requeues, w.rabbit.ready[i].redelivered = requeues, requeues > 0
				}
				w.moveAll(t, Inward)
				if bodies(&w.warren) != sample {
					t.Fatalf("%d requeues, cut at step %d: got %q, want %q", requeues, step, bodies(&w.warren), sample)
				}
			}
		}
	})
}

func TestOutwardStripsDeliveryCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newModel()
		w.enqueue(&w.warren, format.WithCounts(newContent("a"), 2, 3))
		w.moveAll(t, Outward)
		if c := w.rabbit.ready[0].content; strings.Contains(string(c), deliveryCount) || strings.Contains(string(c), acquiredCount) {
			t.Fatalf("RabbitMQ got the headers %v", format.Headers(c))
		}
	})
}

func TestRejectedMessageReleasedBeforeDeliveryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFilledModel(Inward)
		w.rabbit.deliveryLimit, w.warren.capacity = 1, 1
		if err := w.runSession(t, Inward); !errors.Is(err, ErrDeliveryLimit) {
			t.Fatalf("got %v, want ErrDeliveryLimit", err)
		}
		if got := bodies(&w.warren) + bodies(&w.rabbit); got != sample || w.rabbit.ready[0].failures > 0 {
			t.Fatalf("the brokers have %q, with %d failed deliveries", got, w.rabbit.ready[0].failures)
		}
	})
}

func TestInwardWorksDuringAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFilledModel(Inward)
		w.alarm = true
		w.moveAll(t, Inward)
		if got := bodies(&w.warren); got != sample {
			t.Fatalf("got %q, want %q", got, sample)
		}
	})
}

func TestLargeMessagesReducePrefetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, large := newModel(), newContent(strings.Repeat("x", 1<<20))
		for range 24 {
			w.enqueue(&w.warren, large)
		}
		w.moveAll(t, Outward)
		if len(w.rabbit.ready) != 24 || w.maxHeldBytes > 2*roundBytesMax {
			t.Fatalf("moved %d messages, and held up to %d bytes", len(w.rabbit.ready), w.maxHeldBytes)
		}
	})
}

func TestOutwardKeepsRoutingKeyAndFiltersUserID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newModel()
		for _, id := range []string{"link", "other"} {
			w.enqueue(&w.warren, format.Encode("events", "key", format.Properties{Present: format.HasUserID, UserID: id}, nil))
		}
		w.moveAll(t, Outward)
		first, second := w.rabbit.ready[0].content, w.rabbit.ready[1].content
		if string(first.RoutingKey()) != "key" || string(format.UserID(first)) != "link" || format.UserID(second) != nil {
			t.Fatalf("got %q and %q", first, second)
		}
	})
}

func TestRatePredictsCompletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newModel()
		for range 8 * roundMax {
			w.enqueue(&w.rabbit, newContent("a"))
		}
		w.onStep = func() { time.Sleep(2 * time.Millisecond) }
		cfg := w.config(func() Direction { return Direction(min(len(w.rabbit.ready), int(Inward))) })
		var predicted time.Time
		cfg.Report = func(p Progress) {
			if predicted.IsZero() && p.Rate > 0 {
				predicted = time.Now().Add(time.Duration(float64(p.Backlog) / p.Rate * float64(time.Second)))
			}
		}
		start := time.Now()
		if err := Run(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		if estimateError := time.Since(predicted).Abs(); estimateError > time.Since(start)/3 {
			t.Fatalf("the first estimate missed the end by %v, of %v", estimateError, time.Since(start))
		}
	})
}

// A link that has to reverse its direction waits only briefly for the messages of an interrupted round. Time
// that the link spends on its own work must not count towards that wait.
func TestSlowReversalCausesNoDuplicates(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		w := newFilledModel(direction)
		w.faults = map[int]faultKind{step: lostResponse}
		_ = w.runSession(t, direction)
		w.onStep = func() { time.Sleep(time.Second) }
		origin, _ := w.queuesFor(direction)
		w.moveAll(t, Inward+Outward-direction)
		if got := bodies(origin); len(got) != len(sample) {
			t.Fatalf("cut at step %d: got %q, want the letters of %q", step, got, sample)
		}
	})
}

// A RabbitMQ node reports a growing uptime long before its queues have started. Until they have, they refuse
// messages.
func TestDisconnectWithStoppedQueueLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for step := range 30 {
			w := newFilledModel(Outward)
			w.rabbit.stopped = true
			w.onStep = func() {
				if w.faults == nil && w.inDoubt > 0 { // the link has noted the first refusal
					w.faults = map[int]faultKind{w.steps + step: lostResponse}
				}
			}
			_ = w.runSession(t, Outward)
			w.rabbit.stopped = false
			w.moveAll(t, Outward)
			wantAtLeastOnce(t, w, bodies(&w.rabbit))
		}
	})
}

func TestRefusalPersistsAcrossDisconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for step := 1; step < 40; step++ {
			w := newFilledModel(Outward)
			w.rabbit.stopped = true
			w.onStep = func() {
				if w.faults == nil && w.inDoubt > 0 { // the link has noted the first refusal
					w.faults = map[int]faultKind{w.steps + 10: lostResponse, w.steps + 10 + step: lostResponse}
				}
			}
			_, _ = w.runSession(t, Outward), w.runSession(t, Outward)
			w.rabbit.stopped = false
			w.moveAll(t, Outward)
			wantAtLeastOnce(t, w, bodies(&w.rabbit))
		}
	})
}

func TestReceiptsIgnoredOnRelayedConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for step := 1; step < 40; step++ {
			w := newFilledModel(Outward)
			w.relayed, w.rabbit.stopped = true, true // only the ledger gets the publishes
			w.faults = map[int]faultKind{step: lostResponse}
			_ = w.runSession(t, Outward)
			w.rabbit.stopped = false
			w.moveAll(t, Outward)
			wantAtLeastOnce(t, w, bodies(&w.rabbit))
		}
	})
}

// If a queue is declared again on another node, only the next session detects that.
func TestReceiptsIgnoredAfterQueueMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for step := 1; step < 40; step++ {
			w := newFilledModel(Outward)
			w.rabbit.stopped, w.faults = true, map[int]faultKind{step: lostResponse}
			_ = w.runSession(t, Outward)
			w.relayed, w.rabbit.stopped = true, false
			w.moveAll(t, Outward)
			wantAtLeastOnce(t, w, bodies(&w.rabbit))
		}
	})
}

// Each disconnect after the acknowledgement of a round leaves ledger entries whose messages are never
// redelivered.
func TestStaleEntriesDoNotDisplaceOpenRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFilledModel(Outward)
		stale := manifest{header: header{Direction: Outward}, unacked: make([]entry, recoveredMax)}
		w.enqueue(&w.ledger, format.Encode("", ledgerName, format.Properties{}, stale.encode()))
		w.onStep = func() {
			if w.faults == nil && len(w.rabbit.ready) > 0 {
				w.faults = map[int]faultKind{w.steps: lostFrame}
			}
		}
		w.moveAll(t, Outward)
		if got := bodies(&w.rabbit); got != sample {
			t.Fatalf("got %q, want %q", got, sample)
		}
	})
}

func TestLedgerRestartLosesNothing(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		w := newFilledModel(direction)
		w.faults = map[int]faultKind{step: ledgerRestart}
		w.moveAll(t, direction)
		_, destination := w.queuesFor(direction)
		wantAtLeastOnce(t, w, bodies(destination))
	})
}

// The queue's process restarts during the round that a disconnect interrupts, so the link sees no refusal.
func TestReceiptsIgnoredIfQueueDidNotGrow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for step := 1; step < 60; step++ {
			w := newFilledModel(Outward)
			w.faults = map[int]faultKind{step: lostResponse}
			w.onStep = func() { w.rabbit.stopped = w.steps == step }
			w.moveAll(t, Outward)
			wantAtLeastOnce(t, w, bodies(&w.rabbit))
		}
	})
}

func TestConsumeObstaclePreventsConsuming(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, start := newFilledModel(Inward), time.Now()
		w.rabbit.consumeObstacle = errors.New("delivery limit")
		w.onStep = func() {
			if time.Since(start) > time.Minute {
				w.rabbit.consumeObstacle = nil
			} else if w.rabbit.unacked > 0 {
				t.Fatal("the link has received a message")
			}
		}
		w.moveAll(t, Inward)
		if bodies(&w.warren) != sample {
			t.Fatalf("got %q, want %q", bodies(&w.warren), sample)
		}
	})
}

func TestLevel11ManifestTrusted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFilledModel(Outward)
		old := manifest{header: header{Direction: Outward, WrittenMs: time.Now().UnixMilli()}, sending: []entry{{ID: [16]byte{7: 1}}}}
		w.enqueue(&w.ledger, format.Encode("", ledgerName, format.Properties{Present: format.HasDeliveryMode, DeliveryMode: 2}, old.encode()))
		w.enqueue(&w.ledger, newContent("a"))
		w.enqueue(&w.rabbit, newContent("a"))
		w.moveAll(t, Outward)
		if bodies(&w.rabbit) != sample || w.inDoubt > 0 {
			t.Fatalf("got %q with %d possible duplicates, want %q", bodies(&w.rabbit), w.inDoubt, sample)
		}
	})
}

// Only the message that fills the queue to its limit cannot be published again, because it might displace
// another message.
func TestReversalAtLengthLimitDuplicatesAtMostOne(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		w := newFilledModel(direction)
		origin, destination := w.queuesFor(direction)
		destination.maxLength, w.faults = len(sample), map[int]faultKind{step: lostResponse}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // the link may wait for capacity
		defer cancel()
		_ = Run(ctx, w.config(func() Direction { return direction }))
		w.moveAll(t, Inward+Outward-direction)
		wantAtLeastOnce(t, w, bodies(origin))
		if len(origin.ready) > len(sample)+1 {
			t.Fatalf("faults %v: got %q, want %q", w.faults, bodies(origin), sample)
		}
	})
}

func TestReversalAwaitsSlowRedelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const backlog = 200
		w := newModel()
		for i := range backlog {
			w.enqueue(&w.rabbit, newContent(fmt.Sprint(i)))
		}
		w.warren.maxLength = backlog + 1
		w.onStep = func() {
			if len(w.warren.ready) == backlog {
				w.faults, w.onStep = map[int]faultKind{w.steps: lateFrame}, nil
			}
		}
		if w.runSession(t, Inward) == nil {
			t.Fatal("the connection was not cut")
		}
		w.onStep = func() { time.Sleep(20 * time.Millisecond) }
		w.moveAll(t, Outward)
		if len(w.rabbit.ready) != backlog {
			t.Fatalf("got %d messages, want %d", len(w.rabbit.ready), backlog)
		}
	})
}

// The applications' consumers have requeued their prefetched messages, and RabbitMQ redelivers the
// interrupted round after those.
func TestInterruptedRoundAwaitedBehindRequeued(t *testing.T) {
	for _, nextDirection := range []Direction{Inward, Outward} {
		synctest.Test(t, func(t *testing.T) {
			const backlog = 130 * roundMax
			w := newModel()
			for i := range backlog {
				w.enqueue(&w.rabbit, newContent(fmt.Sprint(i)))
				w.rabbit.ready[i].redelivered = true
			}
			w.rabbit.quorum = true
			w.onStep = func() {
				if len(w.warren.ready) == 5 {
					w.faults, w.onStep = map[int]faultKind{w.steps: lateFrame}, nil
				}
			}
			if w.runSession(t, Inward) == nil {
				t.Fatal("the connection was not cut")
			}
			w.onStep = func() {
				if w.steps%roundMax == 0 {
					time.Sleep(pollInterval)
				}
			}
			w.moveAll(t, nextDirection)
			if got := len(w.rabbit.ready) + len(w.warren.ready); got != backlog {
				t.Errorf("direction %d: got %d messages, want %d", nextDirection, got, backlog)
			}
		})
	}
}

func TestManyDisconnectsCauseNoDuplicates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const backlog, cuts = 60 * roundMax, 16
		w := newModel()
		for i := range backlog {
			w.enqueue(&w.rabbit, newContent(fmt.Sprint(i)))
			w.rabbit.ready[i].redelivered = true
		}
		w.rabbit.quorum = true
		for range cuts {
			before := len(w.warren.ready)
			w.onStep = func() {
				if len(w.warren.ready) == before+2*roundMax {
					w.faults, w.onStep = map[int]faultKind{w.steps: lateFrame}, nil
				}
			}
			if w.runSession(t, Inward) == nil {
				t.Fatal("the connection was not cut")
			}
		}
		w.moveAll(t, Inward)
		if got := len(w.rabbit.ready) + len(w.warren.ready); got != backlog {
			t.Errorf("got %d messages, want %d", got, backlog)
		}
	})
}

// The link must not publish a last delivery to a full queue. RabbitMQ dead-letters the message instead: a
// link consumes under a delivery limit only if the queue has a dead-letter route.
func TestLastDeliveryDisplacesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newModel()
		w.enqueue(&w.warren, newContent("old"))
		w.enqueue(&w.rabbit, newContent("last"))
		w.warren.maxLength, w.rabbit.deliveryLimit, w.rabbit.ready[0].failures = 1, 20, 20
		w.onStep = func() {
			if w.rabbit.unacked > 0 {
				w.channels[0].Disconnect()
			}
		}
		if err := w.runSession(t, Inward); err == nil || w.rabbit.dropped != 1 {
			t.Fatalf("got %v and %d dead letters, want a disconnect and 1", err, w.rabbit.dropped)
		}
		if got := bodies(&w.warren); got != "old" {
			t.Fatalf("a queue with the max-length 1 received %q", got)
		}
	})
}

func TestRoundFitsByteLimitWithProperties(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, size = 1000, 300
		w := newModel()
		for range 9 {
			w.enqueue(&w.warren, format.Encode("", "", format.Properties{
				Present: format.HasHeaders, Headers: mq.Table{{Key: "trace", Value: strings.Repeat("x", size)}},
			}, []byte("a")))
		}
		moved := 0
		w.onStep = func() {
			if n := len(w.rabbit.ready); n*size > limit {
				t.Fatalf("a queue of %d bytes received %d messages of more than %d", limit, n, size)
			}
		}
		cfg := w.config(func() Direction { return Outward })
		cfg.RemoteRules = func(context.Context) (Rules, error) {
			return Rules{MaxLength: -1, MaxBytes: limit, CountsProperties: true, TTLMs: -1, DeliveryLimit: -1}, nil
		}
		cfg.Report = func(Progress) { moved, w.rabbit.ready = moved+len(w.rabbit.ready), nil }
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _ = Run(ctx, cfg); moved != 9 {
			t.Fatalf("moved %d messages, want 9", moved)
		}
	})
}

func TestUnknownLimitsBlockSending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const outage = time.Minute
		w, start := newModel(), time.Now()
		cfg := w.config(func() Direction { return Outward })
		cfg.RemoteRules = func(context.Context) (Rules, error) {
			if since := time.Since(start); since > 0 && since < outage {
				return Rules{}, errDisconnected
			}
			return w.rabbit.rules(), nil
		}
		queued := false
		w.onStep = func() {
			if since := time.Since(start); !queued && since > 2*rulesMaxAge {
				queued = true
				w.enqueue(&w.warren, format.Encode("", "", format.Properties{}, []byte("a")))
			} else if since < outage && len(w.rabbit.ready) > 0 {
				t.Fatalf("a message has moved after %v", since)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*outage)
		defer cancel()
		if _ = Run(ctx, cfg); len(w.rabbit.ready) != 1 {
			t.Fatalf("%d messages have moved after the outage, want 1", len(w.rabbit.ready))
		}
	})
}

func TestDelayedRedeliveryCausesNoDuplicates(t *testing.T) {
	atEveryStep(t, func(t *testing.T, direction Direction, step int) {
		for nextDirection, delay := range map[Direction]time.Duration{direction: 2 * redeliveryWait, Inward + Outward - direction: redeliveryWait} {
			w := newFilledModel(direction)
			source, _ := w.queuesFor(direction)
			source.redeliveryDelay, w.faults = delay, map[int]faultKind{step: lostResponse}
			_ = w.runSession(t, direction)
			w.moveAll(t, nextDirection)
			if got := bodies(&w.rabbit) + bodies(&w.warren); len(got) != len(sample) {
				t.Fatalf("faults %v, delay %v: got %q, want %q", w.faults, delay, got, sample)
			}
		}
	})
}

// The queue has a consumer, so its length does not reveal the refusals.
func TestDisconnectAtNewLimitLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for step := 1; step < 60; step++ {
			w := newFilledModel(Outward)
			w.channels = []*modelChannel{{w: w, consumers: []*consumer{{queue: &w.rabbit}}}}
			w.onStep = func() {
				if w.faults == nil && len(w.rabbit.ready) > 0 {
					w.rabbit.capacity, w.faults = 3, map[int]faultKind{w.steps + step: lostResponse}
				}
			}
			_ = w.runSession(t, Outward)
			liftAt := time.Now().Add(time.Minute)
			w.onStep = func() {
				if time.Now().After(liftAt) {
					w.rabbit.capacity = 0
				}
			}
			w.moveAll(t, Outward)
			wantAtLeastOnce(t, w, bodies(&w.rabbit))
		}
	})
}
