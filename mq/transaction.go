package mq

import "context"

// AtomicConsumerBit is set in the ID of a consumer whose queue has atomic transactions. A delivery thereby keeps
// that property after its consumer and its queue have ended.
const AtomicConsumerBit ConsumerID = 1 << 48

// IsAtomic reports whether a transaction that settles the consumer's deliveries must be atomic.
func (c ConsumerID) IsAtomic() bool { return c&AtomicConsumerBit != 0 }

// transactionQueueBit marks the ID of a transaction queue. It is the highest bit of a QueueID.
const transactionQueueBit QueueID = 1 << 63

// TransactionQueue returns the ID of the hidden queue that holds the publishes of q's atomic transactions until
// their destinations have them.
func (q QueueID) TransactionQueue() QueueID { return q | transactionQueueBit }

// IsTransactionQueue reports whether q is a result of TransactionQueue.
func (q QueueID) IsTransactionQueue() bool { return q&transactionQueueBit != 0 }

// Source returns the queue that a transaction queue or a recall queue belongs to, or else q.
func (q QueueID) Source() QueueID { return q &^ (transactionQueueBit | recallQueueBit) }

// StageFunc adds a message to an atomic transaction. It returns Confirmed or Unroutable, and does not use
// p.Confirm. If the callback p.Waits cancels ctx, it may be called again for the same message.
type StageFunc func(ctx context.Context, p *Publish) (Outcome, error)

// AtomicTransaction is a transaction that takes effect entirely or not at all.
type AtomicTransaction struct {
	Settlements []Settlement // their Confirm is not used
	// Stage passes the messages to its argument in order. An error fails the transaction.
	Stage func(StageFunc) error
	// FollowsPublishes is set if the client may have unconfirmed messages, which the transaction must not overtake.
	FollowsPublishes bool
	// Settled is called when the transaction has taken effect, which is before its messages have arrived.
	Settled func()
	// Hold is notified if the messages wait long for their destinations.
	Hold HoldListener
	// ClientLeaves, which may be nil, reports whether the client has asked to close its channel or connection. Another
	// goroutine calls it periodically while the messages of the committed transaction wait. If it returns true, the
	// commit succeeds without waiting for their arrival.
	ClientLeaves func() bool
}

// NeedsAtomicCommit reports whether settlements acknowledge or reject a delivery of a queue with atomic
// transactions.
func NeedsAtomicCommit(settlements []Settlement) bool {
	for _, s := range settlements {
		for i := 0; i < len(s.Held) && s.Verdict.Removes(); i++ {
			if s.Held[i].Consumer.IsAtomic() {
				return true
			}
		}
	}
	return false
}

// Removes reports whether the verdict takes a message out of its queue.
func (v Verdict) Removes() bool { return v == Ack || v == Discard }

// NotCommitted returns the error for an atomic transaction that certainly had no effect.
func NotCommitted(reason string) *Error {
	return Errorf(PreconditionFailed, "transaction was not committed: %s", reason)
}
