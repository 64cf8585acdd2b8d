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
	// requestsMax bounds the requests of other nodes that wait or read here. Each has a goroutine.
	requestsMax = 8192
	// readsMax bounds the requests that hold a buffer and wait for the disk.
	readsMax = 16
	// verifyInterval is the least time between two checks of one segment.
	verifyInterval = time.Minute
)

// server serves the cursors of other nodes.
type server struct {
	replicas        Replicas
	account         *budget.Account
	log             *slog.Logger
	requests, reads chan struct{} // semaphores

	mu         sync.Mutex
	verifying  bool
	verified   chunk.SegmentID
	verifiedAt time.Time
}

func (s *server) init(replicas Replicas, account *budget.Account, log *slog.Logger) {
	s.replicas, s.account, s.log = replicas, account, log
	s.requests, s.reads = make(chan struct{}, requestsMax), make(chan struct{}, readsMax)
}

// Serve responds to a peer.CallStreamRead. It does not block.
func (c *Client) Serve(a peer.Request, p *fields.Reader) {
	s := &c.server
	op, r, id := p.Byte(), s.replicas(mq.GroupID(p.Uint())), mq.QueueID(p.Uint())
	var target streamlog.Target
	var at streamlog.Position
	if op == opSeek {
		target = streamlog.Target{Offset: p.Uint(), TimeMs: p.Int()}
	} else if op != opExtent {
		at = readPosition(p, id)
	}
	switch {
	case p.Err() != nil:
		a.Fail(peer.ErrFrame)
	case r == nil:
		a.Fail(streamlog.ErrClosed)
	case op == opExtent:
		extent := r.Extent(id)
		a.OK(fields.AppendInt(fields.AppendUint(fields.AppendUint([]byte{statusOK}, extent.First), extent.Next), extent.LastMs))
	case op == opVerify:
		s.verify(r, at.Segment)
		a.OK([]byte{statusOK})
	case op == opSeek:
		s.run(a, func(ctx context.Context) error { return s.seek(ctx, a, r, id, target) })
	case op == opPoll:
		s.run(a, func(ctx context.Context) error { return s.read(ctx, a, r, at, pollBytes) })
	case op == opRead:
		s.run(a, func(ctx context.Context) error { return s.read(ctx, a, r, at, readBytes) })
	default:
		a.Fail(peer.ErrFrame)
	}
}

// run serves a request that may wait. serve responds unless it returns an error.
func (s *server) run(a peer.Request, serve func(context.Context) error) {
	select {
	case s.requests <- struct{}{}:
	default:
		a.TryAgain()
		return
	}
	go func() {
		defer func() { <-s.requests }()
		ctx, cancel := context.WithTimeout(context.Background(), pollTimeout)
		defer cancel()
		switch err := serve(ctx); {
		case err == nil:
		case errors.Is(err, context.DeadlineExceeded):
			a.OK([]byte{statusIdle})
		case errors.Is(err, streamlog.ErrSeek):
			a.OK([]byte{statusSeek})
		default:
			a.Fail(err)
		}
	}()
}

func (s *server) seek(ctx context.Context, a peer.Request, r *streamlog.Replica, id mq.QueueID, t streamlog.Target) error {
	at, h, err := r.Seek(ctx, id, t)
	if err == nil {
		a.OK(fields.AppendUint(appendPosition([]byte{statusOK}, at), h.First))
	}
	return err
}

func (s *server) read(ctx context.Context, a peer.Request, r *streamlog.Replica, at streamlog.Position, limit int64) error {
	available, err := r.Await(ctx, at)
	if err != nil {
		return err
	}
	s.reads <- struct{}{}
	defer func() { <-s.reads }()
	n, pool := int(min(available, limit)), a.Lane.Buffers()
	s.account.Add(int64(n)) // do not wait for memory, or the cursors of two nodes could deadlock
	defer s.account.Release(int64(n))
	b := fields.AppendUint(append(pool.Get(n+16), statusOK), uint64(available)-uint64(n))
	defer pool.Put(b)
	if err = readFull(ctx, r, at, b[len(b):len(b)+n]); err == nil {
		a.OK(b[:len(b)+n])
	}
	return err
}

// verify checks a segment in the background, one at a time. r may be nil.
func (s *server) verify(r *streamlog.Replica, id chunk.SegmentID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r == nil || s.verifying || s.verified == id && time.Since(s.verifiedAt) < verifyInterval {
		return
	}
	s.verifying = true
	go func() {
		if err := r.Verify(id); err != nil {
			s.log.Warn("a stream's segment failed its check; readers use other replicas", "err", err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.verifying, s.verified, s.verifiedAt = false, id, time.Now()
	}()
}
