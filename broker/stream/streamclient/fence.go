package streamclient

import (
	"context"
	"encoding/binary"

	"warren/broker/outbox"
	"warren/broker/stream/streamlog"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/chunk"
)

// To fence a publisher is to make the stream refuse its remaining entries.
//
// An outbox keeps pending entries for as long as its node is isolated. Meanwhile the publisher may continue
// on another node, with new messages after the sequence that it has queried there. If the old entries were
// then applied, they would raise the sequence, and the new messages would be confirmed and dropped as
// duplicates.
//
// A named publisher's commands therefore carry an mq.Claim, as a link's messages do. The stream refuses a
// sender once it has applied a command of a later one. Each declaration is a new sender, even on the same
// node: a proxy can deliver the frames of a dead connection after its successor has begun.

// fenceAttempts is how often a new sender tries to fence the earlier ones, when concurrent senders fence it
// first.
const fenceAttempts = 8

var errNotFenced = &mq.Error{Code: mq.InternalError, ChannelOnly: true,
	Text: "failed to register the name of the publisher or consumer: check that a majority of the stream's nodes is running"}

// Fence makes the stream refuse all further entries of a reference's earlier publishers.
// It must precede the handle's first Append.
func (s *Stream) Fence(ctx context.Context, reference string) (err error) {
	if err := s.checkAccess(ctx, mq.StreamWrite); err != nil {
		return err
	}
	s.sender, err = s.fenceEarlierSenders(ctx, chunk.Hash(reference))
	return err
}

// fenceEarlierSenders returns a new sender, once the stream refuses all earlier senders of a claim window.
func (s *Stream) fenceEarlierSenders(ctx context.Context, window uint64) (*mq.Sender, error) {
	for range fenceAttempts {
		r, err := s.queryLeader(ctx, "")
		if err != nil {
			return nil, err
		}
		// Simultaneous declarations have the same Epoch, so the unique Run decides which of them wins.
		sender := &mq.Sender{Epoch: r.Applied, Run: s.client.claimSalt + s.client.claimCounter.Add(1)}
		if accepted, err := s.commitClaimed(ctx, stream.Publish(nil, "", nil), s.newClaim(sender, window)); accepted || err != nil {
			return sender, err
		}
	}
	return nil, errNotFenced
}

// fenceRestores makes the stream refuse all further publishing IDs from backups.
func (s *Stream) fenceRestores(ctx context.Context) error {
	_, err := s.commitClaimed(ctx, stream.Publish(nil, "", nil), streamlog.QueryClaim())
	return err
}

// commitClaimed commits a command. accepted is false if the stream has refused the claim's sender.
func (s *Stream) commitClaimed(ctx context.Context, command mq.Content, c *mq.Claim) (accepted bool, err error) {
	o, err := s.client.Outboxes.Open(s.queue.Group)
	if err != nil {
		return false, err
	}
	m := s.commandMessage(command)
	m.Claim = c
	outcome, err := sendAndAwait(ctx, o, m)
	if err != nil {
		return false, s.client.Peers.ClientError(ctx, s.queue.Group, err)
	}
	if outcome != mq.Confirmed && outcome != mq.Refused {
		return false, errNotFenced
	}
	return outcome == mq.Confirmed, nil
}

// newClaim returns the claim of a sender's next command, or nil without a sender. Its key must be unique, or the
// stream would treat the command as a duplicate.
func (s *Stream) newClaim(sender *mq.Sender, window uint64) *mq.Claim {
	if sender == nil {
		return nil
	}
	c := &mq.Claim{Owner: queue.ReferenceOwner, Window: window, Sender: *sender, Keys: 1, Number: s.client.claimCounter.Add(1)}
	binary.BigEndian.PutUint64(c.Key[:], s.client.claimSalt)
	binary.BigEndian.PutUint64(c.Key[8:], c.Number)
	return c
}

func sendAndAwait(ctx context.Context, o *outbox.Sender, m *outbox.Message) (outcome mq.Outcome, err error) {
	result := make(outcomeChan, 1)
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
