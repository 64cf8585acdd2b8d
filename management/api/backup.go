package api

import (
	"context"

	"warren/fsm/stream"
	"warren/mq"
)

// Where a node makes backups, and takes pieces of them.
const (
	BackupPath  = "/api/warren/backup"
	RestorePath = "/api/warren/restore"
)

// Captured is what was in the durable queues of a cluster, each group's at one moment.
type Captured interface {
	// Each calls f with every message, in the order of its queue and one queue after the
	// other, until f answers an error.
	Each(ctx context.Context, f func(q mq.QueueID, m *mq.Stored) error) error
	// EachPart does the same for the parts of the streams. A part is valid only during the call.
	EachPart(ctx context.Context, f func(q mq.QueueID, p stream.Part) error) error
	// Close lets go of it. To be called once.
	Close(ctx context.Context)
}

// Restored is what became of a piece of a backup.
type Restored struct {
	Entered int  `json:"entered"`           // messages that the queue has not taken before
	Missing bool `json:"missing,omitempty"` // there is no such queue
	// Conflict says why the queue or stream of that name cannot take the piece, or any later one.
	Conflict string `json:"conflict,omitempty"`
}
