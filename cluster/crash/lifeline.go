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

// Lifelines detect that the process of another node has exited.
//
// A lifeline is a connection that carries no data. A process keeps its end open until it has closed its
// groups, or dies. Linux closes a process's files when its last thread reaches exit_files, after which the
// process runs no more code. The peer then reads io.EOF. Nothing else causes io.EOF: a rejecting firewall or
// a service without endpoints resets the connection, and a partition or a power loss causes a timeout.
//
// An io.EOF therefore proves a crash, even if only one node observes it. Without an io.EOF, a node counts
// only as unreachable, regardless of how its port responds. A lifeline must not pass through a relay or
// another proxy, because the proxy closing the connection would look like a crash.
type Lifelines struct {
	Dial func(ctx context.Context, id string) (net.Conn, error)
	// LaneUp reports whether the lane to a member is up. An unreachable member needs no lifeline.
	LaneUp      func(id string) bool
	OnExit      func(id string)                  // a lifeline ended with its process; must not block
	Incarnation func(id string) port.Incarnation // the newest known process of a node

	mu            sync.Mutex
	running       map[string]bool             // a goroutine of Maintain is running
	lastState     map[string]lifelineState    // the state of the last lifeline to each node
	exitedProcess map[string]port.Incarnation // the process whose exit ended the last lifeline
	closed        bool
	work          sync.WaitGroup
}

type lifelineState uint8

const (
	lifelineLost lifelineState = iota // or never established
	lifelineConnected
	lifelineExited // the peer's process has exited
)

// lifelineRetry is the delay after a failed dial.
const lifelineRetry = time.Second

// NewLifelines returns an empty Lifelines. The caller must set its function fields.
func NewLifelines() *Lifelines {
	return &Lifelines{running: map[string]bool{}, lastState: map[string]lifelineState{}, exitedProcess: map[string]port.Incarnation{}}
}

// Maintain keeps a lifeline to a node open for as long as the node's lane is up.
func (l *Lifelines) Maintain(ctx context.Context, id string) {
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

// runOnce dials a lifeline and waits for its end. It reports whether to dial another.
func (l *Lifelines) runOnce(ctx context.Context, id string) (redial bool) {
	c, err := l.Dial(ctx, id)
	if err == nil {
		l.setState(id, lifelineConnected)
		stop := context.AfterFunc(ctx, func() { c.Close() })
		err = Drain(c)
		c.Close()
		if stop() && errors.Is(err, io.EOF) {
			l.setState(id, lifelineExited)
			l.OnExit(id)
		} else {
			l.setState(id, lifelineLost)
		}
	} else if l.LaneUp(id) {
		await.For(ctx, lifelineRetry)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	redial = ctx.Err() == nil && l.LaneUp(id)
	if !redial {
		delete(l.running, id) // Maintain is called again when the lane comes up
	}
	return redial
}

func (l *Lifelines) setState(id string, state lifelineState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastState[id] = state
	if state == lifelineExited {
		l.exitedProcess[id] = l.Incarnation(id)
	}
}

// state returns the state of the last lifeline to a node. An observed exit does not apply once the node has a
// newer process, which may have no lifeline because it is reachable only through a relay.
func (l *Lifelines) state(id string) lifelineState {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastState[id] == lifelineExited && l.Incarnation(id) != l.exitedProcess[id] {
		return lifelineLost
	}
	return l.lastState[id]
}

// IsConnected reports whether there is a lifeline to a node.
func (l *Lifelines) IsConnected(id string) bool { return l.state(id) == lifelineConnected }

// HasEnded reports whether the last lifeline to a node was closed by the exit of the node's process.
func (l *Lifelines) HasEnded(id string) bool { return l.state(id) == lifelineExited }

// Close waits for the goroutines of Maintain, which end with their context.
func (l *Lifelines) Close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.work.Wait()
}

// Drain discards input from c, and returns the error that ends it.
func Drain(c net.Conn) error {
	var b [64]byte
	for {
		if _, err := c.Read(b[:]); err != nil {
			return err
		}
	}
}
