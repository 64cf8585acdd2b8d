package topology

import (
	"context"

	"warren/broker/topology/arguments"
	"warren/broker/topology/exchange"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
)

func (t *Editor) newBinding(source, destination string, toExchange bool, key string, args mq.Table) meta.Binding {
	return meta.Binding{
		VHost: t.identity.VHost, Source: Clean(source), Destination: Clean(destination),
		ToExchange: toExchange, Key: key, Args: args,
	}
}

// bind implements queue.bind and exchange.bind. It is idempotent, and returns a 404 if either end is missing.
func (t *Editor) bind(ctx context.Context, c meta.Current, b meta.Binding) error {
	if err := t.checkBindAccess(c, b); err != nil {
		return err
	}
	x, err := t.lookupExchange(b.Source)
	if err != nil {
		return err
	}
	if err := t.checkBindTopicAccess(c, x, b.Key); err != nil {
		return err
	}
	var q *meta.Queue
	if b.ToExchange {
		_, err = t.lookupExchange(b.Destination)
	} else {
		q, err = t.lookupQueue(b.Destination)
	}
	if err != nil {
		return err
	}
	if err := arguments.CheckBinding(x, &b, q); err != nil {
		return err
	}
	if q != nil && !t.mayUse(q) {
		if t.deletedWithOwner(ctx, q) {
			return t.bind(ctx, c, b)
		}
		return q.LockedError()
	}
	if arguments.RoutedAs(x) == exchange.JMSTopic {
		return t.bindSelector(ctx, x, b)
	}
	return t.addBinding(ctx, x, b)
}

// addBinding creates a binding from x that has passed its checks.
func (t *Editor) addBinding(ctx context.Context, x *meta.Exchange, b meta.Binding) error {
	if v := t.meta.View(); v.HasBinding(b) && !isUnlogged(v, b) {
		return t.meta.AwaitVisible(ctx, v.Exchange(b.VHost, b.Source).ChangedAt())
	}
	r, err := t.propose(ctx, meta.Bind{Binding: b})
	if err != nil || r.Value == false || x.Type != arguments.HistoryExchange || t.replay == nil {
		return err
	}
	if _, fromLink := b.Args.Get(format.BoundFrom); fromLink { // federation has already forwarded these messages downstream
		return nil
	}
	return t.replay(ctx, x, b)
}

// isUnlogged reports whether b's destination is a queue that is not in the log yet. No index shows whether such
// a binding is visible.
func isUnlogged(v *meta.View, b meta.Binding) bool {
	_, unlogged := v.ReservationOf(v.Queue(b.VHost, b.Destination))
	return unlogged && !b.ToExchange
}

// unbind implements queue.unbind and exchange.unbind. As with all deletions in RabbitMQ, a missing binding is
// not an error.
func (t *Editor) unbind(ctx context.Context, c meta.Current, b meta.Binding) error {
	if err := t.checkBindAccess(c, b); err != nil {
		return err
	}
	if x := t.meta.View().Exchange(b.VHost, b.Source); x != nil {
		if err := t.checkBindTopicAccess(c, x, b.Key); err != nil {
			return err
		}
	}
	if !t.meta.View().HasBinding(b) {
		return t.awaitDeletionVisible(ctx)
	}
	if q := t.meta.View().Queue(b.VHost, b.Destination); !b.ToExchange && q != nil && !t.mayUse(q) {
		if t.deletedWithOwner(ctx, q) {
			return t.unbind(ctx, c, b)
		}
		return q.LockedError()
	}
	_, err := t.propose(ctx, meta.Unbind{Binding: b})
	return err
}

// checkBindAccess checks the permissions for binding and unbinding, in RabbitMQ's order.
func (t *Editor) checkBindAccess(c meta.Current, b meta.Binding) error {
	kind := QueueResource
	if b.ToExchange {
		kind = exchangeResource
	}
	if err := t.access.Write(c, kind, b.Destination); err != nil {
		return err
	}
	if b.ToExchange {
		if err := checkNotDefault(b.Destination); err != nil {
			return err
		}
	}
	if err := checkNotDefault(b.Source); err != nil {
		return err
	}
	return t.access.Read(c, exchangeResource, b.Source)
}

// checkBindTopicAccess checks the topic permission for a binding from a topic exchange.
func (t *Editor) checkBindTopicAccess(c meta.Current, x *meta.Exchange, key string) error {
	if x.Type != "topic" {
		return nil
	}
	return t.access.AllowTopic(c.View(), "read", x.Name, key)
}

// ListBindings returns the bindings that differ from like only in their arguments. It requires the permissions
// to bind.
func (t *Editor) ListBindings(ctx context.Context, like mq.Binding) (found []mq.Binding, err error) {
	c, err := t.meta.Leased(ctx)
	if err != nil {
		return nil, err
	}
	wanted := t.newBinding(like.Source, like.Destination, like.ToExchange, like.Key, nil)
	if err := t.checkBindAccess(c, wanted); err != nil {
		return nil, err
	}
	bindings := c.View().BindingsToQueue
	if like.ToExchange {
		bindings = c.View().BindingsToExchange
	}
	for b := range bindings(wanted.VHost, wanted.Destination) {
		if b.Source == wanted.Source && b.Key == wanted.Key {
			like.Args = b.Args
			found = append(found, like)
		}
	}
	return found, nil
}
