package mq

import "log/slog"

// NodeID identifies a node permanently, while its name and address may change. It is 16 lower-case hex
// digits, chosen randomly when the data directory is created.
type NodeID string

// IncarnationID identifies one lifetime of a node's process. It is the index of the metadata entry that
// opened it, so a later incarnation always has a higher ID.
type IncarnationID uint64

// GroupID identifies the log that holds a queue. The metadata group is 0 and holds no queues; Raft queue
// groups start at 1. A group with LocalBit set is the in-memory log of one incarnation.
type GroupID uint64

// LocalBit marks the GroupID of an incarnation's in-memory group.
const LocalBit GroupID = 1 << 63

// LocalGroup returns the group of the in-memory queues of incarnation s.
func LocalGroup(s IncarnationID) GroupID { return LocalBit | GroupID(s) }

// Local reports whether g is an in-memory group, and returns its incarnation.
func (g GroupID) Local() (IncarnationID, bool) {
	return IncarnationID(g &^ LocalBit), g&LocalBit != 0
}

// FirstStreamGroup is the lowest ID of a group that holds streams. A group holds either queues or streams,
// and a replica can determine which from the ID before it has any metadata.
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

// QueueID identifies a queue permanently: metadata log index << 12 | number of the operation in that entry. A
// queue that is deleted and declared again gets a new ID.
type QueueID uint64

// Seq is a message's position in its queue, starting at 1.
type Seq uint64

// ConsumerID identifies a consumer within one incarnation of its home node.
type ConsumerID uint64

// MetadataGroup is the group of the metadata; every node replicates it.
const MetadataGroup GroupID = 0

// VotersMax is the maximum number of voters in the metadata group; other nodes are non-voters. No group has
// more voters than this, except temporarily.
const VotersMax = 5
