package streamclient

import (
	"context"
	"encoding/binary"

	"warren/broker/outbox"
	"warren/broker/streamlog"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/chunk"
)

// An outbox keeps unanswered entries for as long as its node is isolated. Meanwhile the publisher may
// continue on another node, with new messages after the sequence that it has queried there. If the old
// entries were then applied, they would raise the sequence, and the new messages would be confirmed and
// dropped as duplicates.
//
// A named publisher's commands therefore carry an mq.Claim, as a link's messages do. The stream refuses
// a sender once it has applied a command of a later one. Each declaration is a new sender, also on the
// same node: a proxy can deliver the frames of a dead connection after its successor has begun.

// fenceAttempts bounds the races that Fence may lose against other publishers.
const fenceAttempts = 8

var errNotFenced = &mq.Error{Code: mq.InternalError, ChannelOnly: true,
	Text: "failed to register the publisher's reference: check that a majority of the stream's nodes is running"}

// Fence makes the stream refuse all further entries of a reference's earlier publishers.
// It must precede the handle's first Append.
func (s *Stream) Fence(ctx context.Context, reference string) error {
	if err := s.admit(ctx, mq.StreamWrite); err != nil {
		return err
	}
	o, err := s.client.Outboxes.Open(s.queue.Group)
	if err != nil {
		return err
	}
	for range fenceAttempts {
		r, err := s.ask(ctx, "")
		if err != nil {
			return err
		}
		// Simultaneous declarations have the same epoch, so a unique run decides which of them remains.
		s.sender = &mq.Sender{Epoch: r.Applied, Run: s.client.claimSalt + s.client.claims.Add(1)}
		m := s.message(stream.Publish(nil, reference, nil))
		m.Claim = s.claim(reference)
		switch outcome, err := commit(ctx, o, m); {
		case err != nil:
			return s.client.Peers.Explain(ctx, s.queue.Group, err)
		case outcome == mq.Confirmed:
			return nil
		case outcome != mq.Refused:
			return errNotFenced
		}
	}
	return errNotFenced
}

// fenceRestores makes the stream refuse all further publishing IDs from backups.
func (s *Stream) fenceRestores(ctx context.Context) error {
	o, err := s.client.Outboxes.Open(s.queue.Group)
	if err != nil {
		return err
	}
	m := s.message(stream.Publish(nil, "", nil))
	m.Claim = streamlog.QueryClaim()
	outcome, err := commit(ctx, o, m)
	if err == nil && outcome != mq.Confirmed && outcome != mq.Refused {
		return errNotFenced
	}
	return s.client.Peers.Explain(ctx, s.queue.Group, err)
}

// claim returns the claim of the next command, or nil without a Fence. Its key is unique, or the stream
// would take the command for a repetition.
func (s *Stream) claim(reference string) *mq.Claim {
	if s.sender == nil {
		return nil
	}
	c := &mq.Claim{Owner: queue.ReferenceOwner, Window: chunk.Hash(reference), Sender: *s.sender, Keys: 1, Number: s.client.claims.Add(1)}
	binary.BigEndian.PutUint64(c.Key[:], s.client.claimSalt)
	binary.BigEndian.PutUint64(c.Key[8:], c.Number)
	return c
}

// commit sends a message, and waits for its outcome.
func commit(ctx context.Context, o *outbox.Sender, m *outbox.Message) (outcome mq.Outcome, err error) {
	result := make(awaited, 1)
	if err := o.Enqueue(ctx, m, outbox.Waiter{Confirm: result}); err != nil {
		return outcome, err
	}
	o.Flush()
	select {
	case outcome = <-result:
		return outcome, nil
	case <-ctx.Done():
		return outcome, ctx.Err()
	}
}
