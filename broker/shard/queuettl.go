package shard

import (
	"math"
	"time"

	"warren/broker/arguments"
	"warren/fsm/meta"
)

// A queue with x-expires is deleted when nobody has used it for so long: it
// has no consumer, nobody asks it for a message, nobody declares it again
// (RabbitMQ, "Queue TTL"). Publishing to it is no use. Its leader keeps the
// time on the monotonic clock, so a change of leader starts it over, and a jump
// of the wall clock changes nothing.

const (
	// expireRetry is how soon a leader looks again at a queue whose time is over
	// while a node has not said yet what consumers it has.
	expireRetry = 500 * time.Millisecond
	// idleMsMax is the longest x-expires that can be added to a time: about 146 years.
	idleMsMax = math.MaxInt64 / 2 / int64(time.Millisecond)
)

// idleTime is the time that a queue with x-expires has left. Guarded by Replica.mu.
type idleTime struct {
	end   time.Time // zero while the time does not run
	timer *time.Timer
}

func (t *idleTime) runs() bool { return !t.end.IsZero() }

func (t *idleTime) stop() {
	if t.runs() {
		t.end = time.Time{}
		t.timer.Stop()
	}
}

// endMs is the end by the wall clock, for display; 0 while the time does not run.
func (t *idleTime) endMs(nowMs func() int64) int64 {
	if !t.runs() {
		return 0
	}
	return nowMs() + time.Until(t.end).Milliseconds()
}

// usedNow starts the time of a queue over. Runs with mu held.
func (s *Replica) usedNow(q *ledQueue) {
	if q.rules.ExpiresMs >= 0 && s.lead.queues[q.id] == q {
		s.expireAfter(q, time.Duration(min(q.rules.ExpiresMs, idleMsMax))*time.Millisecond)
	}
}

// expireAfter runs with mu held.
func (s *Replica) expireAfter(q *ledQueue, d time.Duration) {
	q.idle.end = time.Now().Add(d)
	if q.idle.timer == nil {
		q.idle.timer = time.AfterFunc(d, func() { s.expireQueue(q) })
	} else {
		q.idle.timer.Reset(d)
	}
}

// expireQueue looks at a queue whose time is over. One that has consumers gets a
// new lease when the last of them goes.
func (s *Replica) expireQueue(q *ledQueue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !q.idle.runs() || time.Now().Before(q.idle.end) {
		return // stopped, as it is with the queue or the leadership, or started over
	}
	q.idle.stop()
	switch {
	case q.unused || q.d.Consumers() > 0:
	case !s.knowsAll(s.host.View(), q):
		s.expireAfter(q, expireRetry)
	default:
		ms := q.rules.ExpiresMs
		s.goUnused(q, func(rec *meta.Queue) bool { return arguments.Expires(rec) == ms && !q.idle.runs() })
	}
}

// findExpiring begins the time of queues that this leader has not touched. Runs
// with mu held.
func (s *Replica) findExpiring() {
	for rec := range s.host.View().QueuesOf(s.group) {
		if arguments.Expires(rec) >= 0 {
			s.queue(rec)
		}
	}
}

// QueuesCreated hears from the metadata of queues that nobody may ever touch:
// those that expire, and after a restart of all nodes those that are full. A
// group may have a leader before its node has the metadata again.
func (s *Replica) QueuesCreated(recs []*meta.Queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lead == nil {
		return
	}
	view := s.host.View()
	for _, rec := range recs {
		if rec = s.living(view, rec.ID); rec == nil {
			continue // deleted or moved since; else policies may have changed it
		}
		if arguments.Expires(rec) >= 0 {
			s.queue(rec)
		}
		if s.lead.opened { // else findDue looks at it
			s.notice(rec)
		}
	}
	s.dispatch()
}

// forget takes a queue out.
func (e *expiries) forget(q *ledQueue) {
	q.headMs, q.retryMs = 0, 0
	e.watch(q)
}
