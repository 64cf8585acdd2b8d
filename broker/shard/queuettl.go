package shard

import (
	"crypto/sha256"
	"encoding/hex"
	"time"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// A queue with x-expires is deleted after that time without a consumer, a get or a declare (RabbitMQ,
// "Queue TTL"). Publishing does not count as use. The leader uses the monotonic clock, so a change of
// leader restarts the time, and a jump of the wall clock has no effect. A migration suspends the expiry,
// and a full period follows its end.

// expireRetry is the delay before an expired queue is checked again while a node's report is missing.
const expireRetry = 500 * time.Millisecond

type queueTTL struct {
	featureBase
	bulkExpiry
}

func (qt *queueTTL) stop() {
	qt.stopScan()
	qt.l.eachQueue(qt.forget)
}

func (*queueTTL) forget(q *leaderQueue) { q.idleTimer.stop() }

// idleTimer measures the time that a queue with x-expires has left.
type idleTimer struct {
	deadline    time.Time // zero while the timer is stopped
	timer       *time.Timer
	hadConsumer bool // the queue has had a consumer since the timer started
	migrating   bool // the queue was being migrated when the timer started
}

func (t *idleTimer) isRunning() bool { return !t.deadline.IsZero() }

func (t *idleTimer) stop() {
	t.deadline = time.Time{}
	if t.timer != nil {
		t.timer.Stop()
	}
}

// endMs returns the wall clock time of the expiry, for display, or 0 if the timer is stopped.
func (t *idleTimer) endMs(nowMs func() int64) int64 {
	if !t.isRunning() {
		return 0
	}
	return nowMs() + time.Until(t.deadline).Milliseconds()
}

func (qt *queueTTL) restart(q *leaderQueue) {
	if q.rules.ExpiresMs >= 0 && qt.l.queues[q.id] == q {
		q.idleTimer.migrating = isMigrating(qt.host.View(), q.rec)
		qt.expireAfter(q, mq.Duration(q.rules.ExpiresMs))
	}
}

func (qt *queueTTL) expireAfter(q *leaderQueue, d time.Duration) {
	delete(qt.dormant, q.id)
	q.idleTimer.deadline = time.Now().Add(d)
	if q.idleTimer.timer == nil {
		q.idleTimer.timer = qt.l.after(d, func() { qt.expireQueue(q) })
	} else {
		q.idleTimer.timer.Reset(d)
	}
}

// expireQueue deletes a queue whose x-expires period has elapsed. If the queue has consumers, it is kept, and
// the period restarts when the last consumer ends.
func (qt *queueTTL) expireQueue(q *leaderQueue) {
	if !q.idleTimer.isRunning() || time.Now().Before(q.idleTimer.deadline) {
		return // stopped or restarted
	}
	if !qt.mayDelete() {
		qt.addDue(q.id)
		return
	}
	q.idleTimer.stop()
	switch {
	case q.deletion.inProgress || q.dispatcher.Consumers() > 0:
	case q.idleTimer.migrating || isMigrating(qt.host.View(), q.rec):
		qt.restart(q)
	case !qt.l.resumes.knowsAllConsumers(qt.host.View(), q):
		qt.expireAfter(q, expireRetry)
	default:
		qt.deleting = append(qt.deleting, q.id)
		ms := q.rules.ExpiresMs
		qt.l.deletions.deleteUnused(q, func(rec *meta.Queue) bool {
			return arguments.Expires(rec) == ms && !q.idleTimer.isRunning() && !isMigrating(qt.host.View(), rec)
		})
	}
}

// isMigrating reports whether a queue has a migration link or is excluded from a migration. In both cases its
// consumers may be on the other broker. The parameter names must match those that package migration uses.
func isMigrating(v *meta.View, q *meta.Queue) bool {
	sum := sha256.Sum256([]byte(q.Name))
	name := hex.EncodeToString(sum[:12])
	return v.Parameter(q.VHost, "migration", "queue-"+name) != nil || v.Parameter(q.VHost, "migration", "excluded-"+name) != nil
}

// startAll starts the timers of the queues with x-expires for which this leader has no state yet.
func (qt *queueTTL) startAll() {
	for rec := range qt.host.View().QueuesOf(qt.group) {
		if arguments.Expires(rec) >= 0 && !qt.state.IsClosed(rec.ID) && !qt.keepDormant(rec) {
			qt.l.ensureQueue(rec)
		}
	}
}
