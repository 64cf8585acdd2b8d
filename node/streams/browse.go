package streams

import (
	"context"
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// pageBytesMax is the size at which a page ends. It counts the properties and the returned parts of the
// payloads.
const pageBytesMax = 4 << 20

// Browse implements api.Streams. It stops at the last message that existed when it started, so it never waits
// for a publisher.
func (r *Reporter) Browse(ctx context.Context, q *meta.Queue, req api.StreamBrowse) (api.StreamPage, error) {
	s := r.Broker.Streams.Open(q)
	defer s.Close()
	page := api.StreamPage{Items: []api.StreamMessage{}}
	if err := r.Broker.CheckResponds(ctx, q); err != nil {
		return page, err
	}
	stats, err := s.Stats(ctx)
	if err != nil {
		return page, err
	}
	if req.Start == (mq.StreamStart{}) {
		req.Start = mq.StreamStart{Kind: mq.StartOffset, Offset: stats.OffsetOfLast(uint64(req.Count))}
	}
	cursor, err := s.Read(ctx, mq.StreamReadSpec{Start: req.Start})
	if err != nil {
		return page, err
	}
	defer cursor.Close()
	for next, size := cursor.Start(), 0; next < stats.Next; {
		c, err := cursor.Next(ctx)
		if err != nil {
			return page, err
		}
		head := c.Header()
		for offset, content := range r.Broker.Streams.Unpacker.Contents(c, q.Name, r.MaxMessageBytes()) {
			switch {
			case ctx.Err() != nil: // a chunk of compressed sub-batches can take long
				return page, ctx.Err()
			case offset < next:
				continue
			case len(page.Items) == req.Count || size >= pageBytesMax:
				page.Next = &offset
				return page, nil
			}
			m := toAPIMessage(content, req.BodyBytes)
			m.Offset, m.TimeMs = offset, head.TimeMs
			page.Items, size = append(page.Items, m), size+len(content.Head())+len(m.Payload)
		}
		next = max(next, head.First+uint64(head.Records))
	}
	return page, nil
}

// toAPIMessage copies a message, with at most bodyBytes of its body.
func toAPIMessage(c mq.Content, bodyBytes int) api.StreamMessage {
	body := c.Body()
	m := api.StreamMessage{
		Exchange: string(c.Exchange()), RoutingKey: string(c.RoutingKey()), Properties: api.MessageProperties(slices.Clone(c.Head())),
		PayloadBytes: len(body), Truncated: len(body) > bodyBytes,
	}
	start := body[:min(len(body), bodyBytes)]
	m.Payload, m.PayloadEncoding = api.PayloadStart(start, len(body))
	m.PayloadText = api.PayloadText(start, len(body))
	return m
}
