package api

import (
	"context"

	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/mq"
)

// The routes that create a backup and restore one piece of it.
const (
	BackupPath  = "/api/warren/backup"
	RestorePath = "/api/warren/restore"
	// BackupStoredPath takes the report that a good backup has been stored.
	BackupStoredPath = "/api/warren/backup/stored"
	// ComparePath tells a restore which parts of a backup the cluster does not need.
	ComparePath = "/api/warren/restore/compare"
)

// Captured is a snapshot of a cluster's durable queues and streams, from which a backup is written. Each Raft
// group is read at a single point in time.
type Captured interface {
	// View returns the metadata that the messages belong to.
	View() *meta.View
	// Each calls f for every message, in the order of each queue, until f returns an error. A queue's messages
	// may come in several runs. It must not precede EachPart.
	Each(ctx context.Context, f func(q mq.QueueID, m *mq.Stored) error) error
	// EachPart calls f for every part of every stream, until f returns an error. A part is valid only during
	// the call.
	EachPart(ctx context.Context, f func(q mq.QueueID, p stream.Part) error) error
	// Close releases the snapshot. It must be called once.
	Close(ctx context.Context)
}

// Restored is the result of restoring one piece of a backup.
type Restored struct {
	Entered int  `json:"entered"`           // number of messages enqueued, excluding those that were restored earlier
	Missing bool `json:"missing,omitempty"` // the queue does not exist
	// Conflict is the reason why the target queue or stream cannot accept this piece or any later one.
	Conflict string `json:"conflict,omitempty"`
	// OverLimit says which length limit would drop messages. The queue has then taken only those that fit.
	OverLimit string `json:"over_limit,omitempty"`
	// Dropped and DeadLettered count the messages that the length limit of the queue has removed while it took the piece.
	Dropped      uint64 `json:"dropped,omitempty"`
	DeadLettered uint64 `json:"dead_lettered,omitempty"`
	// Uncounted means that the queue has such a limit, but its removals are unknown.
	Uncounted bool `json:"uncounted,omitempty"`
}
