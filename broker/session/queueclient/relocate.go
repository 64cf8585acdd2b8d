package queueclient

import (
	"context"
	"math/rand/v2"

	"warren/broker/admin/move"
	"warren/broker/browse"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// Relocate asks a queue's leader to move messages to a destination. If asCopy is set they are copied instead,
// and if remove is set they are deleted. seqs must be in ascending order. Relocate returns when the outcome
// of every message is known.
func (c *Client) Relocate(ctx context.Context, q *meta.Queue, remove, asCopy bool, to browse.Destination, seqs []mq.Seq) (result move.Outcome, err error) {
	if asCopy {
		to.Copy = 1 // any nonzero value: the leader replaces it with the request's ID
	}
	call, request := peer.CallMove, peer.Move{ID: rand.Uint64() | 1, Deletes: remove, To: to, Seqs: seqs}
	if trashing := c.describeTrashing(ctx, q, queue.BySelection); remove && trashing != nil {
		call, request.Trashing = peer.CallDiscard, trashing
	}

	leaderBefore, _ := c.peers.Leader(c.GroupOf(q))
	r, err := call.Send(ctx, c.To(q), request)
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
