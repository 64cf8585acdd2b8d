package broker

import (
	"context"

	"warren/broker/admin/move"
	"warren/broker/admin/trash"
	"warren/broker/browse"
	"warren/broker/topology/arguments"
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

// HasDestination implements move.Queues.
func (b *Broker) HasDestination(o *move.Order, to browse.Destination, message *browse.Message) bool {
	return to.Queue != "" || len(b.Router().DestinationsOfMove(b.View(), o.Queue.VHost, &to, message.Content)) > 0
}

// FindMoveProblem implements move.Queues.
func (b *Broker) FindMoveProblem(ctx context.Context, o *move.Order, to browse.Destination, messages []*browse.Message) (problem string, _ error) {
	v, arrivals, ttlMs := b.View(), map[mq.QueueID]trash.Arrival{}, arguments.MessageTTL(o.Queue)
	for _, m := range messages {
		for _, id := range b.Router().DestinationsOfMove(v, o.Queue.VHost, &to, m.Content) {
			size := trash.Size{Messages: arrivals[id].Messages + 1, BodyBytes: arrivals[id].BodyBytes + int64(m.BodyBytes)}
			arrivals[id] = trash.Arrival{Size: size, TTLMs: ttlMs}
		}
	}

	if !o.Copy { // each message makes room for itself
		delete(arrivals, o.Queue.ID)
	}
	return b.trash.FindProblem(ctx, arrivals)
}
