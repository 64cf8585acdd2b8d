package command

import (
	"context"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// Trash brings back and erases what has been removed. Each method with a caller checks its permissions, and treats an
// entry that it may not see as missing. An empty vhost stands for all.
type Trash interface {
	List(ctx context.Context, caller api.Caller, vhost string, limit int) (api.TrashList, error)
	Find(ctx context.Context, caller api.Caller, id mq.TrashID) (api.TrashEntry, error)

	// Undo and Replay wait a few seconds for their messages, and so do AwaitUndo and AwaitReplay. The remaining
	// messages are sent even if nobody waits.
	Undo(ctx context.Context, caller api.Caller, id mq.TrashID, o api.UndoOptions) (api.Undo, error)
	AwaitUndo(ctx context.Context, caller api.Caller, id mq.TrashID) (remaining uint64, err error)
	Replay(ctx context.Context, caller api.Caller, q *meta.Queue, o api.ReplayOptions) (api.Replay, error)
	AwaitReplay(ctx context.Context, caller api.Caller, q *meta.Queue, id string, lastRemaining uint64) (remaining uint64, err error)

	Erase(ctx context.Context, caller api.Caller, id mq.TrashID) (api.Erased, error)
	// Empty erases the entries that the caller may erase.
	Empty(ctx context.Context, caller api.Caller, vhost string) (api.Erased, error)
	// SetRetention is for administrators.
	SetRetention(ctx context.Context, d time.Duration) error
}
