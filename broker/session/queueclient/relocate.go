package queueclient

import (
	"context"
	"math/rand/v2"

	"warren/broker/admin/move"
	"warren/broker/browse"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// Relocate asks a queue's leader to move messages to a destination. If asCopy is set they are copied instead,
// and if remove is set they are deleted. seqs must be in ascending order. Relocate returns when the outcome
// of every message is known.
func (c *Client) Relocate(ctx context.Context, q *meta.Queue, remove, asCopy bool, to browse.Destination, seqs []mq.Seq) (result move.Outcome, err error) {
	if asCopy {
		to.Copy = 1 // any nonzero value: the leader replaces it with the request's ID
	}
	b := fields.AppendUint(nil, rand.Uint64()|1)
	b = to.Append(fields.AppendBool(b, remove))
	prevSeq := mq.Seq(0)
	for _, seq := range seqs {
		b = fields.AppendUint(b, uint64(seq-prevSeq))
		prevSeq = seq
	}

	kind := byte(peer.CallMove)
	if trashing := c.describeTrashing(ctx, q, queue.BySelection); remove && trashing != nil {
		kind, b = peer.CallDiscard, append(trashing, b...)
	}

	leaderBefore, _ := c.peers.Leader(c.GroupOf(q))
	r, err := c.CallQueue(ctx, kind, q, b)
	if err != nil {
		return result, err
	}
	leaderAfter, _ := c.peers.Leader(c.GroupOf(q))
	for _, outcome := range r {
		switch {
		case outcome == peer.MessageMoved,
			outcome == peer.MessageGone && !asCopy && leaderBefore != leaderAfter: // presumably moved by the former leader
			result.Moved++
		case outcome == peer.MessageGone:
			result.Taken++
		case outcome == peer.MessageHeld:
			result.Held++
		case outcome == peer.MessageRefused:
			result.Full++
		case outcome == peer.MessageWaits:
			result.Waiting++
		default:
			result.Nowhere++
		}
	}
	return result, nil
}
