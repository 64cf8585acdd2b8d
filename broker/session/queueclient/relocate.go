package queueclient

import (
	"context"
	"math/rand/v2"

	"warren/broker/admin/move"
	"warren/broker/browse"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// Relocate asks a queue's leader to move messages to a destination. If copied is set they are copied instead,
// and if remove is set they are deleted. seqs must be in ascending order. Relocate returns when the outcome
// of every message is known.
func (c *Client) Relocate(ctx context.Context, q *meta.Queue, remove, copied bool, to browse.Destination, seqs []mq.Seq) (got move.Outcome, err error) {
	if copied {
		to.Copy = 1 // any nonzero value: the leader replaces it with the request's ID
	}
	b := fields.AppendUint(nil, rand.Uint64()|1)
	b = to.Append(fields.AppendBool(b, remove))
	before := mq.Seq(0)
	for _, seq := range seqs {
		b = fields.AppendUint(b, uint64(seq-before))
		before = seq
	}
	first, _ := c.peers.Leader(c.GroupOf(q))
	r, err := c.CallQueue(ctx, peer.CallMove, q, b)
	if err != nil {
		return got, err
	}
	last, _ := c.peers.Leader(c.GroupOf(q))
	for _, outcome := range r {
		switch {
		case outcome == peer.MessageMoved,
			outcome == peer.MessageGone && !copied && first != last: // presumably moved by the former leader
			got.Moved++
		case outcome == peer.MessageGone:
			got.Taken++
		case outcome == peer.MessageHeld:
			got.Held++
		case outcome == peer.MessageRefused:
			got.Full++
		case outcome == peer.MessageWaits:
			got.Waiting++
		default:
			got.Nowhere++
		}
	}
	return got, nil
}
