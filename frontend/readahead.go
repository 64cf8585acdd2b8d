package frontend

import (
	"bytes"
	"cmp"
	"errors"
	"sync"
	"time"
)

// readAheadDelay is how long a request may block before another goroutine reads the socket.
const readAheadDelay = time.Second

// readAhead is the backlog of a protocol that handles all its frames in order, and so need not parse them yet.
type readAhead struct {
	done chan struct{} // closed when the latest goroutine has returned; owned by the reader

	mu    sync.Mutex
	input bytes.Buffer
	err   error // follows input
}

// ReadAhead reads up to BacklogBytesMin from the socket until stop is called, and calls CancelWhenStalled if a read
// fails. The reader calls it before it waits for the broker without a time limit. Otherwise a client that has
// died would keep its deliveries.
//
// stop does not abort a read in progress, because a WebSocket could not continue after that.
func (c *Conn) ReadAhead(timeout time.Duration) (peek PeekFunc, stop func()) {
	r := cmp.Or(c.in.ahead, &readAhead{})
	previous, done, stopped := r.done, make(chan struct{}), make(chan struct{})
	timer := time.AfterFunc(readAheadDelay, func() {
		defer close(done)
		defer c.Recover("read-ahead")
		if previous != nil {
			<-previous
		} else {
			c.backlog.memory.Add(BacklogBytesMin)
		}
		if r.fill(c, stopped) != nil {
			if c.in.heartbeatsMissed.Load() { // the client has had its time
				timeout = c.Config.CloseTimeout
			}
			defer c.CancelWhenStalled(timeout)()
			<-stopped
		}
	})
	return r.peek, func() {
		close(stopped)
		if !timer.Stop() {
			r.done, c.in.ahead = done, r
		}
	}
}

// peek returns a copy of the input, and whether the client has ended it. An interrupt is the node's decision.
func (r *readAhead) peek() (input []byte, ended bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return bytes.Clone(r.input.Bytes()), r.err != nil && !errors.Is(r.err, ErrInterrupted)
}

// PeekFunc returns what was read ahead, and whether the client has left. Any goroutine may call it
// until the read-ahead is stopped.
type PeekFunc func() (input []byte, ended bool)

// endReadAhead waits until no other goroutine reads the socket, and discards what is left of its input. Either take
// must have returned nothing, or the connection must be interrupted.
func (c *Conn) endReadAhead() {
	if c.in.ahead != nil {
		<-c.in.ahead.done
		c.in.ahead = nil
		c.backlog.memory.Release(BacklogBytesMin)
	}
}

// fill reads until it is stopped, the buffer is full or a read fails. It is the only writer of r.err.
func (r *readAhead) fill(c *Conn, stopped <-chan struct{}) error {
	b := make([]byte, 1024)
	for r.err == nil && r.buffered() < BacklogBytesMin {
		select {
		case <-stopped:
			return nil
		default:
		}
		n, err := c.readSocket(b)
		r.mu.Lock()
		r.input.Write(b[:n])
		r.err = err
		r.mu.Unlock()
	}
	return r.err
}

func (r *readAhead) buffered() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.input.Len()
}

// take returns what was read ahead. It returns 0 and nil once the caller may read the socket.
func (r *readAhead) take(b []byte) (int, error) {
	if r.buffered() == 0 {
		<-r.done
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.input.Len() == 0 {
		return 0, r.err
	}
	return r.input.Read(b)
}
