package outbox

import (
	"context"

	"warren/mq"
)

// SendSettled sends all settlements of a queue. If the queue is held, it first waits for the hold to end.
func (b *Sender) SendSettled(ctx context.Context, q mq.QueueID) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	err := b.waitWhile(ctx, func() bool { return b.holds[q] != nil })
	b.sealAll()
	return err
}
