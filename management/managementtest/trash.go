package managementtest

import (
	"context"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// emptyTrash is the trash of a cluster that keeps nothing.
type emptyTrash struct{}

func (emptyTrash) List(context.Context, api.Caller, string, int) (api.TrashList, error) {
	return api.TrashList{UnavailableGroups: []uint64{}, Entries: []api.TrashEntry{}}, nil
}

func (emptyTrash) Find(_ context.Context, _ api.Caller, id mq.TrashID) (api.TrashEntry, error) {
	return api.TrashEntry{}, meta.NoTrashEntry(id)
}

func (emptyTrash) Undo(_ context.Context, _ api.Caller, id mq.TrashID, _ api.UndoOptions) (api.Undo, error) {
	return api.Undo{}, meta.NoTrashEntry(id)
}

func (emptyTrash) AwaitUndo(context.Context, api.Caller, mq.TrashID) (uint64, error) { return 0, nil }

func (emptyTrash) Replay(context.Context, api.Caller, *meta.Queue, api.ReplayOptions) (api.Replay, error) {
	return api.Replay{}, nil
}

func (emptyTrash) AwaitReplay(context.Context, api.Caller, *meta.Queue, string, uint64) (uint64, error) {
	return 0, nil
}

func (emptyTrash) Erase(_ context.Context, _ api.Caller, id mq.TrashID) (api.Erased, error) {
	return api.Erased{}, meta.NoTrashEntry(id)
}

func (emptyTrash) Empty(context.Context, api.Caller, string) (api.Erased, error) {
	return api.Erased{}, nil
}

func (emptyTrash) SetRetention(context.Context, time.Duration) error { return nil }

func (emptyTrash) KeepFetched(context.Context, *meta.Queue, []mq.Held, mq.Verdict) ([]string, error) {
	return nil, nil
}
