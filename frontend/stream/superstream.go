package stream

import (
	"context"
	"errors"

	"warren/frontend/stream/wire"
	"warren/mq"
)

func (c *connection) createSuperStream(ctx context.Context, m *wire.CreateSuperStream) error {
	if len(m.Partitions) > c.config.PartitionMax {
		return wire.Errorf(wire.PreconditionFailed, "a super stream has at most %d partitions", c.config.PartitionMax)
	}
	args, err := mq.StreamArguments(m.Arguments.Map())
	if err != nil {
		return err
	}
	_, err = c.session.Change(ctx, mq.SuperStreamDeclare{Name: m.Name, Partitions: m.Partitions, BindingKeys: m.BindingKeys, Args: args})
	if e, ok := errors.AsType[*mq.Error](err); ok && e.Code == mq.ResourceLocked {
		return wire.Errorf(wire.StreamExists, "%s", e.Text)
	}
	return err
}

// deleteSuperStream deletes a super stream. The publishers and subscriptions of its partitions are ended by
// watchMember.
func (c *connection) deleteSuperStream(ctx context.Context, m *wire.DeleteSuperStream) error {
	_, err := c.session.Change(ctx, mq.SuperStreamDelete{Name: m.Name})
	return err
}

func (c *connection) queryPartitions(ctx context.Context, m *wire.Partitions, r *wire.Response) (err error) {
	r.Names, err = c.session.Partitions(ctx, m.SuperStream)
	return err
}

func (c *connection) queryRoute(ctx context.Context, m *wire.Route, r *wire.Response) (err error) {
	r.Names, err = c.session.RouteToStreams(ctx, m.SuperStream, m.RoutingKey)
	return err
}
