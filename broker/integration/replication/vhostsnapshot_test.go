package replication

import (
	"testing"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

func TestSnapshotClosesConnectionsOfRecreatedVHost(t *testing.T) {
	brokertest.WithCluster(t, 1, func(t *testing.T, h *brokertest.Cluster) {
		createVHostOps := []meta.Op{meta.VHostPut{Name: "v"}, meta.PermissionSet{User: "guest", VHost: "v", Configure: ".*", Write: ".*", Read: ".*"}}
		h.MustPropose(t, createVHostOps...)
		laggingNode, closed := h.Nodes[2], map[string]bool{}
		for _, name := range []string{"/", "v"} {
			s, err := laggingNode.Open(t.Context(), mq.User{Name: "guest"}, name, func(*mq.Error) { closed[name] = true })
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
		}
		h.Lag(mq.MetadataGroup, laggingNode)
		h.MustPropose(t, meta.VHostDelete{Name: "v"})
		h.MustPropose(t, createVHostOps...)
		catchUpBySnapshot(t, h, laggingNode)
		if !closed["v"] || closed["/"] {
			t.Errorf("closed = %v, want only the connection to vhost v", closed)
		}
	})
}
