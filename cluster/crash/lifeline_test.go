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

// endingConn is a connection whose end the test brings about.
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
		{syscall.ETIMEDOUT, false},  // the network is cut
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
			l.Over = func(id string) { exits <- id }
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
				t.Error("over while it is held")
			}
			up.Store(false)
			ends <- c.err
			clustertest.Pause(time.Second)
			if got := l.state("peer") == lifelineExited; got != c.exited || len(exits) == 1 != c.exited {
				t.Errorf("%v: over %v", c.err, got)
			}
			up.Store(true) // another process
			l.Keep(ctx, "peer")
			clustertest.Pause(time.Second)
			if l.state("peer") == lifelineExited {
				t.Errorf("%v: over while the next one is held", c.err)
			}
			up.Store(false)
			ends <- errors.New("the test is over")
		})
	}
}

// The next process may be reached by way of a third node only, which carries no
// life line. It must not be taken for the one that has ended.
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
		l.Over = func(string) {}
		l.Dial = func(context.Context, string) (net.Conn, error) { return endingConn{ends: ends}, nil }
		ends <- io.EOF
		l.Keep(ctx, "peer")
		clustertest.Pause(time.Second)
		if l.state("peer") != lifelineExited {
			t.Fatal("the end of the process is not noticed")
		}
		process.Store(2)
		if l.state("peer") == lifelineExited {
			t.Error("the next process has ended, too")
		}
	})
}
