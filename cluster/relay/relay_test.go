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

// TestRelayedConnectionClosedOnLaneLoss: the nodes at the ends would wait
// for their connection to say what the one between them knows.
func TestRelayedConnectionClosedOnLaneLoss(t *testing.T) {
	for _, lost := range []string{clustertest.NodeA, clustertest.NodeB} {
		target := make(chan net.Conn, 1)
		connect := func(context.Context, string, port.Role) (net.Conn, error) {
			here, there := net.Pipe()
			target <- there
			return here, nil
		}
		v := &Relay{Connect: connect, ends: map[net.Conn][2]string{}, Addrs: func(string) []string { return []string{"b:1"} }, Reaches: func(string) bool { return true }}
		here, there := net.Pipe()
		done := make(chan struct{})
		go func() { v.Serve(t.Context(), there, port.Hello{ID: clustertest.NodeA}); close(done) }()
		if err := requestRelay(t.Context(), here, clustertest.NodeB, port.RoleCall); err != nil {
			t.Fatal(err)
		}
		b := <-target
		go here.Write([]byte("hello"))
		if _, err := io.ReadFull(b, make([]byte, 5)); err != nil {
			t.Fatal(err)
		}
		if v.Carried.Load() != 1 {
			t.Errorf("it says that it carries %d", v.Carried.Load())
		}
		v.Lost(clustertest.ClusterA) // none of the two
		go b.Write([]byte("hello"))
		if _, err := io.ReadFull(here, make([]byte, 5)); err != nil {
			t.Fatal(err)
		}
		v.Lost(lost)
		<-done
		if _, err := here.Read(make([]byte, 1)); err == nil || v.Carried.Load() != 0 {
			t.Errorf("after its end the dialler reads on, or %d are carried", v.Carried.Load())
		}
		if err := tryRelay(t, v, port.RoleLife); !errors.Is(err, errNoRelay) {
			t.Errorf("a connection that must end with its process: %v", err)
		}
	}
}

func tryRelay(t *testing.T, v *Relay, r port.Role) error {
	here, there := net.Pipe()
	go v.Serve(t.Context(), there, port.Hello{ID: clustertest.NodeA})
	defer here.Close()
	return requestRelay(t.Context(), here, clustertest.NodeB, r)
}
