package dispatch

import (
	"testing"

	"warren/internal/costtest"
	"warren/mq"
)

// countingLive contains the seqs 1..lastKept and firstAfterGap..last, and counts lookups and skipped seqs.
type countingLive struct {
	lastKept, firstAfterGap, last mq.Seq
	steps                         int
}

func (l *countingLive) Next(from mq.Seq) (mq.Seq, bool) {
	l.steps++
	if from > l.lastKept && from < l.firstAfterGap {
		l.steps += int(l.firstAfterGap - from)
		from = l.firstAfterGap
	}
	return from, from <= l.last
}

func newAlternatingRanksQueue(n int) *Queue {
	rankOf := func(seq mq.Seq) uint16 { return uint16(seq % 2) }
	q := NewRanked(false, Ranks{N: 3, Default: 2, Of: rankOf})
	for seq := range mq.Seq(n) {
		q.Enqueued(seq+1, rankOf(seq+1))
	}
	return q
}

func TestPurgedRanksScannedOnce(t *testing.T) {
	const n = 10_000
	for _, nAfterPurged := range []mq.Seq{0, 1} {
		q, live := newAlternatingRanksQueue(n+int(nAfterPurged)), &countingLive{lastKept: 1, firstAfterGap: n + 1, last: n + nAfterPurged}
		q.Trim(live)
		if live.steps > 4*n {
			t.Errorf("Trim took %d steps for %d purged messages followed by %d live ones, want a single scan", live.steps, n, nAfterPurged)
		}
	}
}

func TestClaimedMessagesScannedOnce(t *testing.T) {
	const n = 1000
	q, live := New(false), &countingLive{last: n}
	attach(t, q, Consumer{Key: key(1, 1)})
	for seq := range mq.Seq(n) {
		q.Claim(key(1, 1), []mq.Seq{seq + 1}, live)
	}
	live.steps = 0
	for range 100 {
		drain(q, live, noLimit)
	}
	if live.steps > 2*n {
		t.Errorf("%d steps for %d claimed messages, want a single scan", live.steps, n)
	}
}

func TestRankedTakeIsLinear(t *testing.T) {
	costtest.Linear(t, 200_000, func(n int) func() {
		q, live := newAlternatingRanksQueue(n), &liveRange{last: mq.Seq(n)}
		return func() {
			for range n {
				q.Take(live, noLimit, key(1, 1), false)
			}
		}
	})
}

func TestOneHeldMessageDoesNotGrowTheRing(t *testing.T) {
	q, live := New(false), &liveRange{last: 100_000}
	for range live.last {
		if seq, _, _ := q.Take(live, noLimit, key(1, 1), false); seq > 1 {
			q.Settled(seq, seq)
		}
	}
	if len(q.slots.ring) > slotsSparse || !q.IsHeld(1) {
		t.Errorf("ring slots = %d, IsHeld(1) = %v; want at most slotsSparse, true", len(q.slots.ring), q.IsHeld(1))
	}
}

// newQueueWithConsumers returns a queue with n consumers that each hold perConsumer deliveries.
func newQueueWithConsumers(t *testing.T, n, perConsumer int) *Queue {
	q := New(false)
	for i := range n {
		attach(t, q, Consumer{Key: key(1, i), Prefetch: uint32(perConsumer)})
	}
	drain(q, &liveRange{last: mq.Seq(n * perConsumer)}, noLimit)
	return q
}

func TestRemovingHoldersIsLinear(t *testing.T) {
	for name, removeHolder := range map[string]func(q *Queue, k Key){
		"detach":      func(q *Queue, k Key) { q.Detach(k, true) },
		"reconcile":   func(q *Queue, k Key) { q.Reconcile(k, nil) },
		"withdraw":    func(q *Queue, k Key) { q.WithdrawAll(k, func(mq.Seq) {}) },
		"incarnation": func(q *Queue, k Key) { q.DropIncarnation(k.Incarnation) },
	} {
		t.Run(name, func(t *testing.T) {
			costtest.Linear(t, 3200, func(n int) func() {
				q := newQueueWithConsumers(t, n, 20)
				return func() {
					for i := 0; i < n && q.Consumers() > 0; i++ {
						removeHolder(q, key(1, i))
					}
				}
			})
		})
	}
}

func TestAttachingAndDetachingIsLinear(t *testing.T) {
	for name, singleActive := range map[string]bool{"shared": false, "single active": true} {
		t.Run(name, func(t *testing.T) {
			costtest.Linear(t, 16_000, func(n int) func() {
				return func() {
					q := New(singleActive)
					for i := range n {
						if err := q.Attach(Consumer{Key: key(1, i)}); err != nil {
							t.Fatal(err)
						}
					}
					for i := range n {
						q.Detach(key(1, i), true)
					}
				}
			})
		})
	}
}

func TestDeliveryCostIndependentOfIdleConsumers(t *testing.T) {
	for name, idleConsumer := range map[string]func(i int) Consumer{
		"higher priorities without credit": func(i int) Consumer {
			return Consumer{Key: key(2, i), Priority: int32(i + 1), Prefetch: mq.NoCredit}
		},
		"lower priorities": func(i int) Consumer { return Consumer{Key: key(2, i), Priority: int32(-i - 1)} },
	} {
		t.Run(name, func(t *testing.T) {
			costtest.Linear(t, 3200, func(n int) func() {
				q, live := New(false), &liveRange{last: noLimit}
				attach(t, q, Consumer{Key: key(1, 1), Prefetch: 1})
				for i := range n {
					attach(t, q, idleConsumer(i))
				}
				return func() {
					for range 10 * n {
						seq, k, _, _, _ := q.Next(live, noLimit)
						q.AddLinkCredit(k, 1, 0)
						q.Settled(seq, seq)
						q.Credit()
					}
				}
			})
		})
	}
}
