package backup

import (
	"context"
	"errors"
	"time"

	"warren/broker/peer"
	"warren/fsm/fork"
	"warren/internal/fields"
	"warren/internal/remote"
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
	captures   *peer.Captures[*heldCapture]
	// pageBytes and lendAbove are the constants pageBytes and peer.LendAbove, or lower configured limits.
	pageBytes, lendAbove int
}

type heldCapture struct {
	group mq.GroupID

	peer.CaptureLock          // guards the remaining fields
	capture          *Capture // nil once it is released
	prepared         bool     // see Server.serveSummary
	page             []byte   // the buffer of the last page, which the next one reuses
}

func (h *heldCapture) release() {
	h.Lock()
	defer h.Unlock()
	h.capture.release()
	h.capture = nil
}

// NewServer returns a Server without captures. group returns this node's replica, or nil. lentBodies
// holds the large bodies that other nodes may fetch from this node.
func NewServer(group func(mq.GroupID) Group, lentBodies *peer.Bodies, l tuning.Limits) *Server {
	return &Server{
		group:      group,
		lentBodies: lentBodies,
		captures:   peer.NewCaptures(idleTimeout, (*heldCapture).release),
		pageBytes:  tuning.Lower(l.BackupPageBytes, pageBytes),
		lendAbove:  tuning.Lower(l.LendAboveBytes, peer.LendAbove),
	}
}

// Close releases all captures.
func (s *Server) Close() { s.captures.Close() }

// Register adds the handlers of the requests in calls.go.
func (s *Server) Register(t *peer.Handlers) {
	t.Add(holdCall, s.serveHold)
	t.Add(captureCall, func(req peer.Request, _ struct{}) { go s.serveCapture(req) }) // may block on disk I/O
	s.addForLeader(t, endHoldCall, func(g Group, number uint64) (bool, error) { return g.ReleaseHandovers(number), nil })
	s.addForLeader(t, compareCall, compare)
	s.addForLeader(t, endsCall, func(g Group, q endsQuery) ([]fork.End, error) { return g.Ends(q.fence, q.from, endsMax) })
	s.addForLeader(t, restoredCall, func(g Group, q restoredQuery) (mq.Seq, error) { return g.RestoredUpTo(q.queue, q.sourceID) })
	s.addForLeader(t, undoneCall, func(g Group, from position) (fork.UndonePage, error) { return g.ListUndone(from.queue, from.seq) })

	t.Add(keepAliveCall, s.serveKeepAlive)
	t.Add(releaseCall, s.serveRelease)
	t.Add(summaryCall, s.serveSummary)
	t.Add(pageCall, s.servePage)
	t.Add(selectedPageCall, s.servePage)

	s.addForStreams(t, nextStreamCall, nextStream)
	s.addForStreams(t, chunksCall, s.readChunks)
	s.addForStreams(t, namesCall, readNames)
	s.addForStreams(t, verifyCall, verifyChunk)
}

// addForLeader adds a handler that asks the request's group, and may block on disk I/O.
func (s *Server) addForLeader[Q, R any](t *peer.Handlers, call remote.Call[Q, R], ask func(Group, Q) (R, error)) {
	t.Add(call, func(req peer.Request, query Q) {
		group := s.group(req.Group)
		if group == nil {
			req.NotLeader()
			return
		}

		go func() {
			if response, err := ask(group, query); errors.Is(err, ErrNotLeader) {
				req.NotLeader()
			} else {
				req.Respond(call, response, err)
			}
		}()
	})
}

// withCapture calls read with a capture's lock, on a goroutine that may block on disk I/O. read responds, unless it
// returns an error.
func (s *Server) withCapture(req peer.Request, number uint64, read func(*heldCapture) error) {
	held, ok := s.captures.Renew(number)
	if !ok {
		req.Fail(errCaptureGone)
		return
	}

	go func() {
		held.Lock()
		defer held.Unlock()
		if held.capture == nil {
			req.Fail(errCaptureGone)
		} else if err := read(held); err != nil {
			req.Fail(err)
		}
	}()
}

func (s *Server) serveKeepAlive(req peer.Request, number uint64) {
	if _, ok := s.captures.Renew(number); !ok {
		req.Fail(errCaptureGone)
		return
	}
	req.Done()
}

func (s *Server) serveRelease(req peer.Request, number uint64) {
	go func() { // may wait for a page read, if the operator cancels during one
		s.captures.Release(number)
		req.Done()
	}()
}

func (s *Server) serveCapture(req peer.Request) {
	c, err := s.capture(req.Group)
	switch {
	case errors.Is(err, ErrNotLeader):
		req.NotLeader()
		return
	case err != nil:
		req.Fail(err)
		return
	}

	response := captured{transient: c.summarize()}
	response.Node = req.Lane.Self()
	response.Number = s.captures.Add(&heldCapture{group: req.Group, CaptureLock: peer.NewCaptureLock(), capture: c})
	if !req.OK(captureCall, response) {
		s.captures.Release(response.Number)
	}
}

func (s *Server) capture(g mq.GroupID) (*Capture, error) {
	count := 0
	for _, held := range s.captures.All() {
		if held.group == g {
			count++
		}
	}
	if count >= maxCapturesPerGroup {
		return nil, errTooManyBackups
	}

	group := s.group(g)
	if group == nil {
		return nil, ErrNotLeader
	}
	return group.Capture()
}

// servePage responds with the next messages. Each is encoded as
//
//	record | uvarint queue | its mq.Stored without content | peer.GotWhole and its content, or peer.GotLent and a peer.Body
func (s *Server) servePage(req peer.Request, q pageQuery) {
	s.withCapture(req, q.capture, func(held *heldCapture) error {
		if held.capture.streams != nil {
			return errCaptureGone
		}

		out, loan := held.page[:0], uint64(0)
		var lastAddress []byte
		err := held.capture.each(q.from, q.which, func(id mq.QueueID, m mq.Stored) (more bool) {
			if len(out) > 0 && len(out)+len(m.Content) > s.pageBytes {
				return false
			}

			x := held.capture.recordOf(id, m.Seq)
			out = m.AppendHead(fields.AppendUint(x.append(out, &lastAddress), uint64(id)))
			if len(m.Content) <= s.lendAbove {
				out = fields.AppendBytes(append(out, peer.GotWhole), m.Content)
				return len(out) < s.pageBytes
			}

			loan = s.lentBodies.Lend(req.From, m.Content)
			body := peer.Body{Number: loan, Head: m.Content.Head(), BodyBytes: len(m.Content.Body())}
			out = body.Append(append(out, peer.GotLent))
			return false
		})
		if err != nil {
			return err
		}

		if !req.OK(pageCall, out) && loan != 0 {
			s.lentBodies.Release(req.From, loan)
		}
		held.page = out
		if len(out) == 0 {
			held.page = nil // the capture has been read to its end
		}
		return nil
	})
}
