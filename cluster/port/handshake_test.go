package port

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/identity"
)

func TestHelloRoundTrip(t *testing.T) {
	want := Hello{Role: RoleBulk, flags: 7, ID: clustertest.NodeA, Target: clustertest.NodeB, ClusterID: clustertest.ClusterA, incarnation: 9, addr: "10.0.0.1:25672"}
	got, status, err := readHello(bytes.NewReader(want.Append(nil)))
	if err != nil || status != helloOK || got != want {
		t.Errorf("got %+v, %d, %v", got, status, err)
	}
}

type admitAllGate struct{ Gate }

func (admitAllGate) AllowsPlain() bool                    { return true }
func (admitAllGate) Decide(context.Context, Peer) Verdict { return Admit }
func (admitAllGate) OnHandshake(Peer)                     {}

// openPort opens the port of a cluster member that discards all input.
func openPort(t *testing.T) *Port {
	t.Helper()
	return openPortOn(t, System{}, "127.0.0.1:0")
}

func openPortOn(t *testing.T, network Network, addr string) *Port {
	t.Helper()
	id, err := identity.Open(t.TempDir())
	clustertest.Must(t, err)
	t.Cleanup(func() { clustertest.Must(t, id.Close()) })
	clustertest.Must(t, id.Update(func(f *identity.File) bool {
		f.ClusterID = clustertest.ClusterA
		return true
	}))
	m, err := Listen(t.Context(), network, addr, id, nil, admitAllGate{}, func(err error) { t.Errorf("fatal: %v", err) }, clustertest.Log(t))
	clustertest.Must(t, err)
	m.OnHello = func(string, string) {}
	for r := range m.Accept {
		m.Accept[r] = func(_ context.Context, c net.Conn, _ Hello) {
			io.Copy(io.Discard, c)
			c.Close()
		}
	}
	m.Serve(t.Context())
	t.Cleanup(m.Stop)
	return m
}

func TestHelloStatus(t *testing.T) {
	n := openPort(t)
	self := n.id.Get().ID
	valid := Hello{Role: RoleCall, ID: clustertest.NodeA, Target: self, ClusterID: clustertest.ClusterA}
	encodeWith := func(change func(*Hello)) []byte {
		h := valid
		change(&h)
		return h.Append(nil)
	}
	encodeWithByte := func(offset int, v byte) []byte {
		b := valid.Append(nil)
		b[offset] = v
		return b
	}
	for _, c := range []struct {
		name   string
		bytes  []byte
		status int // -1: closed without a response
	}{
		{"good", encodeWith(func(*Hello) {}), helloOK},
		{"any target", encodeWith(func(h *Hello) { h.Target = "" }), helloOK},
		{"fresh caller", encodeWith(func(h *Hello) { h.ClusterID = "" }), helloOK},
		{"fresh node on a lane", encodeWith(func(h *Hello) { h.ClusterID, h.Role = "", RoleLane }), helloNotFormed},
		{"another target", encodeWith(func(h *Hello) { h.Target = clustertest.NodeB }), helloOtherNode},
		{"another cluster", encodeWith(func(h *Hello) { h.ClusterID = clustertest.ClusterB }), helloOtherCluster},
		{"another incarnation", encodeWith(func(h *Hello) { h.incarnation = 3 }), helloOtherIncarnation},
		{"itself", encodeWith(func(h *Hello) { h.ID, h.Target = self, "" }), helloSelf},
		{"role 0", encodeWithByte(5, 0), helloBadRole},
		{"role 99", encodeWithByte(5, 99), helloBadRole},
		{"version 9", encodeWithByte(4, 9), helloBadVersion},
		{"malformed id", encodeWithByte(8, 'Z'), -1},
		{"no hello", []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"), -1},
		{"TLS", append([]byte{0x16, 3, 1, 2, 0}, make([]byte, 512)...), helloHasNoSecret},
		{"AMQP", []byte("AMQP\x00\x00\x09\x01"), -1},
		{"truncated", valid.Append(nil)[:30], -1},
		{"nothing", nil, -1},
	} {
		resp := clustertest.RoundTrip(t, n.Addr().String(), c.bytes)
		switch {
		case c.status < 0 && len(resp) != 0:
			t.Errorf("%s: response = %q, want none", c.name, resp)
		case c.status >= 0 && (len(resp) != helloResponseBytes || int(resp[5]) != c.status):
			t.Errorf("%s: response = %q, want status %d", c.name, resp, c.status)
		}
	}
	if resp := clustertest.RoundTrip(t, n.Addr().String(), encodeWith(func(*Hello) {})); len(resp) != helloResponseBytes || resp[5] != helloOK {
		t.Errorf("response to a final valid hello = %q, want helloOK", resp)
	}
}

func FuzzReadHello(f *testing.F) {
	f.Add(Hello{Role: RoleLane, ID: clustertest.NodeA, addr: "h:1"}.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, status, err := readHello(bytes.NewReader(b))
		if err == nil && status == helloOK && !bytes.HasPrefix(b, h.Append(nil)) {
			t.Errorf("%q was read as %+v", b, h)
		}
		readHelloResponse(bytes.NewReader(b))
	})
}

// An older node's response to a hello has no flags.
func TestPeerWithoutChecksumsIsRefused(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		if _, _, err := readHello(c); err != nil {
			return
		}
		c.Write(HelloResponse{ID: clustertest.NodeA, ClusterID: clustertest.ClusterA}.append(nil))
	}()
	_, _, err = openPort(t).Dial(t.Context(), ln.Addr().String(), clustertest.NodeA, RoleCall, func() {})
	if !errors.Is(err, errOlderMember) {
		t.Errorf("got %v", err)
	}
}
