package shard

import (
	"slices"
	"time"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// One policy can make all queues expire, which is how an operator ends a leak of queues. That must need little memory.
// Unused queues therefore share one timer and need no leaderQueue, and few are deleted at a time. All of this can only
// delay the call of expireQueue, which makes all decisions.

const (
	eagerQueuesMax = 1024 // a leader with this many leaderQueues creates none for a timer alone
	expiriesMax    = 256
	// The leader looks for ended deletions after expiryPause, and scans the dormant queues at most once in scanPause.
	expiryPause, scanPause = 10 * time.Millisecond, time.Second
)

// bulkExpiry is the part of queueTTL that serves many queues.
type bulkExpiry struct {
	dormant   map[mq.QueueID]dormantQueue
	scanAt    time.Time    // zero if no scan is scheduled
	scan      *time.Timer  // nil before the first
	due       []mq.QueueID // they wait for their turn, which is scheduled while there are any
	turnBegan bool         // the timer of that turn has fired in this hold of the lock
	deleting  []mq.QueueID // some may have ended
}

// dormantQueue is a deadline that scanDormant watches in place of a timer. A use of the queue starts a real timer.
type dormantQueue struct {
	deadline  time.Time
	expiresMs int64
	arrived   uint64 // meta.Queue.Arrived, which changes if the queue has been in another group meanwhile
	isDue     bool
}

func (d dormantQueue) isFor(rec *meta.Queue) bool {
	return !d.deadline.IsZero() && d.expiresMs == arguments.Expires(rec) && d.arrived == rec.Arrived
}

// keepDormant updates the timer of a queue, and reports whether that runs without a leaderQueue.
func (qt *queueTTL) keepDormant(rec *meta.Queue) bool {
	if qt.l.queues[rec.ID] != nil { // its entry, if any, is its only timer
		return false
	}
	if qt.dormant[rec.ID].isFor(rec) {
		return true
	}
	delete(qt.dormant, rec.ID)
	ms := arguments.Expires(rec)
	if ms < 0 || len(qt.l.queues) < eagerQueuesMax || isMigrating(qt.host.View(), rec) {
		return false
	}
	st := qt.state.Queue(rec.ID)
	if st != nil && !st.HasNoContent() {
		return false
	}
	qt.addDormant(rec)
	return true
}

// restartForPolicy is like restart, for what may be all queues. Timers that fire together would each take a goroutine.
func (qt *queueTTL) restartForPolicy(q *leaderQueue) {
	if len(qt.l.queues) < eagerQueuesMax {
		qt.restart(q)
		return
	}
	q.idleTimer.stop()
	q.idleTimer.migrating = isMigrating(qt.host.View(), q.rec)
	q.idleTimer.deadline = qt.addDormant(q.rec)
}

func (qt *queueTTL) addDormant(rec *meta.Queue) (deadline time.Time) {
	ms := arguments.Expires(rec)
	if qt.dormant == nil {
		qt.dormant = map[mq.QueueID]dormantQueue{}
	}
	d := dormantQueue{deadline: time.Now().Add(mq.Duration(ms)), expiresMs: ms, arrived: rec.Arrived}
	qt.dormant[rec.ID] = d
	qt.scheduleScan(d.deadline)
	return d.deadline
}

// startTimer starts the timer of a new leaderQueue, or continues the one that ran without it.
func (qt *queueTTL) startTimer(q *leaderQueue) {
	d := qt.dormant[q.id]
	delete(qt.dormant, q.id)
	qt.restart(q)
	if d.isFor(q.rec) && q.idleTimer.isRunning() {
		qt.expireAfter(q, time.Until(d.deadline))
	}
}

func (qt *queueTTL) scheduleScan(at time.Time) {
	if !qt.scanAt.IsZero() && !at.Before(qt.scanAt) {
		return
	}
	qt.stopScan()
	qt.scanAt = at
	qt.scan = qt.l.after(max(time.Until(at), scanPause), qt.scanDormant)
}

func (qt *queueTTL) stopScan() {
	qt.scanAt = time.Time{}
	if qt.scan != nil {
		qt.scan.Stop()
	}
}

func (qt *queueTTL) scanDormant() {
	qt.stopScan()
	now := time.Now()
	for id, d := range qt.dormant {
		switch {
		case d.isDue:
		case now.Before(d.deadline):
			qt.scheduleScan(d.deadline)
		default:
			d.isDue = true
			qt.dormant[id] = d
			qt.addDue(id)
		}
	}
	slices.Sort(qt.due) // queues of similar age share pages of memory, which then become free
}

func (qt *queueTTL) addDue(id mq.QueueID) {
	if len(qt.due) == 0 {
		qt.scheduleTurn()
	}
	qt.due = append(qt.due, id)
}

func (qt *queueTTL) scheduleTurn() { qt.l.after(expiryPause, func() { qt.turnBegan = true }) }

// mayDelete reports whether fewer than expiriesMax deletions of expired queues are in progress.
func (qt *queueTTL) mayDelete() bool {
	if len(qt.deleting) >= expiriesMax {
		qt.deleting = slices.DeleteFunc(qt.deleting, func(id mq.QueueID) bool {
			q := qt.l.queues[id]
			return q == nil || !q.deleting
		})
	}
	return len(qt.deleting) < expiriesMax
}
