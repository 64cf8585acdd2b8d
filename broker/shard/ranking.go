package shard

import (
	"warren/broker/dispatch"
	"warren/broker/topology/arguments"
	"warren/fsm/queue"
	"warren/mq"
)

// A dispatcher sorts a queue's messages by the priorities in leaderQueue.ranking. When the queue's rules have others, the
// messages are sorted again at the start of the next dispatch, where nothing has been decided by the old ranks.

func (l *leader) newDispatcher(q *leaderQueue) *dispatch.Queue {
	if q.rules.GroupHeader != "" {
		l.keyOrders.add(q)
		return dispatch.NewKeyed(keyHolding{l.keyOrders, q.id}, q.rules.GroupConcurrency)
	}
	if q.ranking.Ranks() == 1 {
		return dispatch.New(arguments.SingleActive(q.rec))
	}
	return dispatch.NewRanked(arguments.SingleActive(q.rec), l.ranksOf(q))
}

// ranksOf describes q.ranking to the dispatcher.
func (l *leader) ranksOf(q *leaderQueue) dispatch.Ranks {
	if q.ranking.Ranks() == 1 {
		return dispatch.Ranks{}
	}

	defaultRank := q.ranking.Rank(0, 0)
	return dispatch.Ranks{
		N:       q.ranking.Ranks(),
		Default: defaultRank,
		Of: func(seq mq.Seq) uint16 {
			if flags, priority, ok := l.bodies.FlagsAndPriority(uint64(q.id), uint64(seq)); ok {
				return q.rankOf(flags, priority)
			}
			return defaultRank // the message was removed, so its rank is unused
		},
	}
}

// rankAll reports the rank of every message to a dispatcher that knows none. It skips the messages that certainly have
// the default rank.
func (l *leader) rankAll(q *leaderQueue, st *queue.Queue) {
	if q.ranking.Ranks() == 1 {
		return
	}

	seq, ok := st.Next(1)
	if q.ranking.Max == 0 || !l.prioritizedQueues[q.id] {
		seq, ok = l.nextUndone(q.id, 1)
	}
	if ok {
		q.dispatcher.Enqueued(seq-1, q.ranking.Rank(0, 0))
	}
	for ; ok; seq, ok = st.Next(seq + 1) {
		flags, priority, _ := l.bodies.FlagsAndPriority(uint64(q.id), uint64(seq))
		q.dispatcher.Enqueued(seq, q.rankOf(flags, priority))
	}
	q.dispatcher.Enqueued(st.Last(), q.ranking.Rank(0, 0)) // without a scan, this gives all messages the default rank
}

// wantedRanking returns the priorities of a queue's rules. A keyed queue has no ranks, also for undone messages.
func (q *leaderQueue) wantedRanking() arguments.Priorities {
	ranking := q.rules.Priorities
	ranking.UndoneFirst = q.undone.hasHadAny && q.rules.GroupHeader == ""
	return ranking
}

// rerank sorts a queue by its wantedRanking. That takes as long as it does for a new leader.
func (l *leader) rerank(q *leaderQueue, st *queue.Queue) {
	q.ranking = q.wantedRanking()
	q.dispatcher.Rerank(l.ranksOf(q), func() { l.rankAll(q, st) })
	q.marks.leveling = levelingWanted
}
