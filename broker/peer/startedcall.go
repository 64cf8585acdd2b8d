package peer

import (
	"context"
	"errors"

	"warren/internal/fields"
	"warren/mq"
)

// StartedCall is a request that has been sent once. One goroutine at a time may use it.
type StartedCall struct {
	calls   *calls
	id      uint64
	pending pendingCall
	ended   bool
	reply   []byte // once it has ended; nil if the request must be repeated
}

// StartLocalGet sends a CallGet to this node, as the leader of g. It does not block. The caller must call FinishCall.
func (ps *Peers) StartLocalGet(g mq.GroupID, id mq.QueueID, get Get, callbacks *OnReply) StartedCall {
	appendBody := func(f []byte) []byte { return CallGet.AppendRequest(fields.AppendUint(f, uint64(id)), get) }
	return ps.calls.start(pendingCall{to: ps.Self(), group: g, callbacks: callbacks}, CallGet.Number(), appendBody)
}

// FinishCall waits for the response to a call. If mustRepeat is set, the caller continues on the route ToQueue.
func (ps *Peers) FinishCall(ctx context.Context, call *StartedCall) (mustRepeat bool, err error) {
	_, err = call.wait(ctx)
	if errors.Is(err, errRetry) {
		return true, nil
	}
	return false, ps.ClientError(ctx, call.pending.group, err)
}

func (c *calls) start(pending pendingCall, number uint8, appendBody func([]byte) []byte) StartedCall {
	pending.reply = make(chan []byte, 1)
	id, sent := c.send(pending, number, appendBody)
	if !sent {
		c.removeUnsent(id)
	}
	return StartedCall{calls: c, id: id, pending: pending, ended: !sent}
}

// HasSucceeded reports whether a successful response has arrived and was accepted. It does not block.
func (s *StartedCall) HasSucceeded() bool {
	select {
	case s.reply = <-s.pending.reply:
		s.ended = true
	default:
	}
	return len(s.reply) > 0 && s.reply[0] == ResponseOK
}

// wait waits for the response or the loss of the peer.
func (s *StartedCall) wait(ctx context.Context) ([]byte, error) {
	if s.ended {
		return decodeReply(s.reply)
	}
	select {
	case b := <-s.pending.reply:
		return decodeReply(b)
	case <-ctx.Done():
	}
	if callbacks := s.pending.callbacks; callbacks != nil && callbacks.Withdraw != 0 {
		s.calls.withdraw(s.pending.to, s.pending.group, callbacks.Withdraw, s.id)
	}
	if !s.calls.abandon(s.id) {
		return decodeReply(<-s.pending.reply) // the response arrived concurrently
	}
	return nil, ctx.Err()
}
