package backup

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/internal/fields"
	"warren/internal/tuning"
	"warren/mq"
)

const (
	// maxCapturesPerGroup limits a node's captures of one group. Each holds disk space.
	maxCapturesPerGroup = 4
	// idleTimeout is how long an unused capture is retained.
	idleTimeout = time.Minute
	// pageBytes is the size of one response, apart from a final message that is lent.
	pageBytes = peer.LendAbove
)

// The operations of a peer.CallBackup.
const (
	opCapture   = iota // to a leader; the response has its node ID and the capture's number
	opPage             // uvarint number | uvarint queue | uvarint seq
	opKeepAlive        // uvarint number
	opRelease          // uvarint number
)

var (
	errCaptureGone    = mq.Errorf(mq.NotFound, "a node discarded its part of the backup because it restarted or was unreachable for a minute: run the backup again")
	errTooManyBackups = mq.Errorf(mq.PreconditionFailed, "%d backups are already in progress: wait for one to finish", maxCapturesPerGroup)
)

// Server holds this node's captures, and serves their pages to the node that runs a backup.
type Server struct {
	capture func(mq.GroupID) (*Capture, error)
	lent    *peer.Bodies
	// pageBytes and lendAbove are the constants, or lower limits.
	pageBytes, lendAbove int

	mu       sync.Mutex
	captures map[uint64]*heldCapture
}

type heldCapture struct {
	group mq.GroupID
	idle  *time.Timer

	mu      sync.Mutex // held during reads, including disk I/O
	capture *Capture   // nil once it is released
	page    []byte     // the buffer of the last page, which the next one reuses; guarded by mu
}

// NewServer returns a Server without captures. capture captures a group that this node leads, and lent holds
// the node's lent bodies.
func NewServer(capture func(mq.GroupID) (*Capture, error), lent *peer.Bodies, l tuning.Limits) *Server {
	return &Server{
		capture: capture, lent: lent, captures: map[uint64]*heldCapture{},
		pageBytes: tuning.Lower(l.BackupPageBytes, pageBytes), lendAbove: tuning.Lower(l.LendAboveBytes, peer.LendAbove),
	}
}

// Serve handles a peer.CallBackup for group g.
func (s *Server) Serve(a peer.Request, g mq.GroupID, p *fields.Reader) {
	kind := p.Byte()
	if kind == opCapture {
		go s.serveCapture(a, g) // may block on disk I/O
		return
	}
	number := p.Uint()
	q, seq := mq.QueueID(0), mq.Seq(0)
	if kind == opPage {
		q, seq = mq.QueueID(p.Uint()), mq.Seq(p.Uint())
	}
	if p.Err() != nil || kind > opRelease {
		a.Fail(peer.ErrFrame)
		return
	}
	switch x := s.touch(number); {
	case kind == opRelease:
		go func() { // may wait for a page read, if the operator cancels during one
			s.release(number)
			a.OK(nil)
		}()
	case x == nil:
		a.Fail(errCaptureGone)
	case kind == opKeepAlive:
		a.OK(nil)
	default:
		go s.servePage(a, x, q, seq) // may block on disk I/O
	}
}

// touch returns a capture and restarts its idle timer. It returns nil if the capture is gone or being released.
func (s *Server) touch(number uint64) *heldCapture {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.captures[number]; x != nil && x.idle.Reset(idleTimeout) {
		return x
	}
	return nil
}

// serveCapture captures a group.
func (s *Server) serveCapture(a peer.Request, g mq.GroupID) {
	s.mu.Lock()
	count := 0
	for _, x := range s.captures {
		if x.group == g {
			count++
		}
	}
	s.mu.Unlock()
	if count >= maxCapturesPerGroup {
		a.Fail(errTooManyBackups)
		return
	}
	c, err := s.capture(g)
	switch {
	case errors.Is(err, ErrNotLeader):
		a.NotLeader()
		return
	case err != nil:
		a.Fail(err)
		return
	}
	if err := c.prepare(); err != nil {
		c.release()
		a.Fail(err)
		return
	}
	var b [8]byte
	rand.Read(b[:]) // never fails
	number := binary.LittleEndian.Uint64(b[:])
	s.mu.Lock()
	s.captures[number] = &heldCapture{group: g, capture: c, idle: time.AfterFunc(idleTimeout, func() { s.release(number) })}
	s.mu.Unlock()
	if !a.OK(fields.AppendUint(fields.AppendString(nil, string(a.Lane.Self())), number)) {
		s.release(number)
	}
}

func (s *Server) release(number uint64) {
	s.mu.Lock()
	x := s.captures[number]
	delete(s.captures, number)
	s.mu.Unlock()
	if x == nil {
		return
	}
	x.idle.Stop()
	x.mu.Lock()
	defer x.mu.Unlock()
	x.capture.release()
	x.capture = nil
}

// Close releases all captures.
func (s *Server) Close() {
	s.mu.Lock()
	all := make([]uint64, 0, len(s.captures))
	for number := range s.captures {
		all = append(all, number)
	}
	s.mu.Unlock()
	for _, number := range all {
		s.release(number)
	}
}

// servePage responds with the next messages. Each is encoded as
//
//	uvarint queue | its mq.Stored without content | peer.GotWhole and its content, or peer.GotLent and a peer.Body
//
// An empty response marks the end.
func (s *Server) servePage(a peer.Request, x *heldCapture, q mq.QueueID, seq mq.Seq) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.capture == nil || x.capture.streams != nil {
		a.Fail(errCaptureGone)
		return
	}
	x.capture.seek(q, seq)
	out, lent := x.page[:0], uint64(0)
	for len(out) < s.pageBytes && lent == 0 {
		q, m, ok, err := x.capture.next()
		if err != nil {
			a.Fail(err)
			return
		}
		if !ok {
			break
		}
		if len(out) > 0 && len(out)+len(m.Content) > s.pageBytes {
			x.capture.unread()
			break
		}
		out = m.AppendHead(fields.AppendUint(out, uint64(q)))
		if len(m.Content) <= s.lendAbove {
			out = fields.AppendBytes(append(out, peer.GotWhole), m.Content)
			continue
		}
		lent = s.lent.Lend(a.From, m.Content)
		b := peer.Body{Number: lent, Head: m.Content.Head(), BodyBytes: len(m.Content.Body())}
		out = b.Append(append(out, peer.GotLent))
	}
	if !a.OK(out) && lent != 0 {
		s.lent.Release(a.From, lent)
	}
	x.page = out
	if len(out) == 0 {
		x.page = nil // the capture has been read to its end
	}
}
