package broker

import (
	"context"

	"warren/broker/admin/backup"
	"warren/mq"
)

// capture takes a backup capture of a group. It fails unless this node leads the group.
func (b *Broker) capture(g mq.GroupID) (*backup.Capture, error) {
	s := b.Shard(g)
	if s == nil {
		return nil, backup.ErrNotLeader
	}
	return s.Capture()
}

// Capture captures all durable queues, each group at one index of its log. The caller must close the Reader.
func (b *Broker) Capture(ctx context.Context) (*backup.Reader, error) {
	return backup.Open(ctx, b.peers, b.meta)
}
