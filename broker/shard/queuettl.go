package shard

import (
	"crypto/sha256"
	"encoding/hex"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

// A queue with x-expires is deleted after that time without a consumer, a get or a declare (RabbitMQ,
// "Queue TTL"). Publishing does not count as use. The leader uses the monotonic clock, so a change of
// leader restarts the time, and a jump of the wall clock has no effect. A migration suspends the expiry,
// and a full period follows its end.

// expireRetry is the delay before an expired queue is checked again while a node's report is missing.
const expireRetry = 500 * time.Millisecond

// queueTTL measures how long queues are unused. It decides nothing; see deletions.expireQueue.
type queueTTL struct {
	featureBase
	bulkExpiry
	fired *leaderQueue // the queue whose timer has fired in this hold of the lock, or nil
}

// takeFired returns and resets fired and turnBegan.
func (qt *queueTTL) takeFired() (q *leaderQueue, turnBegan bool) {
	q, turnBegan = qt.fired, qt.turnBegan
	qt.fired, qt.turnBegan = nil, false
	return q, turnBegan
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
	hadConsumer bool     // the queue has had a consumer since the timer started
	migrating   bool     // the queue was being migrated when the timer started
	reprieve    reprieve // see deletions.checkReprieve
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
		q.idleTimer.timer = qt.l.after(d, func() { qt.fired = q })
	} else {
		q.idleTimer.timer.Reset(d)
	}
}

// isMigrating reports whether a queue has a migration link or is excluded from a migration. In both cases its
// consumers may be on the other broker. The parameter names must match those that package migration uses.
func isMigrating(v *meta.View, q *meta.Queue) bool {
	sum := sha256.Sum256([]byte(q.Name))
	name := hex.EncodeToString(sum[:12])
	return v.Parameter(q.VHost, "migration", "queue-"+name) != nil || v.Parameter(q.VHost, "migration", "excluded-"+name) != nil
}
