package topology

import (
	"context"

	"warren/broker/topology/exchange"
	"warren/fsm/meta"
	"warren/mq/format"
)

// bindSelector creates a binding from a JMS topic exchange. As on RabbitMQ, a destination has one selector for each
// key, so the binding replaces those that have another.
//
// A replacement is one entry of existing operations, so nodes of all versions route each message by either the old
// or the new selector. The Bind comes first, or an auto-delete exchange would be deleted with its last binding.
// Concurrent calls may miss each other's binding, so each looks again afterwards. Every entry leaves its own binding
// in place, so one always remains.
func (t *Editor) bindSelector(ctx context.Context, x *meta.Exchange, b meta.Binding) error {
	if len(unbindOtherSelectors(t.meta.View(), b)) == 0 {
		if err := t.addBinding(ctx, x, b); err != nil {
			return err
		}
	}
	for {
		unbinds := unbindOtherSelectors(t.meta.View(), b)
		if len(unbinds) == 0 {
			return nil
		}
		if _, err := t.propose(ctx, meta.Bind{Binding: b}, unbinds...); err != nil {
			return err
		}
		if !t.meta.View().HasBinding(b) { // a later call has replaced it
			return nil
		}
	}
}

// unbindOtherSelectors returns the operations that remove the bindings which b replaces.
func unbindOtherSelectors(v *meta.View, b meta.Binding) (unbinds []meta.Op) {
	if _, fromLink := b.Args.Get(format.BoundFrom); fromLink { // one destination stands for all downstream subscribers
		return nil
	}
	bindings := v.BindingsToQueue
	if b.ToExchange {
		bindings = v.BindingsToExchange
	}
	for other := range bindings(b.VHost, b.Destination) {
		if other.Source == b.Source && other.Key == b.Key && !exchange.SameSelector(other.Args, b.Args) {
			unbinds = append(unbinds, meta.Unbind{Binding: *other})
		}
	}
	return unbinds
}
