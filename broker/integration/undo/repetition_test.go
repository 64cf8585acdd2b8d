package undo

import (
	"testing"
	"time"

	"warren/broker/admin/trash"
	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

var refusesAll = brokertest.Args("x-max-length", int32(0), "x-overflow", "reject-publish")

// repeatStoppedUndo deletes the destination of an undo in the vhost v, and undoes the vhost's entry again.
func repeatStoppedUndo(t *testing.T, h *brokertest.Cluster, id mq.TrashID) {
	t.Helper()
	n := h.Nodes[0]
	h.Administer(meta.UserPut{Name: "carl"})
	h.Administer(meta.PermissionSet{User: "carl", VHost: "v", Configure: ".*"})
	n.ConnectAs(t, "carl", "v").MustChange(t, deleteQ)
	brokertest.AdvanceTime(5 * time.Second)

	e, err := n.Trash().Find(t.Context(), id)
	if err == nil {
		err = n.StartUndo(t, e, trash.UndoOptions{Force: true})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestRepeatedUndoGivesAJoinedVHostNoOldAccess(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		fillVHost(t, h)
		h.Administer(meta.VHostDelete{Name: "v"})
		h.Administer(meta.VHostPut{Name: "v"})
		h.Administer(meta.PermissionSet{User: "bob", VHost: "v", Configure: ".*"})
		n := h.Nodes[0]
		n.ConnectAs(t, "bob", "v").MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: refusesAll})

		e := n.OnlyEntry(t, trash.DeletedVHost, 10)
		if err := n.StartUndo(t, e, trash.UndoOptions{JoinsVHost: true, Force: true}); err != nil {
			t.Fatal(err)
		}
		repeatStoppedUndo(t, h, e.ID)

		if n.View().Permission("ann", "v") != nil || n.View().Policy("v", "p") != nil {
			t.Error("the joined vhost has a permission or a policy of the old one")
		}
	})
}

// startWaitingUndo deletes the vhost v, and starts an undo whose messages a policy refuses.
func startWaitingUndo(t *testing.T, h *brokertest.Cluster) *trash.Entry {
	fillVHost(t, h)
	full := brokertest.Args("max-length", int64(0), "overflow", "reject-publish")
	h.Administer(meta.PolicySet{Policy: meta.Policy{VHost: "v", Name: "p", Pattern: "q", ApplyTo: meta.ApplyToAll, Definition: full}})
	h.Administer(meta.VHostDelete{Name: "v"})

	n := h.Nodes[0]
	e := n.OnlyEntry(t, trash.DeletedVHost, 10)
	if err := n.StartUndo(t, e, trash.UndoOptions{Force: true}); err != nil {
		t.Fatal(err)
	}
	return e
}

func TestRepeatedUndoRestoresNoRevokedPermission(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		n, e := h.Nodes[0], startWaitingUndo(t, h)
		h.Administer(meta.PermissionClear{User: "ann", VHost: "v"})
		repeatStoppedUndo(t, h, e.ID)

		if n.View().Permission("ann", "v") != nil {
			t.Error("ann has her permissions again")
		}
	})
}

func TestJoinedVHostGetsNoOldAccessFromASecondDeletion(t *testing.T) {
	brokertest.WithTrash(t, func(t *testing.T, h *brokertest.Cluster) {
		n, first := h.Nodes[0], startWaitingUndo(t, h)
		brokertest.AdvanceTime(time.Second)
		h.Administer(meta.VHostDelete{Name: "v"})
		h.Administer(meta.VHostPut{Name: "v"})
		brokertest.AdvanceTime(5 * time.Second)

		entries := n.ListTrash(t)
		if len(entries) != 2 || entries[1].ID != first.ID {
			t.Fatalf("the trash has %+v", entries)
		}
		n.MustUndo(t, entries[1], trash.UndoOptions{JoinsVHost: true})
		n.MustUndo(t, n.OnlyEntry(t, trash.DeletedVHost, 0), trash.UndoOptions{})

		if n.View().Permission("ann", "v") != nil {
			t.Error("an old user has access to the joined vhost")
		}
	})
}
