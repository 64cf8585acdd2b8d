package crash

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"warren/cluster/await"
	"warren/cluster/port"
)

// Lifelines tell whether the process of another node has ended.
//
// A life line is a connection on which nothing is ever sent, and whose end a
// process keeps open until it has closed its groups, or dies. Linux closes what a process had open
// when the last of its threads has come so far in its exit (exit_files), and says
// so to the other end, which then reads io.EOF: no line of the process runs any
// more. Nothing else brings an io.EOF. A firewall that refuses, or a service
// without endpoints, resets the connection; a network that is cut, or a machine
// that has lost its power, times out.
//
// So the io.EOF is the proof of a crash, and one observer is enough. Without it a
// node is merely silent, whatever its port answers. It must not come by way of a
// third node or another proxy, which would end the connection in the same way.
type Lifelines struct {
	Dial func(ctx context.Context, id string) (net.Conn, error)
	// Up reports whether there is a lane to a member: one that cannot be reached
	// needs no life line.
	Up          func(id string) bool
	Over        func(id string)                  // a life line has ended with its process; must not block
	Incarnation func(id string) port.Incarnation // the newest process of a node that is known

	mu      sync.Mutex
	running map[string]bool             // keep's goroutine runs
	last    map[string]lifelineState    // what is known of the last one to each node
	ended   map[string]port.Incarnation // the process that it ended with
	closed  bool
	work    sync.WaitGroup
}

// lifelineState is the state of one.
type lifelineState uint8

const (
	lifelineLost lifelineState = iota // or there never was one
	lifelineConnected
	lifelineExited // it has ended with its process
)

// lifelineRetry is how soon a life line that cannot be had is tried again, and
// lifelineRetryUnsupported that to a node of an older build, which has none.
const (
	lifelineRetry            = time.Second
	lifelineRetryUnsupported = 10 * time.Second
)

// NewLifelines makes life lines, none yet, of which the functions are still to be set.
func NewLifelines() *Lifelines {
	return &Lifelines{running: map[string]bool{}, last: map[string]lifelineState{}, ended: map[string]port.Incarnation{}}
}

// Keep holds a life line to a node from now on, as long as there is a lane.
func (l *Lifelines) Keep(ctx context.Context, id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || l.running[id] {
		return
	}
	l.running[id] = true
	l.work.Go(func() {
		for l.runOnce(ctx, id) {
		}
	})
}

// runOnce holds one life line, and reports whether there is to be another one.
func (l *Lifelines) runOnce(ctx context.Context, id string) (again bool) {
	c, err := l.Dial(ctx, id)
	if err == nil {
		l.setState(id, lifelineConnected)
		stop := context.AfterFunc(ctx, func() { c.Close() })
		err = UntilEnd(c)
		c.Close()
		if stop() && errors.Is(err, io.EOF) {
			l.setState(id, lifelineExited)
			l.Over(id)
		} else {
			l.setState(id, lifelineLost)
		}
	} else if l.Up(id) {
		wait := lifelineRetry
		if errors.Is(err, port.ErrBadRole) {
			wait = lifelineRetryUnsupported
		}
		await.For(ctx, wait)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	again = ctx.Err() == nil && l.Up(id)
	if !again {
		delete(l.running, id) // the next lane asks for one
	}
	return again
}

func (l *Lifelines) setState(id string, state lifelineState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last[id] = state
	if state == lifelineExited {
		l.ended[id] = l.Incarnation(id)
	}
}

// state is the state of the last life line to a node. One that has ended says nothing of
// the next process, which may be reached by way of a third node only.
func (l *Lifelines) state(id string) lifelineState {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last[id] == lifelineExited && l.Incarnation(id) != l.ended[id] {
		return lifelineLost
	}
	return l.last[id]
}

// IsHeld reports whether there is a life line to a node.
func (l *Lifelines) IsHeld(id string) bool { return l.state(id) == lifelineConnected }

// HasEnded reports whether the last life line to a node has ended with its process.
func (l *Lifelines) HasEnded(id string) bool { return l.state(id) == lifelineExited }

// Close waits for all that keep has begun, which ends with its context.
func (l *Lifelines) Close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.work.Wait()
}

// UntilEnd reads until there is no more. What a peer sends here means nothing.
func UntilEnd(c net.Conn) error {
	var b [64]byte
	for {
		if _, err := c.Read(b[:]); err != nil {
			return err
		}
	}
}
