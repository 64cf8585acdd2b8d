package broker

import (
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

func TestSnapshotClosesConnectionsOfRecreatedVHost(t *testing.T) {
	atNewestLevel(t, 1, func(t *testing.T, h *testCluster) {
		createVHostOps := []meta.Op{meta.VHostPut{Name: "v"}, meta.PermissionSet{User: "guest", VHost: "v", Configure: ".*", Write: ".*", Read: ".*"}}
		h.mustPropose(t, createVHostOps...)
		laggingNode, closed := h.nodes[2], map[string]bool{}
		for _, name := range []string{"/", "v"} {
			s, err := laggingNode.Open(t.Context(), mq.User{Name: "guest"}, name, func(*mq.Error) { closed[name] = true })
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
		}
		h.lag(mq.MetadataGroup, laggingNode)
		h.mustPropose(t, meta.VHostDelete{Name: "v"})
		h.mustPropose(t, createVHostOps...)
		h.catchUpBySnapshot(t, laggingNode)
		if !closed["v"] || closed["/"] {
			t.Errorf("closed = %v, want only the connection to vhost v", closed)
		}
	})
}
