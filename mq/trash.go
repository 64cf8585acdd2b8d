package mq

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
)

// TrashID identifies an entry of the trash: what one command or one event has removed. It is never 0.
type TrashID uint64

// trashIDBits keeps an ID short enough to type.
const trashIDBits = 48

// NewTrashID returns a random ID.
func NewTrashID() TrashID { return TrashIDOf(rand.Uint64()) }

// TrashIDOf derives an ID from a number. Neighbouring numbers give very different IDs, so that a typing error does not
// name another entry.
func TrashIDOf(n uint64) TrashID {
	n *= 0x9E3779B97F4A7C15
	n = (n ^ n>>32) * 0xD6E8FEB86659FD93
	return max(1, TrashID(n>>(64-trashIDBits)))
}

func (id TrashID) String() string { return fmt.Sprintf("%012x", uint64(id)) }

// ParseTrashID is the inverse of TrashID.String.
func ParseTrashID(s string) (TrashID, error) {
	n, err := strconv.ParseUint(s, 16, trashIDBits)
	if err != nil || n == 0 {
		return 0, Errorf(PreconditionFailed, "%q is not an ID of the trash: see warren ctl list_trash", s)
	}
	return TrashID(n), nil
}

// Disposal says what becomes of the messages and objects that a request removes.
type Disposal struct {
	// Permanent bypasses the trash.
	Permanent bool
	// Entry, if not 0, is the ID of the entry for purged and deleted messages. Several requests can share it.
	Entry TrashID
}

type disposalKey struct{}

// WithDisposal returns a context whose operations use d.
func WithDisposal(ctx context.Context, d Disposal) context.Context {
	return context.WithValue(ctx, disposalKey{}, d)
}

// DisposalOf returns the Disposal of a context, which may be the zero value.
func DisposalOf(ctx context.Context) Disposal {
	d, _ := ctx.Value(disposalKey{}).(Disposal)
	return d
}

// recallQueueBit marks the ID of a recall queue. It is the second highest bit of a QueueID.
const recallQueueBit QueueID = 1 << 62

// RecallQueue returns the ID of the hidden queue that lists the kept messages of q while an undo or a replay sends
// them. Their bodies stay under the ID of q.
func (q QueueID) RecallQueue() QueueID { return q | recallQueueBit }

// IsRecallQueue reports whether q is a result of RecallQueue.
func (q QueueID) IsRecallQueue() bool { return q&recallQueueBit != 0 }
