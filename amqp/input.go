package amqp

import (
	"errors"
	"net"
	"sync/atomic"
	"time"
)

// errKicked is what a reader gets whose connection is to end.
var errKicked = errors.New("connection is closing")

// input is a connection's input with its deadlines: in each read the peer
// gets so much time to say anything at all. Only the reader calls Read.
type input struct {
	nc       net.Conn
	bytes    *atomic.Uint64 // received, by all of the Server's
	received atomic.Uint64  // by this one; any goroutine reads it
	buffer   atomic.Int64   // size of what it is read into, when the reader waited last
	// until is a fixed end for everything (the handshake, the last words);
	// zero means patience counts, from each read on. See pulse.
	until    time.Time
	set      time.Time     // the end that the socket knows of
	patience time.Duration // 0: for ever
	begin    time.Time
	waits    atomic.Int64 // since when a read has had patience, after begin; 0: there is none
	kicked   *atomic.Bool // set before kick is called
	deaf     bool         // kicked counts no longer
	ack      func()       // see acknowledge; nil if there is no such thing
	small    bool         // so was the last read
}

// smallRead is less than the kernel acknowledges without waiting for more: two
// segments.
const smallRead = 1024

// acknowledge has the kernel acknowledge a small read now. It would wait for
// up to 40 ms for something to send with it, and a client that leaves Nagle's
// algorithm on (Node's amqplib does) sends nothing more until it is
// acknowledged.
func (s *input) acknowledge() {
	if s.small && s.ack != nil {
		s.ack()
	}
}

// Read implements io.Reader.
func (s *input) Read(b []byte) (int, error) {
	if s.until != s.set {
		if err := s.nc.SetReadDeadline(s.until); err != nil {
			return 0, err
		}
		s.set = s.until
	}
	if !s.deaf && s.kicked.Load() { // or its deadline was overwritten just now
		return 0, errKicked
	}
	if s.until.IsZero() && s.patience > 0 {
		s.waits.Store(1 + int64(time.Since(s.begin)))
	}
	n, err := s.nc.Read(b)
	s.waits.Store(0)
	s.small = n < smallRead
	s.bytes.Add(uint64(n))
	s.received.Add(uint64(n))
	if n == 0 && err != nil && !s.deaf && s.kicked.Load() {
		err = errKicked
	}
	return n, err
}

// kick wakes a reader that waits for the peer. Any goroutine may call it.
func (s *input) kick() {
	_ = s.nc.SetReadDeadline(time.Unix(1, 0)) // fails on a closed socket only, which wakes too
}

// pulse has a connection's heartbeats sent, and ends it when the client's do not come. The server's
// wheel comes by for that: with two timers each, many idle connections would keep a node busy.
type pulse struct {
	in    *input
	out   *outbox
	sent  *atomic.Uint64 // bytes
	took  uint64         // the last of them that is known
	since time.Time      // when that was, or when the reader did not wait for the writer
	tick  chan struct{}  // size 1; to the writer
	every time.Duration
	next  time.Time
}

// lookAtWriter ends the connection of a client that takes nothing for as long as it may be
// silent. While the reader waits for the writer, nobody hears the client's heartbeats.
func (p *pulse) lookAtWriter(now time.Time) {
	if sent := p.sent.Load(); sent != p.took || !p.out.full.Load() {
		p.took, p.since = sent, now
		return
	}
	if now.Sub(p.since) >= p.in.patience {
		p.in.nc.Close() // the writer finds out
	}
}

// look does what is due, and says when the next will be.
func (p *pulse) look(now time.Time) time.Time {
	if !now.Before(p.next) {
		select {
		case p.tick <- struct{}{}:
		default: // the writer still writes, which says as much
		}
		p.next = p.next.Add(p.every)
		if p.next.Before(now) { // the machine has slept
			p.next = now.Add(p.every)
		}
	}
	waits := p.in.waits.Load()
	if waits == 0 {
		p.lookAtWriter(now)
		return p.next
	}
	end := p.in.begin.Add(time.Duration(waits) + p.in.patience)
	if now.Before(end) {
		if end.Before(p.next) {
			return end
		}
		return p.next
	}
	// A client that speaks just now was silent for too long all the same.
	p.in.kick()
	return p.next
}
