package cluster

import (
	"net"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/port"
)

func TestTunnelNeedsMembershipOrTheSecret(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, func(*Config) {})
		waitConnected(t, nodes)
		clusterID := nodes[0].identity.Get().ClusterID
		for name, c := range map[string]struct {
			hello           port.Hello
			hasSecret, want bool
		}{
			"a member":                 {port.Hello{ID: nodes[1].id, ClusterID: clusterID}, false, true},
			"a tool with the secret":   {port.Hello{ID: clustertest.NodeA}, true, true},
			"an unknown node":          {port.Hello{ID: clustertest.NodeA, ClusterID: clusterID}, false, false},
			"a node without a cluster": {port.Hello{ID: nodes[1].id}, false, false},
		} {
			served := false
			nodes[0].OnTunnel(func(conn net.Conn) {
				served = true
				conn.Close()
			})
			conn, _ := net.Pipe()
			nodes[0].serveTunnel(conn, c.hello, c.hasSecret)
			if served != c.want {
				t.Errorf("%s: served is %v", name, served)
			}
		}
	})
}
