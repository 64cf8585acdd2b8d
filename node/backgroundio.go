package node

import (
	"math"

	"warren/node/alarm"
	"warren/node/shortage"
	"warren/storage/background"
	"warren/storage/vfs"
)

// backgroundIO is the node's Scheduler, with what tells it when to stop pacing.
type backgroundIO struct {
	*background.Scheduler
	alarm *alarm.Monitor
}

func (n *Node) newBackgroundIO(files vfs.FS) backgroundIO {
	b := backgroundIO{Scheduler: background.New(files), alarm: n.alarm}
	b.Tune(n.cfg.Tuning.Limits)
	b.FitMemory(int64(n.cfg.TotalMemory()))
	b.setHeadroom(n.alarm.DiskHeadroom()) // opening the log already removes files
	return b
}

// setHeadroom ends the pacing before any protection could engage for want of the space that removed files still take.
func (b backgroundIO) setHeadroom(bytes int64) {
	bytes -= b.UnfreedBytes()
	hasRoom := shortage.IsAmple(bytes, math.MaxInt64) // enough on any disk, so this one need not be measured again
	if !hasRoom {
		_, _, size := b.alarm.Disk()
		hasRoom = shortage.IsAmple(bytes, int64(min(size, math.MaxInt64)))
	}

	memoryAlarm, _ := b.alarm.Raised()
	b.SetUrgent(memoryAlarm || !hasRoom)
}

// compactionTurn returns this node's position among all nodes, from 0 to below 1.
func (n *Node) compactionTurn() float64 {
	nodes := n.broker.View().Nodes()
	for i, node := range nodes {
		if string(node.ID) == n.cluster.ID() {
			return float64(i) / float64(len(nodes))
		}
	}
	return 0
}
