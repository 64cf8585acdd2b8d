package replication

import (
	"errors"
	"testing"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

func administerEach(t *testing.T, h *brokertest.Cluster, ops ...meta.Op) {
	t.Helper()
	for _, op := range ops {
		if _, err := h.Nodes[0].Operator().Administer(t.Context(), op); err != nil {
			t.Fatal(err)
		}
	}
}

func createUserOps(name, password string) []meta.Op {
	return []meta.Op{
		meta.UserPut{Name: name, PasswordHash: meta.HashPassword([4]byte{1}, password)},
		meta.PermissionSet{User: name, VHost: "/", Configure: ".*", Write: ".*", Read: ".*"},
	}
}

func TestSnapshotClosesConnectionsOfRecreatedUser(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		laggingNode, closed := h.Nodes[2], map[string]bool{}
		for _, name := range []string{"replaced", "imported", "changed"} {
			administerEach(t, h, createUserOps(name, "old")...)
			s, err := laggingNode.Open(t.Context(), mq.User{Name: name}, "/", func(*mq.Error) { closed[name] = true })
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
		}
		h.Lag(mq.MetadataGroup, laggingNode)
		administerEach(t, h, meta.UserDelete{Name: "replaced"}, meta.UserDelete{Name: "imported"}, meta.UserAdd{Name: "replaced"})
		if _, err := h.Nodes[0].Operator().AdministerAll(t.Context(), append(createUserOps("imported", "new"), createUserOps("changed", "new")...)); err != nil {
			t.Fatal(err)
		}
		catchUpBySnapshot(t, h, laggingNode)
		if !closed["replaced"] || !closed["imported"] || closed["changed"] {
			t.Errorf("closed = %v, want the connections of the two deleted users", closed)
		}
	})
}

func TestDeletedUsersLoginRejectedForRecreatedUser(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		login := func(password string) mq.User {
			administerEach(t, h, createUserOps("ann", password)...)
			user, err := h.Nodes[1].Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: password})
			if err != nil {
				t.Fatal(err)
			}
			return user
		}
		deletedUser := login("old")
		administerEach(t, h, meta.UserDelete{Name: "ann"})
		s, err := h.Nodes[1].Open(t.Context(), login("new"), "/", func(*mq.Error) {})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		_, err = h.Nodes[1].Open(t.Context(), deletedUser, "/", func(*mq.Error) {})
		if e, ok := errors.AsType[*mq.Error](err); !ok || e.Code != mq.NotAllowed {
			t.Errorf("got %v, want a refusal", err)
		}
	})
}
