package node

import (
	"time"

	"warren/broker"
	"warren/cluster"
	"warren/internal/buffer"
	"warren/mq"
)

// lane is the cluster's lane with the broker's names for nodes.
type lane struct {
	c *cluster.Cluster
	// ledFor is for how long this node has led the metadata; 0 if it does not.
	ledFor func() time.Duration
}

// deadAfter is how long a node may be out of reach before it is counted as ended.
const deadAfter = 10 * time.Second

// Self is this node.
func (l lane) Self() mq.NodeID { return mq.NodeID(l.c.ID()) }

// Send puts a frame on the way.
func (l lane) Send(to mq.NodeID, frame []byte) bool { return l.c.Send(string(to), frame) }

// Give puts a frame on the way whose memory is used again.
func (l lane) Give(to mq.NodeID, frame []byte) bool { return l.c.Give(string(to), frame) }

// Buffers has memory for frames.
func (l lane) Buffers() *buffer.Pool { return l.c.Buffers() }

// Dead says that a node has ended, or counts as ended: its machine may have lost its
// power, or it ended before this node could notice. The leader of the metadata,
// which has a majority, counts it out after deadAfter without any way to it.
func (l lane) Dead(id mq.NodeID) bool {
	return l.c.Dead(string(id)) || min(l.c.Silence(string(id)), l.ledFor()) >= deadAfter
}

// Away is for how long a node has found no way to this one.
func (l lane) Away(id mq.NodeID) time.Duration { return l.c.Away(string(id)) }

// Peers are the nodes that can be reached.
func (l lane) Peers() []mq.NodeID {
	ids := l.c.Peers()
	out := make([]mq.NodeID, len(ids))
	for i, id := range ids {
		out[i] = mq.NodeID(id)
	}
	return out
}

// frameHandler hands what comes over the lane to the broker.
type frameHandler struct{ b *broker.Broker }

// PeerUp says that a node can be reached.
func (f frameHandler) PeerUp(id string) { f.b.PeerUp(mq.NodeID(id)) }

// PeerDown says that it cannot any more.
func (f frameHandler) PeerDown(id string) { f.b.PeerDown(mq.NodeID(id)) }

// Frame takes one frame.
func (f frameHandler) Frame(from string, frame []byte) { f.b.Frame(mq.NodeID(from), frame) }
