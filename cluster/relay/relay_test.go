package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/port"
)

// A relay closes a relayed connection when it loses its lane to either endpoint. Otherwise the endpoints
// would wait for a timeout.
func TestRelayedConnectionClosedOnLaneLoss(t *testing.T) {
	for _, lostNode := range []string{clustertest.NodeA, clustertest.NodeB} {
		target := make(chan net.Conn, 1)
		connect := func(context.Context, string, port.Role) (net.Conn, error) {
			local, remote := net.Pipe()
			target <- remote
			return local, nil
		}
		v := &Relay{Connect: connect, endpoints: map[net.Conn][2]string{}, Addrs: func(string) []string { return []string{"b:1"} }, Reaches: func(string) bool { return true }}
		local, remote := net.Pipe()
		done := make(chan struct{})
		go func() { v.Serve(t.Context(), remote, port.Hello{ID: clustertest.NodeA}); close(done) }()
		if err := requestRelay(t.Context(), local, clustertest.NodeB, port.RoleCall); err != nil {
			t.Fatal(err)
		}
		b := <-target
		go local.Write([]byte("hello"))
		if _, err := io.ReadFull(b, make([]byte, 5)); err != nil {
			t.Fatal(err)
		}
		if v.Active.Load() != 1 {
			t.Errorf("Active = %d, want 1", v.Active.Load())
		}
		v.OnLaneLost(clustertest.ClusterA) // neither endpoint
		go b.Write([]byte("hello"))
		if _, err := io.ReadFull(local, make([]byte, 5)); err != nil {
			t.Fatal(err)
		}
		v.OnLaneLost(lostNode)
		<-done
		if _, err := local.Read(make([]byte, 1)); err == nil || v.Active.Load() != 0 {
			t.Errorf("connection still open after the loss; Active = %d", v.Active.Load())
		}
		if err := tryRelay(t, v, port.RoleLifeline); !errors.Is(err, errNoRelay) {
			t.Errorf("relaying a lifeline: got %v, want errNoRelay", err)
		}
	}
}

func tryRelay(t *testing.T, v *Relay, r port.Role) error {
	local, remote := net.Pipe()
	go v.Serve(t.Context(), remote, port.Hello{ID: clustertest.NodeA})
	defer local.Close()
	return requestRelay(t.Context(), local, clustertest.NodeB, r)
}
