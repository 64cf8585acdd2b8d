package lane

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"warren/cluster/clustertest"
	"warren/internal/simtime"
)

// stateHandler is a Handler that records the state of its one peer: 0 initially, 1 up, 2 down.
type stateHandler struct{ state atomic.Int32 }

func (u *stateHandler) PeerUp(string)        { u.state.Store(1) }
func (u *stateHandler) PeerDown(string)      { u.state.Store(2) }
func (u *stateHandler) Frame(string, []byte) {}

func TestSilentPeerTimesOut(t *testing.T) {
	for _, c := range []struct {
		name           string
		actualInterval time.Duration // the peer's ping interval; 0: no pings
		min, max       time.Duration // when the lane is closed; 0: never
	}{
		{"silent", 0, 700 * time.Millisecond, time.Second},
		{"pings on time", PingInterval, 0, 0},
		{"pings late", 3 * PingInterval, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				local, remote := net.Pipe()
				go io.Copy(io.Discard, remote)
				conns := make(chan net.Conn, 1)
				ls := New("a", clustertest.Log(t), func(ctx context.Context, _ string) (net.Conn, error) {
					select {
					case conn := <-conns:
						return conn, nil
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				})
				handler := new(stateHandler)
				ls.Handler = handler
				timedOut := false
				ls.OnLost = func(_ string, s bool) { timedOut = s }
				ls.Add(t.Context(), "b")
				defer ls.Close()
				conns <- local
				begin := time.Now()
				for handler.state.Load() != 2 {
					if time.Since(begin) > time.Minute {
						break
					}
					if c.actualInterval > 0 {
						remote.Write([]byte{lanePing >> 24, 0, 0, 0})
					}
					clustertest.Pause(max(c.actualInterval, time.Millisecond))
				}
				took := time.Since(begin)
				if c.max == 0 && took < time.Minute || c.max > 0 && (took < c.min || took > c.max+time.Millisecond || !timedOut) {
					t.Errorf("the lane was up for %s, timed out: %v", took, timedOut)
				}
			})
		})
	}
}

// pausedConn simulates a pause of the reading process: data is available when the read resumes.
type pausedConn struct {
	net.Conn
	pause time.Duration
}

func (c pausedConn) SetReadDeadline(time.Time) error { return nil }
func (c pausedConn) Read(b []byte) (int, error) {
	clustertest.Pause(c.pause)
	return copy(b, "frame"), nil
}

func TestReadAfterLongPauseFails(t *testing.T) {
	for _, c := range []struct {
		pause time.Duration
		want  error
	}{{silenceMax / 2, nil}, {2 * silenceMax, errPaused}} {
		simtime.Test(t, func(t *testing.T) {
			r := &timeoutReader{conn: pausedConn{pause: c.pause}}
			if n, err := r.Read(make([]byte, 10)); err != c.want || n > 0 != (c.want == nil) {
				t.Errorf("after %s: %d bytes, %v", c.pause, n, err)
			}
		})
	}
}

// failingConn is a connection whose reads fail with err.
type failingConn struct {
	net.Conn
	err error
}

func (c failingConn) Read([]byte) (int, error) { return 0, c.err }

func TestDisconnectedForIncludesPeerDelay(t *testing.T) {
	for _, c := range []struct {
		name, peer string
		err        error
		delay      time.Duration
	}{
		{"reset, and the peer dials", "a", syscall.ECONNRESET, silenceMax},
		{"reset, and this node dials", "z", syscall.ECONNRESET, 0},
		{"silent on both sides", "a", errSilent, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				local, remote := net.Pipe()
				defer remote.Close()
				dialed := make(chan net.Conn, 1)
				ls := New("m", clustertest.Log(t), func(ctx context.Context, _ string) (net.Conn, error) {
					select {
					case conn := <-dialed:
						return conn, nil
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				})
				ls.Handler = new(stateHandler)
				ls.Add(t.Context(), c.peer)
				defer ls.Close()
				if conn := (failingConn{local, c.err}); c.peer < "m" {
					ls.Accept(t.Context(), conn, c.peer)
				} else {
					dialed <- conn
				}
				synctest.Wait()
				clustertest.Pause(c.delay)
				if got := ls.DisconnectedFor(c.peer); got != 0 {
					t.Errorf("DisconnectedFor = %s after %s, want 0", got, c.delay)
				}
				clustertest.Pause(time.Second)
				if got := ls.DisconnectedFor(c.peer); got != time.Second {
					t.Errorf("DisconnectedFor = %s a second later, want 1s", got)
				}
			})
		})
	}
}
