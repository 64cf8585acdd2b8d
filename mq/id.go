package mq

import "log/slog"

// NodeID names a node for ever: 16 lower-case hex digits, drawn when its data
// directory is made. Names and addresses may change, a NodeID may not.
type NodeID string

// IncarnationID names one lifetime of a node's process: the index of the metadata entry that
// opened it, so a later run always has the higher number.
type IncarnationID uint64

// GroupID names the log that a queue lives in. The metadata group is 0 and
// holds no queues, Raft queue groups count from 1. A group with LocalBit set
// is the memory of one run of a node.
type GroupID uint64

// LocalBit marks a GroupID that stands for the memory of a run of a node.
const LocalBit GroupID = 1 << 63

// LocalGroup is the group of the queues that live in the memory of run s.
func LocalGroup(s IncarnationID) GroupID { return LocalBit | GroupID(s) }

// Local reports whether g is the memory of one run of a node, and of which.
func (g GroupID) Local() (IncarnationID, bool) {
	return IncarnationID(g &^ LocalBit), g&LocalBit != 0
}

// FirstStreamGroup is the lowest ID of a group that holds streams. A group holds either queues or
// streams, and its ID says which, so a replica knows that before it has any metadata.
const FirstStreamGroup GroupID = 10001

// Streams reports whether g holds streams.
func (g GroupID) Streams() bool { return g >= FirstStreamGroup && g&LocalBit == 0 }

// LogValue implements slog.LogValuer. A local group is logged as "local": its number means nothing to an operator.
func (g GroupID) LogValue() slog.Value {
	if _, local := g.Local(); local {
		return slog.StringValue("local")
	}
	return slog.Uint64Value(uint64(g))
}

// QueueID names a queue for ever: metadata log index << 12 | number of the
// operation in that entry. A queue declared again under its old name has a new one.
type QueueID uint64

// Seq is a message's place in its queue, counted from 1.
type Seq uint64

// ConsumerID names a consumer on its home node, for one run of that node.
type ConsumerID uint64

// MetadataGroup is the group of the metadata; every node replicates it.
const MetadataGroup GroupID = 0

// VotersMax is how many nodes vote on the metadata; the others follow. No group has more voters for long.
const VotersMax = 5
