package node

import (
	"warren/node/disk"
	"warren/storage/background"
	"warren/storage/vfs"
)

// Background I/O is paced while the headroom exceeds the smaller of pacedHeadroomMax and pacedHeadroomPercent of the disk.
// No protection can then engage for want of the space that removed files still take.
const pacedHeadroomMax, pacedHeadroomPercent = 8 << 30, 37

func (n *Node) newBackgroundIO(files vfs.FS) *background.Scheduler {
	s := background.New(files)
	s.Tune(n.cfg.Tuning.Limits)
	s.SetUrgent(!hasRoomForPacing(n.diskMeter.Measure(), 0)) // opening the log already removes files
	return s
}

func hasRoomForPacing(s disk.Space, unfreedBytes int64) bool {
	return s.Headroom()-unfreedBytes > min(pacedHeadroomMax, s.Size/100*pacedHeadroomPercent)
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
