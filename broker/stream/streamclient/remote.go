package streamclient

import (
	"cmp"
	"context"
	"time"

	"warren/broker/peer"
	"warren/broker/stream/streamlog"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
	"warren/mq/chunk"
)

// A peer.CallStreamRead is: u8 operation | group | stream | arguments. Its response is: u8 status | results.
const (
	opExtent = 1 // -> first | next | time of the last chunk
	opSeek   = 2 // offset | time -> position | first offset of its chunk
	opPoll   = 3 // position -> bytes that remain | up to pollBytes
	opRead   = 4 // position -> bytes that remain | up to readBytes
	opVerify = 5 // position

	statusOK   = 0
	statusIdle = 1
	statusSeek = 2
)

// One new chunk may wake any number of cursors, so an opPoll returns at most pollBytes. The rest is fetched
// with opRead, and at most transfersMax of those are in flight to each node. The two limits bound the memory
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

func (r *remoteSource) newRequest(op byte) []byte {
	return fields.AppendUint(fields.AppendUint([]byte{op}, uint64(r.queue.Group)), uint64(r.queue.ID))
}

// call sends a request, and returns a reader for its results. wait is how long the other node may wait for
// new data.
func (r *remoteSource) call(ctx context.Context, request []byte, wait time.Duration) (*fields.Reader, error) {
	ctx, cancel := context.WithTimeout(ctx, wait+responseTimeout)
	defer cancel()
	response, err := r.client.Peers.Call(ctx, r.node, peer.CallStreamRead, request)
	if err != nil {
		return nil, err
	}
	p := new(fields.Read(response))
	switch p.Byte() {
	case statusOK:
		return p, p.Err()
	case statusIdle:
		return nil, errIdle
	case statusSeek:
		return nil, streamlog.ErrSeek
	}
	return nil, peer.ErrFrame
}

func (r *remoteSource) extent(ctx context.Context) (streamlog.Extent, error) {
	p, err := r.call(ctx, r.newRequest(opExtent), 0)
	if err != nil {
		return streamlog.Extent{}, err
	}
	return streamlog.Extent{First: p.Uint(), Next: p.Uint(), LastMs: p.Int()}, p.Err()
}

func (r *remoteSource) seek(ctx context.Context, t streamlog.Target) (streamlog.Position, uint64, error) {
	p, err := r.call(ctx, fields.AppendInt(fields.AppendUint(r.newRequest(opSeek), t.Offset), t.TimeMs), pollTimeout)
	if err != nil {
		return streamlog.Position{}, 0, err
	}
	return readPosition(p, r.queue.ID), p.Uint(), p.Err()
}

func (r *remoteSource) read(ctx context.Context, pos streamlog.Position, dst buffer) error {
	op := byte(opPoll)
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
		op, r.hasMore = opRead, false
	}
	p, err := r.call(ctx, appendPosition(r.newRequest(op), pos), pollTimeout)
	if err != nil {
		return err
	}
	r.hasMore = p.Uint() > 0
	data := p.Rest()
	if len(data) == 0 {
		return cmp.Or(p.Err(), peer.ErrFrame)
	}
	b, err := dst.extend(len(data))
	copy(b, data)
	return err
}

func (r *remoteSource) verify(id chunk.SegmentID) {
	replica, request := *r, appendPosition(r.newRequest(opVerify), streamlog.Position{Segment: id})
	go func() { _, _ = replica.call(context.Background(), request, 0) }() // if the request is lost, the next reader reports the chunk
}

func (c *Client) readSemaphore(node mq.NodeID) chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readSemaphores[node] == nil {
		c.readSemaphores[node] = make(chan struct{}, transfersMax)
	}
	return c.readSemaphores[node]
}

func appendPosition(b []byte, pos streamlog.Position) []byte {
	for _, v := range [...]uint64{pos.Segment.First, pos.Segment.Term, pos.Segment.Index, uint64(pos.Byte)} {
		b = fields.AppendUint(b, v)
	}
	return b
}

func readPosition(p *fields.Reader, id mq.QueueID) streamlog.Position {
	segment := chunk.SegmentID{Stream: uint64(id), First: p.Uint(), Term: p.Uint(), Index: p.Uint()}
	return streamlog.Position{Segment: segment, Byte: int64(p.UpTo(1 << 62))}
}
