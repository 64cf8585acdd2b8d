// Package peertest provides fake implementations of peer.Lane.
package peertest

import (
	"time"

	"warren/internal/buffer"
	"warren/mq"
)

// Isolated is the lane of a node named "node" that has no peers; every send fails. A fake that embeds it
// overrides the methods that its test needs.
type Isolated struct{}

func (Isolated) Self() mq.NodeID { return "node" }

func (Isolated) Send(mq.NodeID, []byte) bool { return false }

func (Isolated) SendOwned(mq.NodeID, []byte) bool { return false }
func (Isolated) RunDirect(send func())            { send() }

func (Isolated) Buffers() *buffer.Pool { return nil }

func (Isolated) Peers() []mq.NodeID { return nil }

func (Isolated) Dead(mq.NodeID) bool { return false }

func (Isolated) DisconnectedFor(mq.NodeID) time.Duration { return 0 }

// Counting is a lane that counts and discards frames. It is not safe for concurrent use.
type Counting struct {
	Isolated
	Sent int
}

func (l *Counting) Send(mq.NodeID, []byte) bool { l.Sent++; return true }

func (l *Counting) SendOwned(to mq.NodeID, frame []byte) bool { return l.Send(to, frame) }
