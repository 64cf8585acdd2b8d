// Package peertest provides fake implementations of peer.Lane.
package peertest

import (
	"time"

	"warren/internal/buffer"
	"warren/mq"
)

// Isolated is the lane of a node without peers. A fake that embeds it overrides the methods that its test needs.
type Isolated struct{}

// Self returns "node".
func (Isolated) Self() mq.NodeID { return "node" }

// Send fails.
func (Isolated) Send(mq.NodeID, []byte) bool { return false }

// SendOwned fails.
func (Isolated) SendOwned(mq.NodeID, []byte) bool { return false }

// Buffers returns no pool.
func (Isolated) Buffers() *buffer.Pool { return nil }

// Peers returns no nodes.
func (Isolated) Peers() []mq.NodeID { return nil }

// Dead returns false.
func (Isolated) Dead(mq.NodeID) bool { return false }

// DisconnectedFor returns 0.
func (Isolated) DisconnectedFor(mq.NodeID) time.Duration { return 0 }

// Counting is a lane that counts and discards frames. It is not safe for concurrent use.
type Counting struct {
	Isolated
	Sent int
}

// Send counts the frame.
func (l *Counting) Send(mq.NodeID, []byte) bool { l.Sent++; return true }

// SendOwned counts the frame.
func (l *Counting) SendOwned(to mq.NodeID, frame []byte) bool { return l.Send(to, frame) }
