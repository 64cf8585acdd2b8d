package brokertest

import (
	"context"
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/fsm/meta"
)

// WithTrash runs a test in simulated time, on a NewRelocationCluster of three nodes with two groups.
func WithTrash(t *testing.T, test func(t *testing.T, h *Cluster)) {
	RunSimulated(t, func(t *testing.T) { test(t, NewRelocationCluster(t, 3, 2)) })
}

// TurnTrashOff sets the retention to 0. The trash keeps nothing more, and the nodes soon erase what it has.
func (h *Cluster) TurnTrashOff() { h.Administer(meta.SetTrashRetention(0)) }

// ListTrash returns the entries of the trash, newest first.
func (n *Node) ListTrash(t *testing.T) []*trash.Entry {
	t.Helper()
	listing, err := n.Trash().List(t.Context())
	if err == nil {
		err = listing.Err()
	}
	if err != nil {
		t.Fatal(err)
	}
	return listing.Entries
}

// OnlyEntry returns the only entry of the trash, and checks its kind and its number of messages.
func (n *Node) OnlyEntry(t *testing.T, kind trash.Kind, messages uint64) *trash.Entry {
	t.Helper()
	entries := n.ListTrash(t)
	if len(entries) != 1 {
		t.Fatalf("the trash has %d entries, want 1", len(entries))
	}

	e := entries[0]
	if e.Kind != kind || e.Messages != messages {
		t.Fatalf("the trash has a %s of %d messages, want a %s of %d", e.Kind, e.Messages, kind, messages)
	}
	return e
}

// StartUndo plans and starts an undo.
func (n *Node) StartUndo(t *testing.T, e *trash.Entry, options trash.UndoOptions) error {
	plan, err := n.Trash().PlanUndo(t.Context(), e, options)
	if err != nil {
		return err
	}
	return n.Trash().Undo(t.Context(), plan)
}

// AwaitUndo waits for the end of an undo.
func (n *Node) AwaitUndo(t *testing.T, e *trash.Entry) (remaining uint64, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return n.Trash().AwaitUndo(ctx, e)
}

// MustUndo undoes an entry, and waits for its messages.
func (n *Node) MustUndo(t *testing.T, e *trash.Entry, options trash.UndoOptions) {
	t.Helper()
	err := n.StartUndo(t, e, options)
	if err == nil {
		_, err = n.AwaitUndo(t, e)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// MustReplay replays the acknowledged messages of a queue in the default vhost, and waits for the copies.
func (n *Node) MustReplay(t *testing.T, queue string, options trash.ReplayOptions) *trash.Replay {
	t.Helper()
	r, err := n.Trash().PlanReplay(t.Context(), "/", queue, options)
	if err == nil {
		err = n.Trash().StartReplay(t.Context(), r)
	}
	if err == nil && r.Messages > 0 {
		_, err = n.Trash().AwaitReplay(t.Context(), r.Queue, r.ID)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}
