package admin

import (
	"context"

	"warren/management/api"
)

// ConsumerGroups implements command.ConsumerGroups.
func (s Queues) ConsumerGroups(ctx context.Context, vhost string) (all []api.ConsumerGroup, unavailable []string) {
	groups, unavailable := s.Broker.StreamGroups.Groups(ctx, s.Broker.View(), vhost)
	for _, g := range groups {
		group := api.ConsumerGroup{Stream: g.Stream.Name, Name: g.Consumers[0].Name, Partition: g.Consumers[0].Partition}
		for _, c := range g.Consumers {
			group.Consumers = append(group.Consumers, api.GroupConsumer{Connection: c.Connection, Subscription: c.Subscription, Active: c.Active()})
		}
		all = append(all, group)
	}
	return all, unavailable
}
