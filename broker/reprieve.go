package broker

import (
	"context"
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// reprievesPerLock limits the work under a shard's lock.
const reprievesPerLock = 256

// CheckReprieves has this node's leaders delete the auto-delete queues whose applications have not returned. On the
// metadata leader, it also removes the marks of deleted queues. Call it every few seconds.
func (b *Broker) CheckReprieves(ctx context.Context) error {
	v := b.View()
	byGroup := map[mq.GroupID][]mq.QueueID{}
	var obsolete []meta.Op
	for id := range v.ConsumedMarks() {
		if q := v.QueueByID(id); q != nil {
			byGroup[q.Group] = append(byGroup[q.Group], id)
		} else { // a mark follows its queue's declaration, so even an old View proves the deletion
			obsolete = append(obsolete, meta.UnmarkConsumed(id))
		}
	}

	for g, queues := range byGroup {
		if s := b.Shard(g); s != nil {
			for chunk := range slices.Chunk(queues, reprievesPerLock) {
				s.CheckReprieves(chunk)
			}
		}
	}

	if len(obsolete) == 0 || !b.meta.Leads() {
		return nil
	}
	_, err := b.Propose(ctx, obsolete[:min(len(obsolete), meta.OpsMax)]...)
	return err
}
