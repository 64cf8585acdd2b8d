package broker

import (
	"context"

	"warren/broker/admin/trash"
	"warren/broker/browse"
	"warren/mq"
)

// Trash returns the service that lists, brings back and erases removed messages.
func (b *Broker) Trash() *trash.Service { return b.trash }

// GiveWayToFollower calls trash.Service.GiveWayToFollower for this node's replica of a group.
func (b *Broker) GiveWayToFollower(ctx context.Context, g mq.GroupID, follower mq.NodeID, bytesMax int64) error {
	s, node := b.Shard(g), b.View().NodeByID(follower)
	if s == nil || node == nil {
		return nil
	}
	return b.trash.GiveWayToFollower(ctx, s, node.Name, bytesMax)
}

// trashGroups implements trash.Options.Groups.
func (b *Broker) trashGroups() (groups []trash.Group) {
	for _, s := range b.allShards() {
		if _, isLocal := s.Group().Local(); !isLocal {
			groups = append(groups, s)
		}
	}
	return groups
}

// trashStreamGroups implements trash.Options.StreamGroups.
func (b *Broker) trashStreamGroups() (groups []trash.StreamGroup) {
	for _, s := range b.allShards() {
		if s.Streams() != nil {
			groups = append(groups, trash.StreamGroup{ID: s.Group(), Replica: s.Streams(), Leads: retentionGroup{shard: s}.Leads})
		}
	}
	return groups
}

// FindOverflow implements move.Queues.
func (b *Broker) FindOverflow(ctx context.Context, vhost string, to browse.Destination, messages []*browse.Message) (problem string, _ error) {
	v, arriving := b.View(), map[mq.QueueID]trash.Size{}
	for _, m := range messages {
		for _, id := range b.Router().DestinationsOfMove(v, vhost, &to, m.Content) {
			arriving[id] = trash.Size{Messages: arriving[id].Messages + 1, BodyBytes: arriving[id].BodyBytes + int64(m.BodyBytes)}
		}
	}
	return b.trash.FindOverflow(ctx, arriving)
}
