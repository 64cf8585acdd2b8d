package peer

import (
	"time"

	"warren/internal/buffer"
	"warren/mq"
)

// Lane carries frames between nodes. Frames from one node to another arrive in
// order or, when the connection between the two is lost, not at all; both
// sides hear of it (PeerDown, PeerUp). A frame to the own node takes the same
// way, through a goroutine of its own.
type Lane interface {
	Self() mq.NodeID
	// Send never blocks and takes frame over; false means the peer is down.
	Send(to mq.NodeID, frame []byte) bool
	// Give is Send for a frame that nobody else reads, and that goes to no other node. Its memory is used again.
	Give(to mq.NodeID, frame []byte) bool
	// Buffers has memory for frames, and takes back that of frames which have come.
	Buffers() *buffer.Pool
	// Peers are the other nodes whose connection is up.
	Peers() []mq.NodeID
	// Dead says that a node is known to have ended, not merely silent.
	Dead(id mq.NodeID) bool
	// Away is for how long a node has had no connection to this one, and known it; 0 if there is one.
	Away(id mq.NodeID) time.Duration
}
