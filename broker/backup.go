package broker

import (
	"context"

	"warren/broker/admin/backup"
	"warren/mq"
)

// capture captures a group that this node leads.
func (b *Broker) capture(g mq.GroupID) (*backup.Capture, error) {
	s := b.Shard(g)
	if s == nil {
		return nil, backup.ErrNotLead
	}
	return s.Capture()
}

// Capture holds on to what is in all durable queues, each group's as it is at one index of
// its log. The Reader is to be closed.
func (b *Broker) Capture(ctx context.Context) (*backup.Reader, error) {
	return backup.Open(ctx, b.peers, b.meta)
}
