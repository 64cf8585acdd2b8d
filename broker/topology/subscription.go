package topology

import (
	"context"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// CheckSubscription checks, in RabbitMQ's order, that the user may declare a queue, bind it to an exchange with
// a key, and consume from it. The queue need not exist.
func (t *Editor) CheckSubscription(ctx context.Context, queue, exchange, key string) error {
	c, err := t.meta.Leased(ctx)
	if err != nil {
		return err
	}
	if err := t.access.Configure(c, QueueResource, queue); err != nil {
		return err
	}
	if err := t.access.Write(c, QueueResource, queue); err != nil {
		return err
	}
	return t.checkReceive(c, queue, exchange, key)
}

// CheckReceive is like CheckSubscription for a subscription that exists. It needs only read permissions.
func (t *Editor) CheckReceive(ctx context.Context, queue, exchange, key string) error {
	c, err := t.meta.Leased(ctx)
	if err != nil {
		return err
	}
	return t.checkReceive(c, queue, exchange, key)
}

func (t *Editor) checkReceive(c meta.Current, queue, exchange, key string) error {
	if err := checkNotDefault(exchange); err != nil {
		return err
	}
	if err := t.access.ReadExchange(c, exchange); err != nil {
		return err
	}
	x, err := t.lookupExchange(exchange)
	if err != nil {
		return err
	}
	if err := t.checkBindTopicAccess(c, x, key); err != nil {
		return err
	}
	return t.access.Read(c, QueueResource, queue)
}

// Rebind removes bindings of queues and then adds one, in one entry, so that every View has either the old
// bindings or the new one. added may be nil. The caller has checked the permissions.
func (t *Editor) Rebind(ctx context.Context, added *meta.Binding, removed []*meta.Binding) error {
	var ops []meta.Op
	for _, b := range removed {
		ops = append(ops, meta.Unbind{Binding: *b})
	}
	if added != nil {
		x, err := t.lookupExchange(added.Source)
		if err != nil {
			return err
		}
		q, err := t.usableQueue(ctx, added.Destination)
		if err != nil {
			return err
		}
		if err := arguments.CheckBinding(x, added, q); err != nil {
			return err
		}
		ops = append(ops, meta.Bind{Binding: *added})
	}
	if len(ops) == 0 {
		return nil
	}
	if len(ops) > meta.OpsMax {
		return mq.Errorf(mq.PreconditionFailed, "queue '%s' has too many bindings for one subscription: remove them", removed[0].Destination)
	}
	results, err := proposeAll(ctx, t.meta, ops...)
	if err != nil {
		return err
	}
	return results[len(ops)-1].Error()
}
