package shard

import (
	"cmp"
	"container/heap"
	"time"

	"warren/broker/dispatch"
	"warren/broker/route/address"
	"warren/fsm/queue"
	"warren/mq"
)

// A message's expiry is a wall clock time that its home node computes during routing. Most messages expire in the order of
// their queue, so the leader watches its head; earlyexpiry.go has the others. ttlstart.go and expiryclock.go keep commits
// from using up a TTL.

// expiryWaitMax is the longest sleep of the group's expiry timer. A timer does not notice a jump of the wall
// clock, so this bounds the delay after one.
const expiryWaitMax = time.Second

// expiryBatchMax is about how many messages one run of that timer may remove across all queues.
const expiryBatchMax = 4 * WithdrawnMax

// expiries removes expired messages. Its timer also serves the other times of all queues.
type expiries struct {
	featureBase
	heads   dueHeap
	timer   *time.Timer
	armedMs int64 // when the timer fires; 0 if it is not set

	nExtensions int // of all queues
}

// watchedTime is a reason to dispatch a queue at a certain time.
type watchedTime int

const (
	headTime     watchedTime = iota // a head expires
	earlyTime                       // another message does
	retryTime                       // a delayed retry is due
	scheduleTime                    // a scheduled message is
	watchedTimes
)

type queueExpiry struct {
	mayExpire bool                // false only if no message in the queue has an expiry
	timesMs   [watchedTimes]int64 // 0 unless it is watched
	dueMs     int64               // the earliest of those; 0 if the queue is not in the heap
	index     int                 // position in expiries.heads

	latest latestExpiry
	early  *earlyExpiries // nil until a message expires before an earlier one

	passedSeq  mq.Seq      // messages up to this one have waited while no consumer could take them
	extensions []extension // in the order of their messages
	clock      expiryClock
	watch      ttlWatch
}

// isExpired reports whether a message has expired. A message with a TTL of 0 expires only if it is
// redelivered.
func isExpired(expiryMs, nowMs int64, redelivered bool) bool {
	if expiryMs == queue.ExpiresAtOnce {
		return redelivered
	}
	return expiryMs > 0 && expiryMs <= nowMs
}

// expire withdraws an expired message that was picked for k. If the queue is throttled, it requeues the
// message instead and returns false.
func (ex *expiries) expire(q *leaderQueue, k dispatch.Key, seq mq.Seq) bool {
	if ex.l.exits.isThrottled(q) {
		q.dispatcher.Return(k, []mq.Seq{seq})
		return false
	}
	ex.l.exits.withdraw(q, seq, address.TimedOut)
	return true
}

// expireHeads withdraws the expired head of each rank (RabbitMQ 4.3, "Priority-Aware Message Expiration"),
// and returns the earliest expiry of the remaining heads; 0 if none expires.
func (ex *expiries) expireHeads(q *leaderQueue, st *queue.Queue, nowMs int64, deliverable bool, excess *excess) (soonestMs int64) {
	foundHead := false
	for rank := 0; q.expiry.mayExpire; {
		if ex.l.exits.isThrottled(q) {
			return 0 // the queue is dispatched again when its withdrawals are committed
		}
		seq, at, ok := q.removableHead(st, rank)
		if !ok {
			q.expiry.mayExpire = foundHead || q.count(st) > 0
			break
		}
		expiryMs, known := ex.bodies.Expiry(uint64(q.id), uint64(seq))
		expiryMs = q.expiryOf(seq, expiryMs)
		if known && expiryMs > nowMs {
			expiryMs = ex.correctOverdated(q, st, seq, expiryMs, nowMs)
		}
		if known && isExpired(expiryMs, q.expiry.clock.read(nowMs), !deliverable) {
			ex.l.exits.withdraw(q, seq, address.TimedOut)
			excess.subtract(q, seq)
			rank = at
			continue
		}
		// If the expiry is unknown, the message is on disk. The queue is dispatched again when it is loaded.
		if known && expiryMs > 0 && (soonestMs == 0 || expiryMs < soonestMs) {
			soonestMs = expiryMs
		}
		foundHead, rank = true, at+1
	}
	return soonestMs
}

// expireAfterGet withdraws the expired messages that a get has uncovered, so that its response does not count
// them. A keyed queue leaves that to removeHeads, because the holders of its messages may be unknown.
func (ex *expiries) expireAfterGet(q *leaderQueue, st *queue.Queue) {
	if q.expiry.mayExpire && q.keys == nil && !q.awaitsReturn(st) {
		ex.expireHeads(q, st, ex.nowMs(), true, &excess{})
	}
}

// watch sets one of the times of a queue. 0 and ExpiresAtOnce cancel it.
func (ex *expiries) watch(q *leaderQueue, which watchedTime, ms int64) {
	if ms = max(0, ms); ms != q.expiry.timesMs[which] {
		q.expiry.timesMs[which] = ms
		ex.updateHeapPosition(q)
	}
}

func (ex *expiries) updateHeapPosition(q *leaderQueue) {
	watched := q.expiry.dueMs != 0
	q.expiry.dueMs = 0
	for _, ms := range q.expiry.timesMs {
		q.expiry.dueMs = min(cmp.Or(q.expiry.dueMs, ms), cmp.Or(ms, q.expiry.dueMs))
	}

	switch {
	case q.expiry.dueMs == 0 && watched:
		heap.Remove(&ex.heads, q.expiry.index)
	case q.expiry.dueMs != 0 && watched:
		heap.Fix(&ex.heads, q.expiry.index)
	case q.expiry.dueMs != 0:
		heap.Push(&ex.heads, q)
	}
}

// arm sets the timer for the queue that is due first.
func (ex *expiries) arm() {
	if len(ex.heads) == 0 || ex.armedMs != 0 && ex.armedMs <= ex.heads[0].expiry.dueMs {
		return
	}
	now := ex.nowMs()
	ex.armedMs = min(ex.heads[0].expiry.dueMs, now+expiryWaitMax.Milliseconds())
	wait := time.Duration(max(0, ex.armedMs-now)) * time.Millisecond
	if ex.timer == nil {
		ex.timer = ex.l.after(wait, ex.markDueQueues)
		return
	}
	ex.timer.Reset(wait)
}

func (ex *expiries) stop() {
	if ex.timer != nil {
		ex.timer.Stop()
	}
	ex.l.eachQueue(ex.forgetEarly)
}

func (ex *expiries) markDueQueues() {
	now := ex.nowMs()
	ex.armedMs = 0
	for work := 0; work < expiryBatchMax && len(ex.heads) > 0 && ex.heads[0].expiry.dueMs <= now; { // if work remains, the timer fires again at once
		q := ex.heads[0]
		if st := ex.state.Queue(q.id); st != nil {
			work += int(min(st.Count(), WithdrawnMax))
		}
		for which, ms := range q.expiry.timesMs {
			if ms <= now {
				ex.watch(q, watchedTime(which), 0)
			}
		}
		ex.l.markDirty(q)
	}
	ex.arm()
}

type dueHeap []*leaderQueue

func (h dueHeap) Len() int           { return len(h) }
func (h dueHeap) Less(i, j int) bool { return h[i].expiry.dueMs < h[j].expiry.dueMs }

func (h dueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].expiry.index, h[j].expiry.index = i, j
}

func (h *dueHeap) Push(x any) {
	q := x.(*leaderQueue)
	q.expiry.index = len(*h)
	*h = append(*h, q)
}

func (h *dueHeap) Pop() any {
	last := len(*h) - 1
	q := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return q
}

func (ex *expiries) forget(q *leaderQueue) {
	ex.dropExtensions(q, len(q.expiry.extensions))
	ex.forgetEarly(q)
	q.expiry.timesMs = [watchedTimes]int64{}
	ex.updateHeapPosition(q)
}
