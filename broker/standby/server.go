package standby

import (
	"context"
	"errors"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/internal/remote"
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

	captures *peer.Captures[*heldCapture]

	mu      sync.Mutex
	readers map[readerKey]*reader
}

// NewServer returns a Server without captures. group returns this node's replica, or nil.
func NewServer(group func(mq.GroupID) Group, drain func(context.Context) error, l tuning.Limits) *Server {
	s := &Server{group: group, drain: drain, limits: l, readers: map[readerKey]*reader{}}
	s.captures = peer.NewCaptures(idleTimeout, (*heldCapture).release)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Register adds the handlers of the requests in calls.go, apart from CallMirror.
func (s *Server) Register(t *peer.Handlers) {
	t.Add(probeCall, s.withGroup(s.serveProbe))
	t.Add(captureCall, s.withGroup(s.serveCapture))
	t.Add(sizeCall, s.withGroup(func(req peer.Request, g Group, _ struct{}) { req.OK(sizeCall, g.BodyBytes()) }))
	t.Add(resumeCall, s.serveResume)

	s.addBlocking(t, imagesCall, s.beginImages)
	s.addBlocking(t, messagesCall, s.beginMessages)
	s.addBlocking(t, pageCall, s.readPage)
	s.addBlocking(t, drainCall, func(ctx context.Context, _ struct{}) (struct{}, error) { return struct{}{}, s.drain(ctx) })
}

func (s *Server) withGroup[Q any](serve func(peer.Request, Group, Q)) func(peer.Request, Q) {
	return func(req peer.Request, query Q) {
		if group := s.group(req.Group); group != nil {
			serve(req, group, query)
		} else {
			req.NotLeader()
		}
	}
}

// addBlocking adds a handler that runs on a goroutine of its own.
func (s *Server) addBlocking[Q, R any](t *peer.Handlers, call remote.Call[Q, R], work func(context.Context, Q) (R, error)) {
	t.Add(call, func(req peer.Request, query Q) {
		go func() {
			ctx, cancel := context.WithTimeout(s.ctx, serveTimeout)
			defer cancel()
			response, err := work(ctx, query)
			req.Respond(call, response, err)
		}()
	})
}

func (s *Server) serveProbe(req peer.Request, group Group, since Cursor) {
	changed, leads := group.HasChanges(since)
	if !leads {
		req.NotLeader()
		return
	}
	s.keepReader(req.Group, since)
	req.OK(probeCall, probed{changed: changed, bytes: group.BodyBytes()})
}

func (s *Server) serveCapture(req peer.Request, group Group, q captureQuery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.releaseEarlierLocked(req.Group, q.standby) >= standbysMax {
		req.Fail(refuse("the primary already has %d standbys", standbysMax))
		return
	}

	var c *Capture
	if s.ctx.Err() == nil {
		c = group.CaptureChanges(q.since, time.Duration(q.pauseMs)*time.Millisecond)
	}
	if c == nil {
		req.NotLeader()
		return
	}

	held := &heldCapture{Capture: c, readerKey: readerKey{req.Group, q.standby}, isEmpty: c.Images == nil, usedAt: time.Now(), CaptureLock: peer.NewCaptureLock()}
	held.reader = s.ensureReaderLocked(held.readerKey)
	held.reader.advance(q.since)
	held.base = held.reader.committed.images
	held.pinTimer = time.AfterFunc(pinCheckInterval, func() { s.checkPins(held) })
	held.unloadTimer = time.AfterFunc(unloadAfter, held.unload)

	ref := peer.CaptureRef{Node: req.Lane.Self(), Number: s.captures.Add(held)}
	req.OK(captureCall, captured{CaptureRef: ref, cursor: c.Cursor, changed: !held.isEmpty, viewIndex: c.ViewIndex})
}

// releaseEarlierLocked releases a standby's capture of a group, and returns how many other standbys have one.
func (s *Server) releaseEarlierLocked(g mq.GroupID, standby string) (others int) {
	var unused uint64
	for number, held := range s.captures.All() {
		switch {
		case held.group != g:
		case held.standby == standby:
			go s.captures.Release(number) // may wait for a read
		default:
			others++
			if time.Since(held.usedAt) >= displaceAfter {
				unused = number
			}
		}
	}
	if others >= standbysMax && unused != 0 {
		go s.captures.Release(unused)
		others--
	}
	return others
}

// use returns a capture, and keeps it and its reader from expiring.
func (s *Server) use(number uint64) (*heldCapture, error) {
	held, ok := s.captures.Renew(number)
	if !ok {
		return nil, errCaptureGone
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	held.usedAt = time.Now()
	s.ensureReaderLocked(held.readerKey).expiry.Reset(idleTimeout)
	return held, nil
}

func (s *Server) serveResume(req peer.Request, number uint64) {
	held, err := s.use(number)
	if err == nil && !held.Resume() {
		err = errPauseLost
	}
	req.Respond(resumeCall, struct{}{}, err)

	if held != nil && held.isEmpty {
		s.captures.Release(number)
	}
}

func (s *Server) beginImages(_ context.Context, number uint64) (int64, error) {
	held, err := s.use(number)
	if err != nil {
		return 0, err
	}
	bytes, next, err := held.beginImages()
	if err != nil {
		return 0, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	held.reader.sent = baseline{held.Cursor, next}
	return int64(bytes), nil
}

func (s *Server) beginMessages(ctx context.Context, q messagesQuery) (int64, error) {
	held, err := s.use(q.capture)
	if err != nil {
		return 0, err
	}
	return held.beginMessages(ctx, q.wants)
}

func (s *Server) readPage(_ context.Context, q pageQuery) ([]byte, error) {
	held, err := s.use(q.capture)
	if err != nil {
		return nil, err
	}

	page, finished, err := held.readPage(q.offset, tuning.Lower(s.limits.BackupPageBytes, pageBytes))
	if finished {
		s.captures.Release(q.capture)
	}
	return page, err
}

// Close releases all captures.
func (s *Server) Close() {
	s.cancel()
	s.mu.Lock()
	for key := range s.readers {
		s.forgetReaderLocked(key)
	}
	s.mu.Unlock()
	s.captures.Close()
}
