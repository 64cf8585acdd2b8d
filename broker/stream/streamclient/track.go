package streamclient

import (
	"context"

	"warren/broker/outbox"
	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/chunk"
)

// An isolated node keeps the last stores of a stopped consumer. Applied after a reset, they would make
// the next consumer skip the messages that it was to read again. A tracked store therefore carries a claim.
// Its sender is the log index at which the consumer has read its offset, so any later fence refuses it.

// offsetWindow returns the claim window of a stored offset. It is not that of a publisher with this name.
func offsetWindow(name string) uint64 { return ^chunk.Hash(name) }

// StoreStart stores an offset under a name that has none, and returns the name's offset.
//
// It first fences the starts of the name's earlier consumers. An outbox may still hold one, which would
// later raise the offset beyond messages that this consumer has not acknowledged.
func (s *Stream) StoreStart(ctx context.Context, name string, offset uint64) (uint64, error) {
	window := offsetWindow(name)
	for range fenceAttempts {
		sender, err := s.fence(ctx, window)
		if err != nil {
			return 0, err
		}
		if stored, known, err := s.StoredOffset(ctx, name); known || err != nil {
			return stored, err
		}
		if taken, err := s.commitClaimed(ctx, stream.RaiseOffset(name, offset), s.claim(sender, window)); taken || err != nil {
			return offset, err
		}
	}
	return 0, errNotFenced
}

// ResetOffset stores the offset 0, after fencing the tracked stores of the name's stopped consumers.
func (s *Stream) ResetOffset(ctx context.Context, name string) error {
	if _, err := s.fence(ctx, offsetWindow(name)); err != nil {
		return err
	}
	return s.StoreOffset(ctx, name, 0)
}

// Track raises the offset of a consumer that has called StoredOffset. It never blocks, so the caller must
// bound the stores that await their outcome. Unless it returns an error, c gets that outcome.
func (s *Stream) Track(name string, offset uint64, c mq.Confirmer, tag uint64) error {
	if s.client.Meta.View().QueueByID(s.queue.ID) == nil {
		return s.notFound()
	}
	return s.store(name, stream.RaiseOffset(name, offset), func(o *outbox.Sender, m *outbox.Message) error {
		m.Claim = s.claim(&mq.Sender{Epoch: s.offsetReadIndex.Load()}, offsetWindow(name))
		return o.Forward(m, outbox.Waiter{Confirm: &trackConfirmer{s, name, offset, c}, Tag: tag, NoDeadline: true})
	})
}

// trackConfirmer receives the outcome of a Track. It repeats a refused store while the handle is open, because
// a running consumer must keep storing after a reset, and after another consumer has used its name.
type trackConfirmer struct {
	stream *Stream
	name   string
	offset uint64
	to     mq.Confirmer
}

func (t *trackConfirmer) Confirm(tag uint64, o mq.Outcome) {
	if o != mq.Refused {
		t.to.Confirm(tag, o)
		return
	}
	go func() { // ends with a leader's response, or with the handle
		s := t.stream
		if _, _, err := s.StoredOffset(s.ctx, t.name); err != nil || s.Track(t.name, t.offset, t.to, tag) != nil {
			t.to.Confirm(tag, mq.Rejected)
		}
	}()
}
