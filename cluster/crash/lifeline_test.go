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

// blockingConn is a connection whose reads block until the test sends an error.
type blockingConn struct {
	net.Conn
	readErrs chan error
}

func (c blockingConn) Read([]byte) (int, error) { return 0, <-c.readErrs }
func (c blockingConn) Close() error             { return nil }

func TestOnlyEOFMeansExit(t *testing.T) {
	for _, c := range []struct {
		err        error
		wantExited bool
	}{
		{io.EOF, true},
		{syscall.ECONNRESET, false}, // a firewall refuses
		{syscall.ETIMEDOUT, false},  // a partition
		{net.ErrClosed, false},
	} {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			l, readErrs := NewLifelines(), make(chan error)
			defer l.Close()
			defer cancel()
			var laneUp atomic.Bool
			laneUp.Store(true)
			exits := make(chan string, 1)
			l.LaneUp = func(string) bool { return laneUp.Load() }
			l.OnExit = func(id string) { exits <- id }
			l.Incarnation = func(string) port.Incarnation { return 1 }
			l.Dial = func(context.Context, string) (net.Conn, error) {
				if !laneUp.Load() {
					return nil, syscall.ECONNREFUSED
				}
				return blockingConn{readErrs: readErrs}, nil
			}
			l.Maintain(ctx, "peer")
			clustertest.Pause(time.Second)
			if l.state("peer") == lifelineExited {
				t.Error("exited while the lifeline is connected")
			}
			laneUp.Store(false)
			readErrs <- c.err
			clustertest.Pause(time.Second)
			if got := l.state("peer") == lifelineExited; got != c.wantExited || len(exits) == 1 != c.wantExited {
				t.Errorf("%v: exited = %v", c.err, got)
			}
			laneUp.Store(true) // another process
			l.Maintain(ctx, "peer")
			clustertest.Pause(time.Second)
			if l.state("peer") == lifelineExited {
				t.Errorf("%v: exited while the next lifeline is connected", c.err)
			}
			laneUp.Store(false)
			readErrs <- errors.New("the test is over")
		})
	}
}

// The node's next process may be reachable only through a relay, and then has no lifeline.
func TestExitDoesNotApplyToNextIncarnation(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		l, readErrs := NewLifelines(), make(chan error, 1)
		defer l.Close()
		defer cancel()
		var process atomic.Uint32
		process.Store(1)
		l.Incarnation = func(string) port.Incarnation { return port.Incarnation(process.Load()) }
		l.LaneUp = func(string) bool { return false }
		l.OnExit = func(string) {}
		l.Dial = func(context.Context, string) (net.Conn, error) { return blockingConn{readErrs: readErrs}, nil }
		readErrs <- io.EOF
		l.Maintain(ctx, "peer")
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
