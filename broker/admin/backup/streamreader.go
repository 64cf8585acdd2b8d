package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"warren/broker/peer"
	"warren/fsm/stream"
	"warren/internal/remote"
	"warren/mq"
	"warren/mq/chunk"
)

// EachPart calls f with the parts of every stream, one stream after the other, until f returns an error.
// A part is valid only during the call.
func (r *Reader) EachPart(ctx context.Context, f func(mq.QueueID, stream.Part) error) error {
	redirected, err := r.findRedirectStreams(ctx)
	if err != nil {
		return err
	}
	for _, c := range r.captures {
		if !c.group.Streams() {
			continue
		}
		if err := r.eachStream(ctx, c, &redirected, f); err != nil {
			return fmt.Errorf("group %d: %w", c.group, err)
		}
	}
	for _, id := range redirected { // these have never had an entry, so no capture has them
		s := streamReader{Reader: r, id: id, yield: f}
		if err := s.emitRedirectedChunks(ctx, 0); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// eachStream emits the streams of a capture, and removes them from redirected, which lists the streams that
// have redirected messages.
func (r *Reader) eachStream(ctx context.Context, c captureRef, redirected *[]mq.QueueID, f func(mq.QueueID, stream.Part) error) error {
	for s := (streamReader{Reader: r, ref: c, yield: f}); ; s.id++ {
		span, err := s.call(ctx, nextStreamCall, 0)
		if err != nil || span == nil {
			return err
		}
		id := span.id
		if id < s.id {
			return peer.ErrFrame
		}
		s.id, s.step, s.lastChunk = id, 0, chunk.Header{}
		q := r.view.QueueByID(id)
		if q == nil {
			continue // the stream was deleted during the backup
		}
		i := slices.Index(*redirected, id)
		if i >= 0 {
			*redirected = slices.Delete(*redirected, i, i+1)
		}
		if err := s.emitParts(ctx, span.first, span.next, i >= 0); err != nil {
			return fmt.Errorf("stream '%s' in vhost '%s': %w", q.Name, q.VHost, err)
		}
	}
}

type streamReader struct {
	*Reader
	ref       captureRef
	id        mq.QueueID
	step      uint64
	lastChunk chunk.Header
	yield     func(mq.QueueID, stream.Part) error
}

func (s *streamReader) call[R any](ctx context.Context, call remote.Call[streamQuery, R], position int64) (R, error) {
	return s.ask(ctx, call, s.ref, streamQuery{capture: s.ref.Number, stream: s.id, position: position})
}

func (s *streamReader) emit(p stream.Part) error {
	p.Step = s.step
	s.step++
	if p.Chunk != nil {
		s.lastChunk = p.Chunk.Header()
	}
	return s.yield(s.id, p)
}

// emitParts emits the stream in an order that is safe even if the restore is incomplete. The stored offsets
// come first, because a consumer that found messages but not its offset would start after those messages. The
// publishing IDs come last, because with them the stream would drop the missing messages as duplicates when a
// publisher resends them.
func (s *streamReader) emitParts(ctx context.Context, first, next uint64, hasRedirected bool) error {
	publishingIDs, err := s.emitOffsets(ctx)
	if err != nil {
		return err
	}
	if err := s.emitChunks(ctx, first, next); err != nil {
		return err
	}
	if hasRedirected {
		if err := s.emitRedirectedChunks(ctx, next); err != nil {
			return err
		}
	}
	for _, names := range publishingIDs {
		if err := s.emit(stream.Part{Names: names}); err != nil {
			return err
		}
	}
	return nil
}

// emitRedirectedChunks emits a chunk for each message that is redirected to the stream, from offset on.
func (s *streamReader) emitRedirectedChunks(ctx context.Context, offset uint64) error {
	return s.eachRedirected(ctx, func(id mq.QueueID, m redirected) error {
		if id != s.id {
			return nil
		}
		h := chunk.Header{Kind: chunk.Content, Entries: 1, Records: 1, First: offset, Epoch: s.lastChunk.Epoch, TimeMs: max(s.lastChunk.TimeMs, s.placement.capturedAtMs)}
		offset++
		part := stream.Part{Chunk: chunk.Append(nil, h, []chunk.Record{{Data: m.Content}})}
		return s.withOrigin(&m, func() error { return s.emit(part) })
	})
}

// emitChunks emits the chunks from offset up to end. It fails if a chunk is corrupt or does not follow its
// predecessor. It holds one chunk and one page in memory at a time.
func (s *streamReader) emitChunks(ctx context.Context, offset, end uint64) error {
	var buf, unread []byte
	for position := int64(0); offset < end; { // position is that of unread within the stream's bytes
		c, rest, err := chunk.Parse(unread)
		if errors.Is(err, chunk.ErrShort) {
			page, err := s.call(ctx, chunksCall, position+int64(len(unread)))
			if err != nil {
				return err
			}
			if len(page) > 0 {
				if len(unread) < len(buf) {
					buf = append(buf[:0], unread...)
				}
				buf = append(buf, page...)
				unread = buf
				continue
			}
		}
		if err != nil || !stream.CanFollow(offset, c.Header().First) {
			_, _ = s.call(ctx, verifyCall, position) // marks the replica, so that it is rebuilt
			return fmt.Errorf("%w at offset %d on node %s: run the backup again when that replica has been rebuilt", chunk.ErrDamaged, offset, s.ref.Node)
		}
		if err := s.emit(stream.Part{Chunk: c}); err != nil {
			return err
		}
		offset, position, unread = c.Header().Next(), position+int64(len(c)), rest
	}
	return nil
}

// emitOffsets emits the stored offsets, and returns the publishing IDs, of which there are at most stream.NamesMax.
func (s *streamReader) emitOffsets(ctx context.Context) (publishingIDs []stream.Names, _ error) {
	for i := int64(0); ; i++ {
		names, err := s.call(ctx, namesCall, i)
		if err != nil || len(names) == 0 {
			return publishingIDs, err
		}
		sequences, offsets, ok := stream.Names(names).Split()
		if !ok {
			return nil, peer.ErrFrame
		}
		if len(sequences) > 0 {
			publishingIDs = append(publishingIDs, sequences)
		}
		if len(offsets) > 0 {
			if err := s.emit(stream.Part{Names: offsets}); err != nil {
				return nil, err
			}
		}
	}
}
