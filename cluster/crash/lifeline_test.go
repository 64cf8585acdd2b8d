package crash

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"warren/cluster/clustertest"
	"warren/cluster/port"
)

// endingConn is a connection whose reads block until the test sends an error.
type endingConn struct {
	net.Conn
	ends chan error
}

func (c endingConn) Read([]byte) (int, error) { return 0, <-c.ends }
func (c endingConn) Close() error             { return nil }

func TestOnlyEOFMeansExit(t *testing.T) {
	for _, c := range []struct {
		err    error
		exited bool
	}{
		{io.EOF, true},
		{syscall.ECONNRESET, false}, // a firewall refuses
		{syscall.ETIMEDOUT, false},  // a partition
		{net.ErrClosed, false},
	} {
		clustertest.Bubble(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			l, ends := NewLifelines(), make(chan error)
			defer l.Close()
			defer cancel()
			var up atomic.Bool
			up.Store(true)
			exits := make(chan string, 1)
			l.Up = func(string) bool { return up.Load() }
			l.OnExit = func(id string) { exits <- id }
			l.Incarnation = func(string) port.Incarnation { return 1 }
			l.Dial = func(context.Context, string) (net.Conn, error) {
				if !up.Load() {
					return nil, syscall.ECONNREFUSED
				}
				return endingConn{ends: ends}, nil
			}
			l.Keep(ctx, "peer")
			clustertest.Pause(time.Second)
			if l.state("peer") == lifelineExited {
				t.Error("exited while the lifeline is connected")
			}
			up.Store(false)
			ends <- c.err
			clustertest.Pause(time.Second)
			if got := l.state("peer") == lifelineExited; got != c.exited || len(exits) == 1 != c.exited {
				t.Errorf("%v: exited = %v", c.err, got)
			}
			up.Store(true) // another process
			l.Keep(ctx, "peer")
			clustertest.Pause(time.Second)
			if l.state("peer") == lifelineExited {
				t.Errorf("%v: exited while the next lifeline is connected", c.err)
			}
			up.Store(false)
			ends <- errors.New("the test is over")
		})
	}
}

// The next process may be reachable only through a relay, and so have no lifeline.
func TestExitDoesNotApplyToNextIncarnation(t *testing.T) {
	clustertest.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		l, ends := NewLifelines(), make(chan error, 1)
		defer l.Close()
		defer cancel()
		var process atomic.Uint32
		process.Store(1)
		l.Incarnation = func(string) port.Incarnation { return port.Incarnation(process.Load()) }
		l.Up = func(string) bool { return false }
		l.OnExit = func(string) {}
		l.Dial = func(context.Context, string) (net.Conn, error) { return endingConn{ends: ends}, nil }
		ends <- io.EOF
		l.Keep(ctx, "peer")
		clustertest.Pause(time.Second)
		if l.state("peer") != lifelineExited {
			t.Fatal("the exit was not detected")
		}
		process.Store(2)
		if l.state("peer") == lifelineExited {
			t.Error("the next process is reported as exited")
		}
	})
}
