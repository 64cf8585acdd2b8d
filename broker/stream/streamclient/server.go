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
	"warren/internal/fields"
	"warren/mq"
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

// Serve responds to a peer.CallStreamRead. It does not block.
func (c *Client) Serve(req peer.Request, p *fields.Reader) {
	s := &c.server
	op, r, id := p.Byte(), s.replicas(mq.GroupID(p.Uint())), mq.QueueID(p.Uint())
	var target streamlog.Target
	var pos streamlog.Position
	if op == opSeek {
		target = streamlog.Target{Offset: p.Uint(), TimeMs: p.Int()}
	} else if op != opExtent {
		pos = readPosition(p, id)
	}
	switch {
	case p.Err() != nil:
		req.Fail(peer.ErrFrame)
	case r == nil:
		req.Fail(streamlog.ErrClosed)
	case op == opExtent:
		extent := r.Extent(id)
		req.OK(fields.AppendInt(fields.AppendUint(fields.AppendUint([]byte{statusOK}, extent.First), extent.Next), extent.LastMs))
	case op == opVerify:
		s.verifySegment(r, pos.Segment)
		req.OK([]byte{statusOK})
	case op == opSeek:
		s.serveAsync(req, func(ctx context.Context) error { return s.serveSeek(ctx, req, r, id, target) })
	case op == opPoll:
		s.serveAsync(req, func(ctx context.Context) error { return s.serveRead(ctx, req, r, pos, pollBytes) })
	case op == opRead:
		s.serveAsync(req, func(ctx context.Context) error { return s.serveRead(ctx, req, r, pos, readBytes) })
	default:
		req.Fail(peer.ErrFrame)
	}
}

// serveAsync serves a request that may wait. serve responds unless it returns an error.
func (s *server) serveAsync(req peer.Request, serve func(context.Context) error) {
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
		switch err := serve(ctx); {
		case err == nil:
		case errors.Is(err, context.DeadlineExceeded):
			req.OK([]byte{statusIdle})
		case errors.Is(err, streamlog.ErrSeek):
			req.OK([]byte{statusSeek})
		default:
			req.Fail(err)
		}
	}()
}

func (s *server) serveSeek(ctx context.Context, req peer.Request, r *streamlog.Replica, id mq.QueueID, t streamlog.Target) error {
	pos, h, err := r.Seek(ctx, id, t)
	if err == nil {
		req.OK(fields.AppendUint(appendPosition([]byte{statusOK}, pos), h.First))
	}
	return err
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
	b := fields.AppendUint(append(pool.Get(n+16), statusOK), uint64(available)-uint64(n))
	defer pool.Put(b)
	if err = readFull(ctx, r, pos, b[len(b):len(b)+n]); err == nil {
		req.OK(b[:len(b)+n])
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
