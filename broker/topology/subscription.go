package topology

import (
	"cmp"
	"context"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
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

// Rebind removes bindings of queues and then adds others, in one entry, so that every View has either the old
// bindings or the new ones. The caller has checked the permissions.
func (t *Editor) Rebind(ctx context.Context, removed, added []*meta.Binding) error {
	var ops []meta.Op
	for _, b := range removed {
		ops = append(ops, meta.Unbind{Binding: *b})
	}
	for _, b := range added {
		x, err := t.lookupExchange(b.Source)
		if err != nil {
			return err
		}
		q, err := t.usableQueue(ctx, b.Destination)
		if err != nil {
			return err
		}
		if err := arguments.CheckBinding(x, b, q); err != nil {
			return err
		}
		ops = append(ops, meta.Bind{Binding: *b})
	}
	if len(ops) == 0 {
		return nil
	}
	results, err := proposeAll(ctx, t.meta, ops...)
	for _, r := range results {
		err = cmp.Or(err, r.Error())
	}
	return err
}
