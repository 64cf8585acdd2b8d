package relay

import (
	"context"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"warren/cluster/await"
	"warren/cluster/clustertest"
	"warren/cluster/port"
	"warren/internal/simtime"
)

// fakePeers simulates the target node b, and the possible relays c and d.
type fakePeers struct {
	*Dialer
	t            *testing.T
	acceptDelay  time.Duration // until b accepts a connection
	helloDelay   time.Duration // from then until b responds to the hello
	dialsHang    atomic.Bool   // applies to b
	dialsRefused bool          // applies to b
	relayStatus  map[string]byte
	redials      atomic.Int32

	mu       sync.Mutex
	requests map[string]int // relay requests by node
}

func newFakePeers(t *testing.T) *fakePeers {
	f := &fakePeers{t: t, relayStatus: map[string]byte{"c": relayOpen, "d": relayUnreachable}, requests: map[string]int{}}
	f.Dialer = &Dialer{
		log: slog.New(slog.DiscardHandler), paths: map[string]*path{}, ProbeInterval: probeInterval, Hold: holdMin,
		Direct: f.connect,
		Handshake: func(_ context.Context, relayed net.Conn, _ string, _ port.Role) (net.Conn, error) {
			return relayed, nil
		},
		Peers:  func() []string { return []string{"b", "c", "d"} },
		Spawn:  func(g func(context.Context)) { go g(t.Context()) },
		Redial: func(string) { f.redials.Add(1) },
	}
	return f
}

func (f *fakePeers) connect(ctx context.Context, id string, r port.Role, onConnected func()) (net.Conn, error) {
	if id != "b" {
		f.mu.Lock()
		f.requests[id]++
		f.mu.Unlock()
		local, remote := net.Pipe()
		go func() {
			io.ReadFull(remote, make([]byte, relayRequestBytes))
			remote.Write([]byte{f.relayStatus[id]})
		}()
		return local, nil
	}
	if f.dialsRefused {
		return nil, syscall.ECONNREFUSED
	}
	if f.dialsHang.Load() || !await.For(ctx, f.acceptDelay) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	onConnected()
	if !await.For(ctx, f.helloDelay) {
		return nil, ctx.Err()
	}
	local, _ := net.Pipe()
	return local, nil
}

func (f *fakePeers) mustDial(r port.Role) *dialedConn {
	f.t.Helper()
	c, err := f.Dial(f.t.Context(), "b", r)
	if err != nil {
		f.t.Fatal(err)
	}
	return c.(*dialedConn)
}

func TestDialPrefersDirectPath(t *testing.T) {
	for _, c := range []struct {
		name                    string
		acceptDelay, helloDelay time.Duration
		wantVia                 string
	}{
		{"no delay", 0, 0, ""},
		{"high latency", 150 * time.Millisecond, 150 * time.Millisecond, ""},
		{"busy peer", time.Millisecond, 900 * time.Millisecond, ""},
		{"broken path", time.Hour, 0, "c"},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				f := newFakePeers(t)
				f.acceptDelay, f.helloDelay = c.acceptDelay, c.helloDelay
				begin := time.Now()
				conn := f.mustDial(port.RoleLane)
				defer conn.Close()
				if took := time.Since(begin); conn.via != c.wantVia || took > time.Second {
					t.Errorf("relay = %q after %s, want %q", conn.via, took, c.wantVia)
				}
			})
		})
	}
}

func TestRelayBackoffWhenPeerDown(t *testing.T) {
	for _, refuses := range []bool{true, false} {
		simtime.Test(t, func(t *testing.T) { checkRelayBackoff(t, refuses) })
	}
}

func checkRelayBackoff(t *testing.T, refuses bool) {
	f := newFakePeers(t)
	f.dialsHang.Store(true)
	f.relayStatus["c"], f.relayStatus["d"], f.dialsRefused = relayUnreachable, relayUnreachable, refuses
	var work sync.WaitGroup
	for _, r := range []port.Role{port.RoleControl, port.RoleData, port.RoleLane, port.RoleCall} {
		work.Go(func() {
			for begin := time.Now(); time.Since(begin) < time.Minute; {
				if c, err := f.Dial(t.Context(), "b", r); err == nil {
					t.Error("connected")
					c.Close()
				}
				clustertest.Pause(10 * time.Millisecond)
			}
		})
	}
	work.Wait()
	if f.requests["c"] == 0 || f.requests["c"] > 4*40 {
		t.Errorf("another node was asked %d times in a minute", f.requests["c"])
	}
}

func TestRelayCandidatesMustBeDirectlyReachable(t *testing.T) {
	f := newFakePeers(t)
	f.pathTo("c").broken = true
	if got := f.relayCandidates("b"); !slices.Equal(got, []string{"d"}) {
		t.Errorf("relays = %s, want d", got)
	}
}

func TestHoldTimeDoublesOnFlapping(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		f := newFakePeers(t)
		var holdTimes []time.Duration
		for range 5 {
			f.dialsHang.Store(true)
			conn := f.mustDial(port.RoleLane)
			if conn.via != "c" {
				t.Fatalf("relay = %q, want c", conn.via)
			}
			f.dialsHang.Store(false)
			begin, redialsBefore := time.Now(), f.redials.Load()
			for f.redials.Load() == redialsBefore {
				clustertest.Pause(time.Second)
			}
			holdTimes = append(holdTimes, time.Since(begin))
			conn.Close()
		}
		for i := range holdTimes {
			if want := holdMin << i; holdTimes[i] < want {
				t.Errorf("direct path restored after %s, want at least %s in round %d", holdTimes[i], want, i+1)
			}
		}
		f.dialsHang.Store(false)
		clustertest.Pause(10 * holdMax)
		f.dialsHang.Store(true)
		f.mustDial(port.RoleLane).Close()
		if hold := f.paths["b"].holdTime; hold != holdMin {
			t.Errorf("hold time after a stable period = %s, want %s", hold, holdMin)
		}
	})
}

func TestLaneLostClosesConnections(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		f := newFakePeers(t)
		f.dialsHang.Store(true)
		lane, call := f.mustDial(port.RoleLane), f.mustDial(port.RoleCall)
		if via, n := f.RelayStats(); n != 2 || via["b"] != "c" {
			t.Errorf("%d relayed connections via %s, want 2 via c", n, via)
		}
		f.OnLaneLost("b", true)
		if _, err := call.Write([]byte{0}); err == nil {
			t.Error("a connection to a silent peer is still open")
		}
		f.OnLaneLost("d", true)
		if _, n := f.RelayStats(); n != 1 {
			t.Errorf("%d relayed connections, want only the lane", n)
		}
		f.OnLaneLost("c", true) // the lane's relay
		if _, err := lane.Write([]byte{0}); err == nil {
			t.Error("a lane relayed by a silent peer is still open")
		}
		if _, n := f.RelayStats(); n != 0 {
			t.Errorf("%d connections are left", n)
		}
	})
}
