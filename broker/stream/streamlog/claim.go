package streamlog

import (
	"crypto/rand"

	"warren/fsm/queue"
	"warren/mq"
	"warren/mq/chunk"
)

// A publisher continues after the publishing ID that it has queried. If a restore then raised that ID, the
// publisher's new messages would be confirmed but dropped as duplicates. To prevent this, queries and
// restores share a claim window, in which a query counts as the later sender. Once the log has a query's
// claim, the stream therefore refuses the publishing IDs of a restore. They use the window of the empty
// reference, which no named publisher uses.

// QueryClaim returns the claim that must be committed before a stream that could still be restored
// reports a reference as unknown. All queries have the same key, so the window does not grow.
func QueryClaim() *mq.Claim {
	return &mq.Claim{Owner: queue.ReferenceOwner, Window: chunk.Hash(""), Sender: mq.Sender{Epoch: 1}, Keys: 1, Key: [16]byte{1}}
}

// RestoreClaim returns the claim for a restore step that contains publishing IDs. Its key is unique, so that
// a step that the stream has ignored can be repeated.
func RestoreClaim(step uint64) *mq.Claim {
	c := QueryClaim()
	c.Sender, c.Number = mq.Sender{}, step
	rand.Read(c.Key[:]) // never fails
	return c
}
