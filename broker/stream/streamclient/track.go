package streamclient

import (
	"context"

	"warren/broker/outbox"
	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/chunk"
)

// The outbox of a partitioned node keeps the last offset updates of a stopped consumer. If they were applied
// after the offset is reset, the next consumer would skip the messages that it should read again. Each update
// from Track therefore carries a claim. The claim's epoch is the log index at which the consumer read its
// offset. Committing a claim with a later epoch fences the consumer: the stream then refuses its updates.

// offsetWindow returns the claim window of a stored offset. It differs from the window of a publisher with
// the same name.
func offsetWindow(name string) uint64 { return ^chunk.Hash(name) }

// StoreStart stores offset under name unless an offset is already stored there, and returns the stored
// offset.
//
// It first fences the name's earlier consumers. An outbox may still hold the start offset of one of them,
// which would later raise the offset beyond messages that this consumer has not acknowledged.
func (s *Stream) StoreStart(ctx context.Context, name string, offset uint64) (uint64, error) {
	window := offsetWindow(name)
	for range fenceAttempts {
		sender, err := s.fenceEarlierSenders(ctx, window)
		if err != nil {
			return 0, err
		}
		if stored, known, err := s.StoredOffset(ctx, name); known || err != nil {
			return stored, err
		}
		if accepted, err := s.commitClaimed(ctx, stream.RaiseOffset(name, offset), s.newClaim(sender, window)); accepted || err != nil {
			return offset, err
		}
	}
	return 0, errNotFenced
}

// ResetOffset stores the offset 0 under name. It first fences the name's stopped consumers, so that their
// pending updates are refused.
func (s *Stream) ResetOffset(ctx context.Context, name string) error {
	if _, err := s.fenceEarlierSenders(ctx, offsetWindow(name)); err != nil {
		return err
	}
	return s.StoreOffset(ctx, name, 0)
}

// Track raises the stored offset of a consumer that has called StoredOffset. It never blocks, so the caller
// must limit the number of calls that await an outcome. Unless Track returns an error, c receives the
// outcome.
func (s *Stream) Track(name string, offset uint64, c mq.Confirmer, tag uint64) error {
	if s.client.Meta.View().QueueByID(s.queue.ID) == nil {
		return s.notFound()
	}
	return s.sendOffsetCommand(name, stream.RaiseOffset(name, offset), func(o *outbox.Sender, m *outbox.Message) error {
		m.Claim = s.newClaim(&mq.Sender{Epoch: s.offsetReadIndex.Load()}, offsetWindow(name))
		return o.Forward(m, outbox.Waiter{Confirm: &trackConfirmer{s, name, offset, c}, Tag: tag, NoDeadline: true})
	})
}

// trackConfirmer receives the outcome of a Track. It repeats a refused update while the handle is open,
// because a running consumer must keep storing its offset after a reset, and after another consumer has used
// its name.
type trackConfirmer struct {
	stream    *Stream
	name      string
	offset    uint64
	confirmer mq.Confirmer
}

func (t *trackConfirmer) Confirm(tag uint64, o mq.Outcome) {
	if o != mq.Refused {
		t.confirmer.Confirm(tag, o)
		return
	}
	go func() { // ends with a leader's response, or with the handle
		s := t.stream
		if _, _, err := s.StoredOffset(s.ctx, t.name); err != nil || s.Track(t.name, t.offset, t.confirmer, tag) != nil {
			t.confirmer.Confirm(tag, mq.Rejected)
		}
	}()
}
