package standby

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/internal/fields"
	"warren/internal/tuning"
	"warren/mq"
)

const (
	// standbysMax limits the captures of one group.
	standbysMax = 4
	// unloadAfter is the age at which a capture's bodies leave memory. Most captures end much earlier.
	unloadAfter = 2 * time.Second
	// idleTimeout is how long an unused capture or baseline is retained. A capture may wait that long for the
	// transfers of other groups.
	idleTimeout = 5 * time.Minute
	// displaceAfter replaces idleTimeout if another standby needs the capture's place.
	displaceAfter = 30 * time.Second
	pageBytes     = peer.LendAbove
)

// The requests of a peer.CallStandby. The first two go to a leader, and the next four name a capture.
const (
	callProbe    = iota // cursor; the response is: bool changed | size of the messages
	callCapture         // cursor | pause in ms | standby; the response is: node | number | cursor | bool changed | View index
	callResume          // fails unless the pause has lasted
	callImages          // begins a read; the response is its estimated size
	callMessages        // wants; like callImages, and the end of the read releases the capture
	callPage            // offset; an empty response ends the read
	callDrain           // responds when the node's clients have ended
	callSize            // goes to a leader; the response is the size of the messages
)

var errCaptureGone = errors.New("the primary has discarded the round, because a node restarted or the standby was too slow")

// Group is this node's replica of a group.
type Group interface {
	// HasChanges compares the group with a cursor. leads is false unless this node is certainly the leader.
	HasChanges(since Cursor) (changed, leads bool)
	// BodyBytes returns the size of the group's messages.
	BodyBytes() int64
	// CaptureChanges captures the changes, and applies no entry until Capture.Resume or the end of the pause. It
	// returns nil unless this node is certainly the leader.
	CaptureChanges(since Cursor, pause time.Duration) *Capture
}

// Server holds the captures of the groups that this node leads, for the node that serves the feed.
type Server struct {
	group  func(mq.GroupID) Group
	drain  func(context.Context) error
	limits tuning.Limits
	ctx    context.Context // ends with Close
	cancel context.CancelFunc

	mu       sync.Mutex
	captures map[uint64]*heldCapture
	readers  map[readerKey]*reader
}

// NewServer returns a Server without captures. group returns this node's replica, or nil.
func NewServer(group func(mq.GroupID) Group, drain func(context.Context) error, l tuning.Limits) *Server {
	s := &Server{group: group, drain: drain, limits: l, readers: map[readerKey]*reader{}, captures: map[uint64]*heldCapture{}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Serve handles a peer.CallStandby for group g.
func (s *Server) Serve(req peer.Request, g mq.GroupID, p *fields.Reader) {
	switch call, group := p.Byte(), s.group(g); {
	case call == callDrain:
		go s.respond(req, func(ctx context.Context) ([]byte, error) { return nil, s.drain(ctx) })
	case call > callCapture && call != callSize:
		s.serveHeld(req, call, p)
	case group == nil:
		req.NotLeader()
	case call == callCapture:
		s.serveCapture(req, g, group, p)
	case call == callSize:
		req.OK(fields.AppendInt(nil, group.BodyBytes()))
	default:
		since := readCursor(p)
		if changed, leads := group.HasChanges(since); leads {
			s.keepReader(g, since)
			req.OK(fields.AppendInt(fields.AppendBool(nil, changed), group.BodyBytes()))
		} else {
			req.NotLeader()
		}
	}
}

// respond sends the result of work that may block.
func (s *Server) respond(req peer.Request, work func(context.Context) ([]byte, error)) {
	ctx, cancel := context.WithTimeout(s.ctx, serveTimeout)
	defer cancel()
	if response, err := work(ctx); err != nil {
		req.Fail(err)
	} else {
		req.OK(response)
	}
}

func (s *Server) serveCapture(req peer.Request, g mq.GroupID, group Group, p *fields.Reader) {
	since, pauseMs, standby := readCursor(p), p.UpTo(uint64(pauseTimeoutMax.Milliseconds())), p.Text()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.releaseEarlierLocked(g, standby) >= standbysMax {
		req.Fail(refuse("the primary already has %d standbys", standbysMax))
		return
	}
	var c *Capture
	if s.ctx.Err() == nil {
		c = group.CaptureChanges(since, time.Duration(pauseMs)*time.Millisecond)
	}
	if c == nil {
		req.NotLeader()
		return
	}
	number := rand.Uint64() | 1
	held := &heldCapture{Capture: c, readerKey: readerKey{g, standby}, isEmpty: c.Images == nil, usedAt: time.Now(), turn: make(chan struct{}, 1)}
	held.reader = s.ensureReaderLocked(held.readerKey)
	held.reader.advance(since)
	held.base = held.reader.committed.images
	held.pinTimer = time.AfterFunc(pinCheckInterval, func() { s.checkPins(held) })
	held.idleTimer = time.AfterFunc(idleTimeout, func() { s.release(number) })
	held.unloadTimer = time.AfterFunc(unloadAfter, held.unload)
	s.captures[number] = held
	response := fields.AppendUint(fields.AppendString(nil, string(req.Lane.Self())), number)
	req.OK(fields.AppendUint(fields.AppendBool(c.Cursor.appendTo(response), !held.isEmpty), c.ViewIndex))
}

// releaseEarlierLocked releases a standby's capture of a group, and returns how many other standbys have one.
func (s *Server) releaseEarlierLocked(g mq.GroupID, standby string) (others int) {
	var unused uint64
	for number, held := range s.captures {
		switch {
		case held.group != g:
		case held.standby == standby:
			go s.release(number) // may wait for a read
		default:
			others++
			if time.Since(held.usedAt) >= displaceAfter {
				unused = number
			}
		}
	}
	if others >= standbysMax && unused != 0 {
		go s.release(unused)
		others--
	}
	return others
}

func (s *Server) serveHeld(req peer.Request, call byte, p *fields.Reader) {
	number := p.Uint()
	s.mu.Lock()
	held := s.captures[number]
	if held != nil {
		held.usedAt = time.Now()
		held.idleTimer.Reset(idleTimeout)
		s.ensureReaderLocked(held.readerKey).expiry.Reset(idleTimeout)
	}
	s.mu.Unlock()
	switch {
	case held == nil:
		req.Fail(errCaptureGone)
	case call == callResume:
		if held.Resume() {
			req.OK(nil)
		} else {
			req.Fail(errPauseLost)
		}
		if held.isEmpty {
			s.release(number)
		}
	case call == callPage:
		offset := p.Uint()
		go s.respond(req, func(context.Context) ([]byte, error) {
			page, finished, err := held.readPage(offset, tuning.Lower(s.limits.BackupPageBytes, pageBytes))
			if finished {
				s.release(number)
			}
			return page, err
		})
	case call == callImages:
		go s.respond(req, func(context.Context) ([]byte, error) { return s.beginImages(held) })
	default:
		wants := readWants(p)
		go s.respond(req, func(ctx context.Context) ([]byte, error) {
			bytes, err := held.beginMessages(ctx, wants)
			return fields.AppendInt(nil, bytes), err
		})
	}
}

func (s *Server) beginImages(held *heldCapture) ([]byte, error) {
	bytes, next, err := held.beginImages()
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	held.reader.sent = baseline{held.Cursor, next}
	return fields.AppendInt(nil, int64(bytes)), nil
}

func (s *Server) release(number uint64) {
	s.mu.Lock()
	held := s.captures[number]
	delete(s.captures, number)
	s.mu.Unlock()
	if held != nil {
		held.release()
	}
}

// Close releases all captures.
func (s *Server) Close() {
	s.cancel()
	s.mu.Lock()
	numbers := slices.Collect(maps.Keys(s.captures))
	for key := range s.readers {
		s.forgetReaderLocked(key)
	}
	s.mu.Unlock()
	for _, number := range numbers {
		s.release(number)
	}
}
