package streamclient

import (
	"context"
	"time"

	"warren/broker/stream/streamlog"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/mq"
	"warren/mq/chunk"
)

// One new chunk may wake any number of cursors, so a pollCall returns at most pollBytes. The rest is fetched
// with readCall, and at most transfersMax of those are in flight to each node. The two limits bound the memory
// at the serving node, and the bytes that delay other frames on the lane.
const (
	pollBytes    = 8 << 10
	transfersMax = 8
)

type remoteSource struct {
	client  *Client
	queue   *meta.Queue
	node    mq.NodeID
	hasMore bool // more bytes were available after the last response
}

// call sends a request about the stream. wait is how long the other node may wait for new data.
func (r *remoteSource) call[T any](ctx context.Context, call remote.Call[request, response[T]], q request, wait time.Duration) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, wait+responseTimeout)
	defer cancel()

	q.group, q.stream = r.queue.Group, r.queue.ID
	response, err := call.Send(ctx, r.client.Peers.ToNode(r.node), q)
	switch response.status {
	case statusIdle:
		err = errIdle
	case statusSeek:
		err = streamlog.ErrSeek
	}
	return response.result, err
}

func (r *remoteSource) extent(ctx context.Context) (streamlog.Extent, error) {
	return r.call(ctx, extentCall, request{}, 0)
}

func (r *remoteSource) seek(ctx context.Context, t streamlog.Target) (streamlog.Position, uint64, error) {
	f, err := r.call(ctx, seekCall, request{target: t}, pollTimeout)
	f.position.Segment.Stream = uint64(r.queue.ID)
	return f.position, f.first, err
}

func (r *remoteSource) read(ctx context.Context, pos streamlog.Position, dst buffer) error {
	call := pollCall
	if r.hasMore {
		sem := r.client.readSemaphore(r.node)
		select {
		case sem <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pollTimeout + responseTimeout): // the node may be unresponsive
			return context.DeadlineExceeded
		}
		defer func() { <-sem }()
		call, r.hasMore = readCall, false
	}

	p, err := r.call(ctx, call, request{position: pos}, pollTimeout)
	if err != nil {
		return err
	}
	r.hasMore = p.remaining > 0
	b, err := dst.extend(len(p.data))
	copy(b, p.data)
	return err
}

func (r *remoteSource) verify(id chunk.SegmentID) {
	replica, q := *r, request{position: streamlog.Position{Segment: id}}
	go func() { _, _ = replica.call(context.Background(), verifyCall, q, 0) }() // if the request is lost, the next reader reports the chunk
}

func (c *Client) readSemaphore(node mq.NodeID) chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readSemaphores[node] == nil {
		c.readSemaphores[node] = make(chan struct{}, transfersMax)
	}
	return c.readSemaphores[node]
}
