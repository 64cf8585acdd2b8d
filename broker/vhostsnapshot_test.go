package broker

import (
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

func TestSnapshotClosesConnectionsOfRecreatedVHost(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		vhost := []meta.Op{meta.VHostPut{Name: "v"}, meta.PermissionSet{User: "guest", VHost: "v", Configure: ".*", Write: ".*", Read: ".*"}}
		h.mustPropose(t, vhost...)
		late, ended := h.nodes[2], map[string]bool{}
		for _, name := range []string{"/", "v"} {
			s, err := late.Open(t.Context(), mq.User{Name: "guest"}, name, func(*mq.Error) { ended[name] = true })
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
		}
		h.lag(mq.MetadataGroup, late)
		h.mustPropose(t, meta.VHostDelete{Name: "v"})
		h.mustPropose(t, vhost...)
		h.catchUpBySnapshot(t, late)
		if !ended["v"] || ended["/"] {
			t.Errorf("ended: %v, want the connection to v alone", ended)
		}
	})
}
