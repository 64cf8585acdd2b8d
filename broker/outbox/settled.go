package outbox

import (
	"context"

	"warren/mq"
)

// SendSettled sends all settlements of a queue. What is kept for it can be sent only once it is
// known where the queue is, so it waits for that.
func (b *Sender) SendSettled(ctx context.Context, q mq.QueueID) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	err := b.waitWhile(ctx, func() bool { return b.holds[q] != nil })
	b.sealAll()
	return err
}
