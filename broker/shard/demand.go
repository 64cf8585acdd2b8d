package shard

import (
	"slices"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
)

// demandWait is how long a CallDemand waits for a change. It bounds the life of an abandoned request.
const demandWait = time.Minute

// demands notifies the links of federated queues when to fetch messages. A queue has demand while it is not
// paused, has no ready message, and a consumer of priority 0 or more has credit. A link consumes with priority -1,
// so it causes no demand in its upstream queue.
type demands struct{ featureBase }

// demandWatch is a CallDemand that waits until the queue's demand differs from lastDemand, the value that the
// requester last saw.
type demandWatch struct {
	peer.Request
	lastDemand bool
	timer      *time.Timer
}

func (ds *demands) stop() { ds.l.eachQueue(ds.forget) }

func (*demands) forget(q *leaderQueue) {
	for _, w := range q.watches {
		w.timer.Stop()
		w.TryAgain()
	}
	q.watches = nil
}

func (ds *demands) serve(a peer.Request, rec *meta.Queue, lastDemand bool) {
	w := &demandWatch{Request: a, lastDemand: lastDemand}
	q := ds.l.ensureQueue(rec)
	w.timer = ds.l.after(demandWait, func() {
		if i := slices.Index(q.watches, w); i >= 0 {
			q.watches = slices.Delete(q.watches, i, i+1)
			w.TryAgain()
		}
	})
	q.watches = append(q.watches, w)
	ds.l.markDirty(q)
}

// notify responds to the watches whose lastDemand is out of date. It is called after each dispatch of a
// queue.
func (ds *demands) notify(q *leaderQueue) {
	if len(q.watches) == 0 {
		return
	}
	priority, hasCredit := q.dispatcher.NextPriority()
	demand := hasCredit && !q.isPaused() && priority >= 0 && ds.l.queueCounts(q.id).Ready == 0
	q.watches = slices.DeleteFunc(q.watches, func(w *demandWatch) bool {
		if w.lastDemand != demand {
			w.timer.Stop()
			w.Done()
		}
		return w.lastDemand != demand
	})
}
