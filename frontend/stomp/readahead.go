package stomp

import (
	"bytes"
	"sync"
	"time"

	"warren/frontend"
)

const (
	// readAheadDelay is how long a frame may block before another goroutine reads the socket.
	readAheadDelay = time.Second
	// readAheadBytes is the input at which that goroutine stops.
	readAheadBytes = 16 << 10
)

// readAhead reads the socket while a frame waits for the broker without a time limit. Otherwise a client that has
// died would keep its deliveries. Only the connection's reader calls its methods.
//
// A read in progress is not aborted, because a WebSocket could not continue after that.
type readAhead struct {
	done chan struct{} // closed when the last goroutine has returned; nil if that is known

	mu    sync.Mutex
	input bytes.Buffer
	err   error // follows input
}

// start reads ahead until stop is called. It cancels the connection's context lingerTimeout after a read has failed.
func (r *readAhead) start(conn *frontend.Conn) (stop func()) {
	previous, done, stopped := r.done, make(chan struct{}), make(chan struct{})
	timer := time.AfterFunc(readAheadDelay, func() {
		defer close(done)
		defer conn.Recover("read-ahead")
		if previous != nil {
			<-previous
		}
		if r.fill(conn, stopped) != nil {
			select {
			case <-stopped:
			case <-time.After(lingerTimeout):
				conn.Cancel()
			}
		}
	})
	return func() {
		if close(stopped); !timer.Stop() {
			r.done = done
		}
	}
}

// fill reads until it is stopped, the buffer is full or a read fails. It is the only writer of r.err.
func (r *readAhead) fill(conn *frontend.Conn, stopped <-chan struct{}) error {
	b := make([]byte, 1024)
	for r.err == nil && r.buffered() < readAheadBytes {
		select {
		case <-stopped:
			return nil
		default:
		}
		n, err := conn.Read(b)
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

// take returns what was read ahead. If ok is false, there is nothing left, and the caller may read the socket.
func (r *readAhead) take(b []byte) (n int, ok bool, err error) {
	if r.done == nil {
		return 0, false, nil
	}
	if r.buffered() == 0 {
		r.wait()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.input.Len() > 0:
		n, err = r.input.Read(b)
		return n, true, err
	case r.err != nil:
		return 0, true, r.err
	}
	r.done, r.input = nil, bytes.Buffer{}
	return 0, false, nil
}

// wait blocks until no other goroutine reads the socket.
func (r *readAhead) wait() {
	if r.done != nil {
		<-r.done
	}
}
