package shard

import (
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

// A durable auto-delete queue outlives its last consumer if the broker ended that consumer, or if the leader did not
// see it end. The queue then has a reprieve, in which its application can return. The leader measures it as it does
// x-expires: on the monotonic clock, and anew after a failover, during which no application could return.

// ReprieveTime is how long the application of a named queue has to return, unless the queue has x-expires.
const ReprieveTime = 5 * time.Minute

// reprieve measures how long a queue has been without a consumer and a get.
type reprieve struct {
	start time.Time // zero while the time does not run
	gets  uint64    // at start
}

// CheckReprieves starts and ends the reprieves of queues that have a meta.MarkConsumed. Call it every few seconds.
func (s *Replica) CheckReprieves(queues []mq.QueueID) {
	s.withActiveLeader(func(l *leader) {
		v := l.host.View()
		for _, id := range queues {
			if l.opened && l.isServable(v, id) {
				l.deletions.checkReprieve(v, v.QueueByID(id))
			}
		}
	})
}

func (ds *deletions) checkReprieve(v *meta.View, rec *meta.Queue) {
	q := ds.l.ensureQueue(rec)
	r, gets := &q.idleTimer.reprieve, q.stats.Get+q.stats.GetNoAck+q.stats.GetEmpty
	switch {
	case !ds.isAbandoned(v, rec, q):
		*r = reprieve{}
		return
	case r.start.IsZero() || gets != r.gets:
		*r = reprieve{start: time.Now(), gets: gets}
	}

	if !rec.HasGeneratedName() && time.Since(r.start) < ReprieveTime {
		return
	}

	// From here on, this is the end of a consumer that followed the declaration in the mark. The deletion checks against
	// current metadata that there is no later declaration, and that all nodes have reported no consumer.
	q.noteConsumerEnd(rec.Redeclared)
	ds.autoDeleteIfUnused(q)
}

// isAbandoned reports whether the time of a queue's reprieve runs.
func (ds *deletions) isAbandoned(v *meta.View, rec *meta.Queue, q *leaderQueue) bool {
	if !v.WasConsumed(rec) || q.dispatcher.Consumers() > 0 || q.deleting {
		return false
	}

	hasOwnTime := q.rules.ExpiresMs >= 0
	noNodeServes := v.InMaintenance(ds.lane.Self()) // a drained node leads only if no other can
	return rec.HasGeneratedName() || !hasOwnTime && !noNodeServes
}
