package streamclient

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/broker/stream/streamlog"
	"warren/internal/budget"
	"warren/mq/chunk"
)

const (
	// requestsMax limits the requests from other nodes that are waiting or reading here. Each uses a
	// goroutine.
	requestsMax = 8192
	// readsMax bounds the requests that hold a buffer and wait for the disk.
	readsMax = 16
	// verifyInterval is the minimum time between two checks of one segment.
	verifyInterval = time.Minute
)

// server serves the cursors of other nodes.
type server struct {
	replicas            Replicas
	account             *budget.Account
	log                 *slog.Logger
	requestSem, readSem chan struct{}

	mu           sync.Mutex
	verifying    bool
	lastVerified chunk.SegmentID
	verifiedAt   time.Time
}

func (s *server) init(replicas Replicas, account *budget.Account, log *slog.Logger) {
	s.replicas, s.account, s.log = replicas, account, log
	s.requestSem, s.readSem = make(chan struct{}, requestsMax), make(chan struct{}, readsMax)
}

// Register adds the handlers for the cursors of other nodes.
func (c *Client) Register(t *peer.Handlers) {
	s := &c.server
	t.Add(extentCall, s.withReplica(s.serveExtent))
	t.Add(verifyCall, s.withReplica(s.serveVerify))
	t.Add(seekCall, s.withReplica(s.mayWait(s.serveSeek)))
	t.Add(pollCall, s.withReplica(s.mayWait(s.readsUpTo(pollBytes))))
	t.Add(readCall, s.withReplica(s.mayWait(s.readsUpTo(readBytes))))
}

type handler = func(peer.Request, *streamlog.Replica, request)

// waitingHandler responds unless it returns an error.
type waitingHandler = func(context.Context, peer.Request, *streamlog.Replica, request) error

func (s *server) withReplica(serve handler) func(peer.Request, request) {
	return func(req peer.Request, q request) {
		r := s.replicas(q.group)
		if r == nil {
			req.Fail(streamlog.ErrClosed)
			return
		}
		serve(req, r, q)
	}
}

func (*server) serveExtent(req peer.Request, r *streamlog.Replica, q request) {
	req.OK(extentCall, response[streamlog.Extent]{result: r.Extent(q.stream)})
}

func (s *server) serveVerify(req peer.Request, r *streamlog.Replica, q request) {
	s.verifySegment(r, q.position.Segment)
	req.OK(verifyCall, response[struct{}]{})
}

// mayWait returns a handler that runs serve on a goroutine of its own.
func (s *server) mayWait(serve waitingHandler) handler {
	return func(req peer.Request, r *streamlog.Replica, q request) {
		select {
		case s.requestSem <- struct{}{}:
		default:
			req.TryAgain()
			return
		}

		go func() {
			defer func() { <-s.requestSem }()
			ctx, cancel := context.WithTimeout(context.Background(), pollTimeout)
			defer cancel()

			// A response without a result is the same for all calls.
			switch err := serve(ctx, req, r, q); {
			case err == nil:
			case errors.Is(err, context.DeadlineExceeded):
				req.OK(pollCall, response[piece]{status: statusIdle})
			case errors.Is(err, streamlog.ErrSeek):
				req.OK(pollCall, response[piece]{status: statusSeek})
			default:
				req.Fail(err)
			}
		}()
	}
}

func (*server) serveSeek(ctx context.Context, req peer.Request, r *streamlog.Replica, q request) error {
	pos, h, err := r.Seek(ctx, q.stream, q.target)
	if err == nil {
		req.OK(seekCall, response[found]{result: found{position: pos, first: h.First}})
	}
	return err
}

func (s *server) readsUpTo(limit int64) waitingHandler {
	return func(ctx context.Context, req peer.Request, r *streamlog.Replica, q request) error {
		return s.serveRead(ctx, req, r, q.position, limit)
	}
}

func (s *server) serveRead(ctx context.Context, req peer.Request, r *streamlog.Replica, pos streamlog.Position, limit int64) error {
	available, err := r.Await(ctx, pos)
	if err != nil {
		return err
	}
	s.readSem <- struct{}{}
	defer func() { <-s.readSem }()
	n, pool := int(min(available, limit)), req.Lane.Buffers()
	s.account.Add(int64(n)) // do not wait for memory, or the cursors of two nodes could deadlock
	defer s.account.Release(int64(n))

	b := pool.Get(n)[:n]
	defer pool.Put(b)
	if err = readFull(ctx, r, pos, b); err == nil {
		req.OK(readCall, response[piece]{result: piece{remaining: uint64(available) - uint64(n), data: b}})
	}
	return err
}

// verifySegment checks a segment in the background, one at a time. r may be nil.
func (s *server) verifySegment(r *streamlog.Replica, id chunk.SegmentID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r == nil || s.verifying || s.lastVerified == id && time.Since(s.verifiedAt) < verifyInterval {
		return
	}
	s.verifying = true
	go func() {
		if err := r.Verify(id); err != nil {
			s.log.Warn("a stream's segment failed its check; readers use other replicas", "err", err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.verifying, s.lastVerified, s.verifiedAt = false, id, time.Now()
	}()
}
