package shard

import (
	"cmp"
	"maps"
	"time"

	"warren/broker/route/address"
	"warren/broker/shard/handover"
	"warren/fsm/meta"
	"warren/internal/sortby"
	"warren/mq"
)

const (
	// lossPeriod is how often continuing losses are logged. A run ends with a period that has none.
	lossPeriod = time.Minute
	// lossLinesMax is how many queues the log names for one reason, both during a period and at its end.
	lossLinesMax = 10
	// lossRunsMax bounds the runs of one reason. At that number, the smaller half is reduced to a sum.
	lossRunsMax = 1024
)

// Loss counts the messages that have recently left one queue for one reason, and reached no consumer or other queue.
type Loss struct {
	Queue       mq.QueueID
	VHost, Name string
	IsDelayed   bool // Name is that of a delayed exchange
	Reason      mq.Removal
	Messages    uint64
	Acked       uint64 // the queue's acknowledgements during the same time
	// WasAcked and WasAutoAcked tell how the queue has been consumed since its declaration.
	WasAcked, WasAutoAcked bool
}

// recentLosses counts and logs the messages that are removed without being consumed. The first loss of a queue is logged at
// once, and later ones as a total for each period.
type recentLosses struct {
	featureBase
	byReason [len(mq.Removals{})]lossRuns
	timer    *time.Timer // ends the period; nil while there are no runs
}

type lossRuns struct {
	byQueue    map[mq.QueueID]*lossRun
	firstLines int // logged in this period
	// The losses that the log will give only as a sum. A queue counts again each time that its run is evicted.
	otherQueues, otherMessages uint64
}

// sortByUnlogged returns the runs, beginning with those that have lost the most since their last line.
func (runs *lossRuns) sortByUnlogged() []*lossRun {
	return sortby.Collect(maps.Values(runs.byQueue), func(a, b *lossRun) int {
		return cmp.Or(cmp.Compare(b.unlogged, a.unlogged), cmp.Compare(a.Queue, b.Queue))
	})
}

func (runs *lossRuns) addToOthers(run *lossRun) {
	if run.unlogged > 0 {
		runs.otherQueues++
		runs.otherMessages += run.unlogged
		run.unlogged = 0
	}
}

func (runs *lossRuns) evictSmallerHalf() {
	for _, run := range runs.sortByUnlogged()[len(runs.byQueue)/2:] {
		runs.addToOthers(run)
		delete(runs.byQueue, run.Queue)
	}
}

type lossRun struct {
	Loss
	ackedBefore uint64
	unlogged    uint64
	continues   bool // it has grown in this period
}

// record counts a removal if it is a loss. q is nil if the queue has been deleted meanwhile.
func (ls *recentLosses) record(q *meta.Queue, why mq.Removal, count uint64) {
	switch why {
	case mq.Acknowledged, mq.AutoAcked, mq.Moved, mq.DeadLettered:
		return
	}
	x := Loss{Reason: why, Messages: count}
	if q != nil {
		x.Queue, x.VHost, x.Name = q.ID, q.VHost, q.Name
	}
	if count > 0 {
		ls.add(x)
	}
}

func (ls *recentLosses) recordHandover(x *handover.Transfer, why mq.Removal) {
	ls.add(Loss{
		Queue:     x.Source.Source(),
		VHost:     x.VHost,
		Name:      x.Queue,
		IsDelayed: x.Why == address.DelayOver,
		Reason:    why,
		Messages:  1,
	})
}

func (ls *recentLosses) add(x Loss) {
	runs := &ls.byReason[x.Reason]
	run := runs.byQueue[x.Queue]
	if run != nil {
		run.Messages += x.Messages
		run.unlogged += x.Messages
		run.continues = true
		return
	}
	if len(runs.byQueue) == lossRunsMax {
		runs.evictSmallerHalf()
	}
	if runs.byQueue == nil {
		runs.byQueue = map[mq.QueueID]*lossRun{}
	}
	run = &lossRun{Loss: x, ackedBefore: ls.countAcked(x.Queue), unlogged: x.Messages, continues: true}
	runs.byQueue[x.Queue] = run
	if runs.firstLines < lossLinesMax {
		runs.firstLines++
		ls.logRun(run)
	}
	ls.beginPeriod()
}

func (ls *recentLosses) countAcked(id mq.QueueID) uint64 {
	q := ls.l.queues[id]
	if q == nil {
		return 0
	}
	return q.stats.Ack
}

func (ls *recentLosses) beginPeriod() {
	if ls.timer == nil {
		ls.timer = ls.l.after(lossPeriod, ls.endPeriod)
	}
}

func (ls *recentLosses) endPeriod() {
	ls.timer = nil
	for why := range ls.byReason {
		ls.logTotals(mq.Removal(why))
		runs := &ls.byReason[why]
		runs.firstLines = 0
		maps.DeleteFunc(runs.byQueue, func(_ mq.QueueID, run *lossRun) bool { return !run.continues })
		for _, run := range runs.byQueue {
			run.continues = false
			ls.beginPeriod()
		}
	}
}

func (ls *recentLosses) stop() {
	if ls.timer != nil {
		ls.timer.Stop()
	}
	for why := range ls.byReason {
		ls.logTotals(mq.Removal(why))
	}
}

// logTotals logs the queues that have lost the most since their last line, and the sum of all others.
func (ls *recentLosses) logTotals(why mq.Removal) {
	runs := &ls.byReason[why]
	for i, run := range runs.sortByUnlogged() {
		if i < lossLinesMax && run.unlogged > 0 {
			ls.logRun(run)
		} else {
			runs.addToOthers(run)
		}
	}
	if runs.otherQueues > 0 {
		ls.logLine(why, runs.otherMessages, "other_queues", runs.otherQueues)
	}
	runs.otherQueues, runs.otherMessages = 0, 0
}

func (ls *recentLosses) logRun(run *lossRun) {
	key := "queue"
	if run.IsDelayed {
		key = "exchange"
	}
	name := cmp.Or(run.Name, "(deleted)")
	ls.logLine(run.Reason, run.unlogged, "vhost", run.VHost, key, name, "last_queue", name) // earlier releases have only last_queue
	run.unlogged = 0
}

func (ls *recentLosses) logLine(why mq.Removal, messages uint64, source ...any) {
	log := ls.slog.Info
	if why == mq.Undelivered || why == mq.DestinationFull || why == mq.OverDelivered {
		log = ls.slog.Warn
	}
	log("messages removed without being consumed", append([]any{"reason", why.String(), "messages", messages}, source...)...)
}

// Losses returns the recent losses for one reason in the queues that this node leads.
func (s *Replica) Losses(why mq.Removal) (all []Loss) {
	s.withLeader(func(l *leader) {
		for id, run := range l.recentLosses.byReason[why].byQueue {
			x := run.Loss
			x.Acked = max(l.recentLosses.countAcked(id), run.ackedBefore) - run.ackedBefore
			removed := l.state.Removals(id)
			x.WasAcked, x.WasAutoAcked = removed[mq.Acknowledged] > 0, removed[mq.AutoAcked] > 0
			all = append(all, x)
		}
	})
	return all
}
