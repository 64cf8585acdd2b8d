package peer

import (
	"context"
	"fmt"

	"warren/internal/fields"
	"warren/mq"
)

// CallLeaderLarge is like CallLeaderOf for a response that may exceed a frame. The response is GotWhole and its
// bytes, or GotLent and a Body, which CallLeaderLarge fetches.
func (p *Peers) CallLeaderLarge(ctx context.Context, kind byte, group func() mq.GroupID, request []byte) ([]byte, error) {
	var whole []byte
	var body *Body
	_, err := p.CallLeaderOf(ctx, kind, group, func(mq.IncarnationID) []byte { return request }, &OnReply{
		Accept: func(from mq.NodeID, r []byte) bool {
			whole, body = readLargeResponse(from, r)
			return true
		},
		Late: func(from mq.NodeID, r []byte) {
			if _, body := readLargeResponse(from, r); body != nil {
				p.Release(body)
			}
		},
	})
	if err != nil {
		return nil, err
	}
	if body == nil {
		return whole, nil
	}
	content, err := p.Fetch(ctx, body)
	if err != nil {
		return nil, fmt.Errorf("messages of a queue: %w", err)
	}
	return content.Body(), nil
}

// readLargeResponse returns either the bytes of a response or a reference to them.
func readLargeResponse(from mq.NodeID, response []byte) ([]byte, *Body) {
	p := fields.Read(response)
	if p.Byte() == GotLent {
		return nil, ReadBody(from, &p)
	}
	return p.Rest(), nil
}
