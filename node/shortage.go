package node

import (
	"warren/broker/outbox/blocking"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/queuearg"
	"warren/node/shortage"
)

// newShortageWatcher returns the watcher that blocks the largest queues before the disk alarm.
func (n *Node) newShortageWatcher() *shortage.Watcher {
	return shortage.New(shortage.Sources{
		ReplicatedBytes: n.broker.ReplicatedBytes,
		PagedBytes:      n.transientPager.ScratchBytes,
		SurplusLogBytes: n.cluster.SurplusLogBytes,
		UsualLogBytes:   n.cluster.UsualLogBytes,
		Sizes:           n.broker.QueueSizes,
		HasLimit:        n.hasLengthLimit,
		Watermark:       n.alarm.Watermark,
		RequestReclaim:  n.alarm.RequestReclaim,
		Report: func(r blocking.DiskReport) {
			if n.broker.View().Level() >= meta.LevelQuotas {
				n.broker.Blocked.SetDiskReport(r)
			}
		},
	}, n.slog)
}

func (n *Node) hasLengthLimit(id mq.QueueID) bool {
	q := n.broker.View().QueueByID(id)
	if q == nil {
		return false
	}
	if q.Role == meta.RoleRecentHistory {
		return true
	}

	for _, name := range []string{"x-max-length", queuearg.MaxBytes, queuearg.MaxAge} {
		if _, isSet := q.EffectiveArgs().Get(name); isSet {
			return true
		}
	}
	return false
}
