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
)

// upOrDown is a LaneHandler that knows whether its one peer is up: 0 not yet, 1 yes, 2 no more.
type upOrDown struct{ now atomic.Int32 }

func (u *upOrDown) PeerUp(string)        { u.now.Store(1) }
func (u *upOrDown) PeerDown(string)      { u.now.Store(2) }
func (u *upOrDown) Frame(string, []byte) {}

func TestALaneIsCutWhenItsPeerIsSilentForTooLong(t *testing.T) {
	for _, c := range []struct {
		what     string
		says     time.Duration // how often it gives a sign of life; 0: it does not say
		does     time.Duration // 0: never
		min, max time.Duration // when the lane is cut; 0: not at all
	}{
		{"silent", PingEvery, 0, 700 * time.Millisecond, time.Second},
		{"as it says", PingEvery, PingEvery, 0, 0},
		{"now and then late", PingEvery, 3 * PingEvery, 0, 0},
		{"an older build", 0, time.Second, 0, 0},
		{"an older build, silent", 0, 0, 2 * time.Second, 3 * time.Second},
	} {
		t.Run(c.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				here, there := net.Pipe()
				go io.Copy(io.Discard, there)
				first := make(chan net.Conn, 1)
				ls := New("a", clustertest.Log(t), func(ctx context.Context, _ string) (net.Conn, error) {
					select {
					case conn := <-first:
						return conn, nil
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				})
				up := new(upOrDown)
				ls.Handler = up
				silent := false
				ls.Lost = func(_ string, s bool) { silent = s }
				ls.Add(t.Context(), "b")
				defer ls.Close()
				if c.says > 0 {
					ls.SetPace("b", c.says)
				}
				first <- here
				begin := time.Now()
				for up.now.Load() != 2 {
					if time.Since(begin) > time.Minute {
						break
					}
					if c.does > 0 {
						there.Write([]byte{lanePing >> 24, 0, 0, 0})
					}
					clustertest.Pause(max(c.does, time.Millisecond))
				}
				took := time.Since(begin)
				if c.max == 0 && took < time.Minute || c.max > 0 && (took < c.min || took > c.max+time.Millisecond || !silent) {
					t.Errorf("the lane was up for %s, and ended by silence: %v", took, silent)
				}
			})
		})
	}
}

// frozenConn is a connection from which a process reads that stands still for so
// long: what has come meanwhile is there when it goes on.
type frozenConn struct {
	net.Conn
	still time.Duration
}

func (c frozenConn) SetReadDeadline(time.Time) error { return nil }
func (c frozenConn) Read(b []byte) (int, error) {
	clustertest.Pause(c.still)
	return copy(b, "frame"), nil
}

func TestWhatCameWhileTheProcessStoodStillIsOutOfDate(t *testing.T) {
	const most = 750 * time.Millisecond
	for _, c := range []struct {
		still time.Duration
		want  error
	}{{most / 2, nil}, {2 * most, errPaused}} {
		synctest.Test(t, func(t *testing.T) {
			r := &timeoutReader{conn: frozenConn{still: c.still}, silenceMax: func() time.Duration { return most }}
			if n, err := r.Read(make([]byte, 10)); err != c.want || n > 0 != (c.want == nil) {
				t.Errorf("after %s: %d bytes, %v", c.still, n, err)
			}
		})
	}
}

// endingConn is a connection of which a process hears only how it ends.
type endingConn struct {
	net.Conn
	err error
}

func (c endingConn) Read([]byte) (int, error) { return 0, c.err }

func TestAPeerThatDialsMayNoticeLaterThatItsLaneWasReset(t *testing.T) {
	for _, c := range []struct {
		what, peer string
		err        error
		late       time.Duration
	}{
		{"reset, and the peer dials", "a", syscall.ECONNRESET, PingsMissed * PingEvery},
		{"reset, and this node dials", "z", syscall.ECONNRESET, 0},
		{"silent on both sides", "a", errSilent, 0},
	} {
		t.Run(c.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				here, there := net.Pipe()
				defer there.Close()
				dialed := make(chan net.Conn, 1)
				ls := New("m", clustertest.Log(t), func(ctx context.Context, _ string) (net.Conn, error) {
					select {
					case conn := <-dialed:
						return conn, nil
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				})
				ls.Handler = new(upOrDown)
				ls.Add(t.Context(), c.peer)
				defer ls.Close()
				ls.SetPace(c.peer, PingEvery)
				if conn := (endingConn{here, c.err}); c.peer < "m" {
					ls.Accept(t.Context(), conn, c.peer)
				} else {
					dialed <- conn
				}
				synctest.Wait()
				clustertest.Pause(c.late)
				if ended := ls.EndedFor(c.peer); ended != 0 {
					t.Errorf("the peer has known of the end for %s after %s", ended, c.late)
				}
				clustertest.Pause(time.Second)
				if ended := ls.EndedFor(c.peer); ended != time.Second {
					t.Errorf("a second later it has known for %s", ended)
				}
			})
		})
	}
}
