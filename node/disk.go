package node

import (
	"context"
	"sync/atomic"

	"warren/broker/admin/trash"
	"warren/broker/outbox/blocking"
	"warren/broker/shard"
	"warren/broker/standby"
	"warren/cluster"
	"warren/fsm/meta"
	"warren/internal/budget"
	"warren/mq"
	"warren/mq/queuearg"
	"warren/node/disk"
)

// newDiskKeeper needs the broker and the pagers.
func (n *Node) newDiskKeeper() *disk.Keeper {
	n.diskMeter.Unwritten = n.unwrittenBytes
	if n.cfg.Tuning.DiskSpace == nil {
		n.diskMeter.Writes = n.backgroundIO.Writes
	}
	return disk.NewKeeper(n.diskMeter, &diskNode{Node: n}, n.slog)
}

// unwrittenBytes returns the disk space that the accepted messages still need. Those in the outboxes are written
// twice: to the log, and to a segment.
func (n *Node) unwrittenBytes() int64 {
	return n.pager.Unsaved() + 2*n.alarm.Budget.Account(budget.Outboxes).Used()
}

func (n *Node) diskSpace() (free, size int64) {
	s := n.diskMeter.Measure()
	return s.Free, s.Size
}

func (n *Node) diskHeadroom() int64 { return max(0, n.diskMeter.Measure().Headroom()) }

// copyBytesMax returns what a compaction may write before the disk alarm. The copies take space before the originals are
// deleted, and must leave enough for the log and for the messages that arrive meanwhile.
func (n *Node) copyBytesMax() int64 { return n.diskHeadroom() / 3 }

// diskNode implements disk.Node.
type diskNode struct {
	*Node
	alarmSinceMs atomic.Int64 // 0 while the alarm is not due
}

func (n *diskNode) Count(a *disk.Account) {
	a.Kept = n.broker.Trash().KeptBytes()
	a.Live = max(0, n.broker.ReplicatedBytes()-a.Kept)
	a.Paged, a.Log = n.transientPager.ScratchBytes(), n.cluster.LogBytes()
	a.Reserved = n.broker.Blocked.ReservedBytes() + n.cluster.IncomingBytes()
	a.HasLimit, a.Watermark = n.hasLengthLimit, n.alarm.Watermark()
}

func (n *diskNode) QueueSizes() []shard.QueueSize { return n.broker.QueueSizes() }

func (n *diskNode) Free(ctx context.Context, effort disk.Effort) (more bool) {
	how := cluster.Reclaiming{IsUrgent: effort == disk.Thorough, CopyBytesMax: n.copyBytesMax}
	_, isRaised := n.alarm.Raised()
	hasAlarm := isRaised || n.diskMeter.Measure().IsLow()
	if hasAlarm {
		how = cluster.Reclaiming{IsUrgent: true}
		defer n.alarm.Wake()
	}

	n.recorder.Reclaim()
	more = n.reclaimTransient(ctx, hasAlarm)
	return n.cluster.Reclaim(ctx, how) || more || n.backgroundIO.UnfreedBytes() > 0
}

// GiveWay erases nothing on a standby, which tells its primary how much it can keep instead.
func (n *diskNode) GiveWay(ctx context.Context, e disk.Erasure) (found bool, _ error) {
	goal := trash.Goal{BytesMax: e.BytesMax}
	if e.SparesEarlier {
		goal.SinceMs = n.alarmSinceMs.Load()
	}

	hasAlarmEnded := e.SparesEarlier && goal.SinceMs == 0
	if hasAlarmEnded || n.broker.View().IsPassive() {
		return false, nil
	}
	return n.broker.Trash().GiveWay(ctx, goal)
}

func (n *diskNode) Announce(a *disk.Account, p *disk.Plan) {
	if p.Alarm {
		n.alarmSinceMs.CompareAndSwap(0, n.clock.LatestMs())
	} else {
		n.alarmSinceMs.Store(0)
	}

	memoryAlarm, _ := n.alarm.Raised()
	n.backgroundIO.SetUrgent(memoryAlarm || p.Free != disk.NoEffort || !hasRoomForPacing(a.Space, n.backgroundIO.UnfreedBytes()))

	n.broker.Blocked.SetDiskReport(p.Block)
	n.broker.Outboxes.FitDisk(a.Headroom())

	room := blocking.Room{CopyBytes: max(0, a.Room()-n.cluster.IncomingBytes())}

	// A replica that has not opened yet looks like another program's files.
	isTooFull := p.GiveWay != nil || p.Block.NearlyShort
	if isTooFull && n.serving.Load() {
		room.MessageBytes = max(1, a.Live+a.KeptMax())
	}
	n.broker.Blocked.SetRoom(room)
}

func (n *Node) giveWayToFollower(ctx context.Context, group uint64, follower string, bytesMax int64) {
	err := n.broker.GiveWayToFollower(ctx, mq.GroupID(group), mq.NodeID(follower), bytesMax)
	n.warnFailed("erasing kept messages for a replica with a full disk", err)
}

// giveWayToStandby does for the standbys what the plan of a disk does for this node.
func (n *Node) giveWayToStandby(ctx context.Context) error {
	v := n.broker.View()
	room := standby.RoomOf(v, n.clock.LatestMs())
	if room == (standby.Room{}) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, reconcileInterval)
	defer cancel()

	var err error
	if share := v.ShareOfGroups(mq.NodeID(n.cluster.ID())); room.MessageBytesMax > 0 && share > 0 {
		bytesMax := int64(float64(room.MessageBytesMax)*share) - n.diskKeeper.Account().Live
		_, err = n.broker.Trash().GiveWay(ctx, trash.Goal{BytesMax: max(0, bytesMax), Node: "a standby"})
	}
	if err == nil && room.FullSinceMs != 0 {
		_, err = n.broker.Trash().GiveWay(ctx, trash.Goal{SinceMs: room.FullSinceMs, Node: "a standby"})
	}
	return err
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
