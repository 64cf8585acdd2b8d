package backup

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/fork"
	"warren/internal/fields"
	"warren/internal/tuning"
	"warren/mq"
)

const (
	// maxCapturesPerGroup limits a node's captures of one group. Each holds disk space.
	maxCapturesPerGroup = 4
	// idleTimeout is how long an unused capture is retained.
	idleTimeout = time.Minute
	// pageBytes is the size of one response. A final large message is sent by reference, and is not counted.
	pageBytes = peer.LendAbove
)

// The operations of a peer.CallBackup. Numbers 0 and 4 are retired.
const (
	opPage         = 1 // uvarint number | uvarint queue | uvarint seq
	opKeepAlive    = 2 // uvarint number
	opRelease      = 3 // uvarint number
	opSummary      = 8 // uvarint number | uvarint offset
	opSelectedPage = 9 // like opPage, followed by: uvarint selection

	// The following go to a leader.

	opHold        = 5  // uvarint timeout in ms; the response has the hold's number
	opReleaseHold = 6  // uvarint number of the hold; the response is a bool: the hold was still in effect
	opCapture     = 7  // the response has the leader's node ID, the capture's number, and the in-memory destination groups
	opCompare     = 10 // fork.Messages of one queue; the response has a bool for each
	opEnds        = 11 // uvarint fence | uvarint first queue; the response has fork.Ends
	opRestored    = 12 // uvarint queue | uvarint source; the response has the last position from that source
	opUndone      = 13 // uvarint queue | uvarint first seq; the response has a fork.UndonePage
)

var (
	errCaptureGone    = mq.Errorf(mq.NotFound, "a node discarded its part of the backup because it restarted or was unreachable for a minute: run the backup again")
	errTooManyBackups = mq.Errorf(mq.PreconditionFailed, "%d backups are already in progress: wait for one to finish", maxCapturesPerGroup)
)

// Group is this node's replica of a group.
type Group interface {
	// Capture captures the group, or returns ErrNotLeader.
	Capture() (*Capture, error)
	// HoldHandovers suspends the handovers until ReleaseHandovers, the timeout or the end of the term. It calls
	// respond once, when the state shows all earlier steps of the handovers, or with ErrNotLeader. respond must
	// not block.
	HoldHandovers(timeout time.Duration, respond func(number uint64, err error))
	// ReleaseHandovers ends a hold, and reports whether it was in effect until now.
	ReleaseHandovers(number uint64) (wasHeld bool)
	// Holds reports which messages are still in their queue or stream, which is the same for all.
	Holds(ctx context.Context, messages []fork.Message) ([]bool, error)
	// RestoredUpTo returns the last position that a queue has received from the source of a restore, or 0.
	RestoredUpTo(q mq.QueueID, sourceID uint64) (mq.Seq, error)
	// ListUndone lists some of the undone messages of a queue, from a seq on.
	ListUndone(q mq.QueueID, from mq.Seq) (fork.UndonePage, error)
	// Ends returns the ends of the queues from an ID on. It fails once the promotion with a fence has activated the group.
	Ends(fence uint64, from mq.QueueID, limit int) ([]fork.End, error)
}

// Server holds this node's captures, and serves their pages to the node that runs a backup.
type Server struct {
	group      func(mq.GroupID) Group
	lentBodies *peer.Bodies
	// pageBytes and lendAbove are the constants pageBytes and peer.LendAbove, or lower configured limits.
	pageBytes, lendAbove int

	mu       sync.Mutex
	captures map[uint64]*heldCapture
}

type heldCapture struct {
	group     mq.GroupID
	idleTimer *time.Timer

	// busy locks the remaining fields during reads. It is no mutex, because its holder may wait for a stream on a
	// full disk, and simulated time stops while a goroutine waits for a mutex.
	busy     chan struct{}
	capture  *Capture // nil once it is released
	prepared bool     // see Server.serveSummary
	page     []byte   // the buffer of the last page, which the next one reuses
}

func (h *heldCapture) lock()   { h.busy <- struct{}{} }
func (h *heldCapture) unlock() { <-h.busy }

// NewServer returns a Server without captures. group returns this node's replica, or nil. lentBodies
// holds the large bodies that other nodes may fetch from this node.
func NewServer(group func(mq.GroupID) Group, lentBodies *peer.Bodies, l tuning.Limits) *Server {
	return &Server{
		group: group, lentBodies: lentBodies, captures: map[uint64]*heldCapture{},
		pageBytes: tuning.Lower(l.BackupPageBytes, pageBytes), lendAbove: tuning.Lower(l.LendAboveBytes, peer.LendAbove),
	}
}

// Serve handles a peer.CallBackup for group g.
func (s *Server) Serve(req peer.Request, g mq.GroupID, p *fields.Reader) {
	kind := p.Byte()
	switch kind {
	case opCapture:
		go s.serveCapture(req, g) // may block on disk I/O
		return
	case opCompare:
		s.serveCompare(req, g, p)
		return
	case opEnds:
		s.serveEnds(req, g, p)
		return
	case opRestored, opUndone:
		s.serveInventory(req, kind, g, p)
		return
	case opHold, opReleaseHold:
		s.serveHold(req, kind, g, p)
		return
	}
	number := p.Uint()
	q, seq, which, offset := mq.QueueID(0), mq.Seq(0), selectOnce, uint64(0)
	switch kind {
	case opPage:
		q, seq = mq.QueueID(p.Uint()), mq.Seq(p.Uint())
	case opSelectedPage:
		q, seq, which = mq.QueueID(p.Uint()), mq.Seq(p.Uint()), selection(p.UpTo(uint64(selectEntries)))
	case opSummary:
		offset = p.Uint()
	case opKeepAlive, opRelease:
	default:
		p.Fail()
	}
	if p.Err() != nil {
		req.Fail(peer.ErrFrame)
		return
	}
	switch held := s.renewCapture(number); {
	case kind == opRelease:
		go func() { // may wait for a page read, if the operator cancels during one
			s.release(number)
			req.OK(nil)
		}()
	case held == nil:
		req.Fail(errCaptureGone)
	case kind == opKeepAlive:
		req.OK(nil)
	case kind == opSummary:
		go s.serveSummary(req, held, offset) // may block on disk I/O
	default:
		go s.servePage(req, held, q, seq, which) // may block on disk I/O
	}
}

// renewCapture returns a capture and restarts its idle timer. It returns nil if the capture is gone or being
// released.
func (s *Server) renewCapture(number uint64) *heldCapture {
	s.mu.Lock()
	defer s.mu.Unlock()
	if x := s.captures[number]; x != nil && x.idleTimer.Reset(idleTimeout) {
		return x
	}
	return nil
}

func (s *Server) serveCapture(req peer.Request, g mq.GroupID) {
	s.mu.Lock()
	count := 0
	for _, x := range s.captures {
		if x.group == g {
			count++
		}
	}
	s.mu.Unlock()
	if count >= maxCapturesPerGroup {
		req.Fail(errTooManyBackups)
		return
	}
	group := s.group(g)
	if group == nil {
		req.NotLeader()
		return
	}
	c, err := group.Capture()
	switch {
	case errors.Is(err, ErrNotLeader):
		req.NotLeader()
		return
	case err != nil:
		req.Fail(err)
		return
	}
	transient := c.summarize()
	var b [8]byte
	rand.Read(b[:]) // never fails
	number := binary.LittleEndian.Uint64(b[:])
	s.mu.Lock()
	s.captures[number] = &heldCapture{busy: make(chan struct{}, 1), group: g, capture: c, idleTimer: time.AfterFunc(idleTimeout, func() { s.release(number) })}
	s.mu.Unlock()
	response := fields.AppendUint(fields.AppendString(nil, string(req.Lane.Self())), number)
	for _, g := range transient {
		response = fields.AppendUint(response, uint64(g))
	}
	if !req.OK(response) {
		s.release(number)
	}
}

func (s *Server) release(number uint64) {
	s.mu.Lock()
	held := s.captures[number]
	delete(s.captures, number)
	s.mu.Unlock()
	if held == nil {
		return
	}
	held.idleTimer.Stop()
	held.lock()
	defer held.unlock()
	held.capture.release()
	held.capture = nil
}

// Close releases all captures.
func (s *Server) Close() {
	s.mu.Lock()
	numbers := make([]uint64, 0, len(s.captures))
	for number := range s.captures {
		numbers = append(numbers, number)
	}
	s.mu.Unlock()
	for _, number := range numbers {
		s.release(number)
	}
}

// servePage responds with the next messages. Each is encoded as
//
//	uvarint queue | its mq.Stored without content | peer.GotWhole and its content, or peer.GotLent and a peer.Body
//
// A record precedes each message. An empty response marks the end.
func (s *Server) servePage(req peer.Request, held *heldCapture, q mq.QueueID, seq mq.Seq, which selection) {
	held.lock()
	defer held.unlock()
	if held.capture == nil || held.capture.streams != nil {
		req.Fail(errCaptureGone)
		return
	}
	held.capture.seek(q, seq, which)
	out, bodyNumber := held.page[:0], uint64(0)
	var lastAddress []byte
	for len(out) < s.pageBytes && bodyNumber == 0 {
		q, m, ok, err := held.capture.next()
		if err != nil {
			req.Fail(err)
			return
		}
		if !ok {
			break
		}
		if len(out) > 0 && len(out)+len(m.Content) > s.pageBytes {
			held.capture.unread()
			break
		}
		x := held.capture.recordOf(q, m.Seq)
		out = x.append(out, &lastAddress)
		out = m.AppendHead(fields.AppendUint(out, uint64(q)))
		if len(m.Content) <= s.lendAbove {
			out = fields.AppendBytes(append(out, peer.GotWhole), m.Content)
			continue
		}
		bodyNumber = s.lentBodies.Lend(req.From, m.Content)
		b := peer.Body{Number: bodyNumber, Head: m.Content.Head(), BodyBytes: len(m.Content.Body())}
		out = b.Append(append(out, peer.GotLent))
	}
	if !req.OK(out) && bodyNumber != 0 {
		s.lentBodies.Release(req.From, bodyNumber)
	}
	held.page = out
	if len(out) == 0 {
		held.page = nil // the capture has been read to its end
	}
}
