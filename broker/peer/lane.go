package peer

import (
	"time"

	"warren/internal/buffer"
	"warren/mq"
)

// DeadAfter is how long the metadata leader must fail to reach a node before it ends the node's incarnation.
const DeadAfter = 10 * time.Second

// Lane carries frames between nodes. Frames from one node to another arrive in order. If the connection fails
// they are lost, and both nodes are notified (PeerDown, PeerUp). Frames to the local node are delivered the
// same way, and never within Send.
type Lane interface {
	Self() mq.NodeID
	// Send takes ownership of frame and never blocks. It returns false if the peer is down.
	Send(to mq.NodeID, frame []byte) bool
	// SendOwned is like Send, but reuses the frame's memory. The frame must have no other reader or
	// destination.
	SendOwned(to mq.NodeID, frame []byte) bool
	// RunDirect calls send, which must not block. It may then handle the node's frames to itself on the caller's
	// goroutine, in their usual order. The caller must hold no lock.
	RunDirect(send func())
	// Buffers returns the pool from which frames are allocated and to which received frames are returned.
	Buffers() *buffer.Pool
	// Peers returns the other nodes that are connected.
	Peers() []mq.NodeID
	// Dead reports whether a node is known to have terminated, as opposed to being unreachable.
	Dead(id mq.NodeID) bool
	// DisconnectedFor returns how long a node has been disconnected from this one and aware of it, or 0 if it is
	// connected.
	DisconnectedFor(id mq.NodeID) time.Duration
}
