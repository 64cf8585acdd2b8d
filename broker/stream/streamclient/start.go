package streamclient

import (
	"context"

	"warren/broker/stream/streamlog"
	"warren/mq"
)

// Resolve implements mq.Stream.
func (s *Stream) Resolve(ctx context.Context, start mq.StreamStart) (uint64, error) {
	c, err := s.openCursor(ctx, mq.StreamReadSpec{Start: start})
	if err != nil {
		return 0, err
	}
	defer c.Close()
	return c.start, nil
}

// Read implements mq.Stream.
func (s *Stream) Read(ctx context.Context, spec mq.StreamReadSpec) (mq.StreamCursor, error) {
	c, err := s.openCursor(ctx, spec)
	if err != nil {
		return nil, err
	}
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	s.client.cursors[c] = struct{}{}
	s.client.cursorCount.Store(int64(len(s.client.cursors)))
	return c, nil
}

func (s *Stream) openCursor(ctx context.Context, spec mq.StreamReadSpec) (c *cursor, err error) {
	if err := s.checkAccess(ctx, mq.StreamRead); err != nil {
		return nil, err
	}
	c = &cursor{client: s.client, sharedStream: s.client.acquireStream(s.queue), conn: s.user.Conn, spec: spec}
	c.chooseFirstReplica()
	if c.start, err = s.resolveStart(ctx, c, spec.Start); err != nil {
		c.Close()
		return nil, s.client.Peers.ClientError(ctx, s.queue.Group, err)
	}
	c.nextOffset.Store(c.start)
	return c, nil
}

// resolveStart returns the offset at which a cursor starts. Any replica can resolve a start position that it
// contains, but only the leader knows the end of the stream.
func (s *Stream) resolveStart(ctx context.Context, c *cursor, start mq.StreamStart) (uint64, error) {
	if start.Kind != mq.StartNext && start.Kind != mq.StartLast {
		var extent streamlog.Extent
		err := c.retryOnReplicas(ctx, func(ctx context.Context) (err error) { extent, err = c.source().extent(ctx); return err })
		switch {
		case err != nil:
			return 0, err
		case start.Kind == mq.StartFirst:
			return extent.First, nil
		case start.Kind == mq.StartOffset && start.Offset <= extent.Next:
			return max(start.Offset, extent.First), nil
		case start.Kind == mq.StartTime && extent.First < extent.Next && start.TimeMs <= extent.LastMs:
			return c.seekTime(ctx, start.TimeMs)
		}
	}
	r, err := s.queryLeader(ctx, "")
	switch stats := r.Stats; {
	case err != nil:
		return 0, err
	case stats.First == stats.Next:
	case start.Kind == mq.StartLast:
		return stats.LastChunk, nil
	case start.Kind == mq.StartOffset:
		return min(max(start.Offset, stats.First), stats.Next), nil
	case start.Kind == mq.StartTime && start.TimeMs <= stats.LastMs:
		return c.seekTime(ctx, start.TimeMs)
	}
	return r.Stats.Next, nil
}

// seekTime moves the cursor to the first chunk that is not older than a time, and returns its offset.
func (c *cursor) seekTime(ctx context.Context, timeMs int64) (uint64, error) {
	c.target.TimeMs = timeMs
	err := c.retryOnReplicas(ctx, c.seek)
	c.target.TimeMs = 0
	return c.expectedOffset, err
}
