package streamclient

import (
	"context"
	"errors"

	"warren/broker/stream/streamlog"
	"warren/fsm/meta"
	"warren/mq/chunk"
)

// errIdle means that a replica has had no new chunk for pollTimeout.
var errIdle = errors.New("the replica has no new chunk")

// source is one replica of a stream. seek and read return errIdle at the end of the replica's data.
type source interface {
	extent(ctx context.Context) (streamlog.Extent, error)
	// seek returns the position and the first offset of a target's chunk.
	seek(ctx context.Context, t streamlog.Target) (streamlog.Position, uint64, error)
	// read extends a buffer by up to readBytes. It returns streamlog.ErrSeek at the end of a segment.
	read(ctx context.Context, pos streamlog.Position, dst buffer) error
	// verify makes the replica check a segment in the background.
	verify(chunk.SegmentID)
}

// buffer is the destination of a read. It allocates memory only once there are bytes to read.
type buffer interface {
	// extend returns errNoSpace if the node's account is full.
	extend(n int) ([]byte, error)
	preferredSize() int
}

type localSource struct {
	client *Client
	queue  *meta.Queue
}

func (l localSource) replica() *streamlog.Replica { return l.client.Replicas(l.queue.Group) }

func (l localSource) extent(context.Context) (streamlog.Extent, error) {
	r := l.replica()
	if r == nil {
		return streamlog.Extent{}, streamlog.ErrClosed
	}
	return r.Extent(l.queue.ID), nil
}

func (l localSource) seek(ctx context.Context, t streamlog.Target) (pos streamlog.Position, first uint64, err error) {
	r := l.replica()
	if r == nil {
		return pos, 0, streamlog.ErrClosed
	}
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	pos, h, err := r.Seek(ctx, l.queue.ID, t)
	return pos, h.First, timeoutAsIdle(err)
}

func (l localSource) read(ctx context.Context, pos streamlog.Position, dst buffer) error {
	r := l.replica()
	if r == nil {
		return streamlog.ErrClosed
	}
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	available, err := r.Await(ctx, pos)
	if err != nil {
		return timeoutAsIdle(err)
	}
	b, err := dst.extend(int(min(available, int64(dst.preferredSize()))))
	if err != nil {
		return err
	}
	return readFull(ctx, r, pos, b)
}

func (l localSource) verify(id chunk.SegmentID) { l.client.server.verifySegment(l.replica(), id) }

// readFull fills b from pos. Replica.Await must have reported that many bytes as available.
func readFull(ctx context.Context, r *streamlog.Replica, pos streamlog.Position, b []byte) error {
	n, err := r.ReadAt(ctx, pos, b)
	if err == nil && n < len(b) { // a snapshot has replaced the files
		return streamlog.ErrSeek
	}
	return err
}

func timeoutAsIdle(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return errIdle
	}
	return err
}
