package report

import (
	"cmp"
	"slices"

	"warren/broker/shard"
	"warren/fsm/meta"
	"warren/internal/sortby"
	"warren/management/api"
	"warren/management/diagnosis"
	"warren/mq"
)

// lossesPerReasonMax is how many queues a node reports for each reason.
const lossesPerReasonMax = 100

var (
	reportedLosses = []mq.Removal{mq.Undelivered, mq.DestinationFull, mq.OverDelivered, mq.Discarded, mq.Expired, mq.OverLength}
	limitArguments = map[mq.Removal][]string{mq.Expired: {"x-message-ttl"}, mq.OverLength: {"x-max-length", "x-max-length-bytes"}}
)

// losses returns the largest recent losses of the queues that this node leads.
func (r *Reporter) losses(v *meta.View) (all []api.Loss) {
	for _, why := range reportedLosses {
		losses := slices.DeleteFunc(r.Broker.Losses(why), func(x shard.Loss) bool {
			q := v.QueueByID(x.Queue)
			return !isReported(q, x) || why == mq.OverLength && r.deliversLatestValue(q)
		})
		sortby.Func(losses, func(a, b shard.Loss) int {
			return cmp.Or(cmp.Compare(countLostJobs(b), countLostJobs(a)), cmp.Compare(b.Messages, a.Messages), cmp.Compare(a.Queue, b.Queue))
		})
		for _, x := range losses[:min(len(losses), lossesPerReasonMax)] {
			all = append(all, api.Loss{
				VHost:        x.VHost,
				Name:         x.Name,
				Delayed:      x.IsDelayed,
				Reason:       why,
				Messages:     x.Messages,
				Acked:        x.Acked,
				ByPolicy:     isLimitedByPolicy(v.QueueByID(x.Queue), why),
				WasAcked:     x.WasAcked,
				WasAutoAcked: x.WasAutoAcked,
			})
		}
	}
	return all
}

// countLostJobs returns 0 for a cache, so that many caches cannot displace a work queue from the report.
func countLostJobs(x shard.Loss) uint64 {
	if x.WasAcked {
		return x.Messages
	}
	return 0
}

// isReported excludes deleted and hidden queues, and the limits of queues that end with their client anyway.
func isReported(q *meta.Queue, x shard.Loss) bool {
	switch {
	case q == nil:
		return false
	case q.Role != meta.ClientQueue:
		return x.IsDelayed
	case q.AutoDelete || q.Exclusive:
		return limitArguments[x.Reason] == nil
	}
	return true
}

// deliversLatestValue reports whether a queue has consumers that want only its latest message.
func (r *Reporter) deliversLatestValue(q *meta.Queue) bool {
	return diagnosis.KeepsLatestValue(q) && r.Broker.QueueStats([]mq.QueueID{q.ID})[q.ID].Consumers > 0
}

func isLimitedByPolicy(q *meta.Queue, why mq.Removal) bool {
	return slices.ContainsFunc(limitArguments[why], func(key string) bool {
		declared, isDeclared := q.Args.Int(key)
		effective, isSet := q.EffectiveArgs().Int(key)
		return isSet && (!isDeclared || effective != declared)
	})
}
