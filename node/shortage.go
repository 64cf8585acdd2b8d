package node

import (
	"context"

	"warren/broker/admin/trash"
	"warren/broker/standby"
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
		YieldingBytes:   n.roomMaker.YieldingBytes,
		DueBytes:        n.roomMaker.DueBytes,
		Sizes:           n.broker.QueueSizes,
		HasLimit:        n.hasLengthLimit,
		Watermark:       n.alarm.Watermark,
		RequestReclaim:  n.alarm.RequestReclaim,
		Report:          n.broker.Blocked.SetDiskReport,
	}, n.slog)
}

// newRoomMaker returns what erases kept messages before that watcher blocks a queue.
func (n *Node) newRoomMaker() *shortage.RoomMaker {
	return shortage.NewRoomMaker(shortage.RoomSources{
		Disk: func() (free, limit, size int64) {
			const bytesMax = 1 << 60 // so that sums cannot overflow
			f, l, s := n.alarm.Disk()
			return int64(min(f, bytesMax)), int64(min(l, bytesMax)), int64(min(s, bytesMax))
		},
		NowMs:           n.clock.LatestMs,
		MessageBytes:    func() int64 { return n.broker.ReplicatedBytes() + n.transientPager.ScratchBytes() },
		KeptBytes:       n.broker.ErasableBytes,
		GiveWay:         n.broker.Trash().GiveWay,
		SurplusLogBytes: n.cluster.SurplusLogBytes,
		RequestReclaim:  n.alarm.RequestReclaim,
	}, n.slog)
}

func (n *Node) giveWayToFollower(ctx context.Context, group uint64, follower string, bytesMax int64) {
	err := n.broker.GiveWayToFollower(ctx, mq.GroupID(group), mq.NodeID(follower), bytesMax)
	n.warnFailed("erasing kept messages for a replica with a full disk", err)
}

// giveWayToStandby lets a purge or a deletion free the space of a standby with a disk alarm, which cannot erase. What
// was removed before the standby stopped stays.
func (n *Node) giveWayToStandby(ctx context.Context) error {
	sinceMs := standby.FullSinceMs(n.broker.View(), n.clock.LatestMs())
	if sinceMs == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, reconcileInterval)
	defer cancel()
	_, err := n.broker.Trash().GiveWay(ctx, trash.Goal{SinceMs: sinceMs, Node: "a standby"})
	return err
}

func (n *Node) setHeadroom(bytes int64) {
	n.backgroundIO.setHeadroom(bytes)
	n.roomMaker.SetHeadroom(bytes)
	n.shortage.SetHeadroom(bytes)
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
