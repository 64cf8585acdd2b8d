package mqttqueue

import (
	"context"
	"errors"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/mqtt"
)

// Join implements mqtt.Queues. The consumer precedes the binding, so that the queue has a member before it gets a
// message.
func (c *Client) Join(ctx context.Context, filter string, consume func(queue string) error) error {
	if err := c.Leave(ctx, filter); err != nil { // the messages of a subscription that has ended must not reach this one
		return err
	}
	name := mqtt.SharedQueue(filter)
	_, inner, _ := mqtt.SplitShared(filter)
	for {
		err := c.declare(ctx, name)
		if err == nil {
			err = consume(name)
		}
		if err == nil {
			break
		}
		if !hasCode(err, mq.NotFound) || c.Meta.View().VHost(c.vhost()) == nil || ctx.Err() != nil {
			return err
		}
		if _, err := c.Meta.ProposeOnce(ctx); err != nil { // it is applied after the deletion
			return err
		}
	}
	b := c.newBinding(name, mqtt.Subscription{Filter: inner, QoS: 1})
	if v := c.Meta.View(); v.HasBinding(*b) {
		return c.Meta.AwaitVisible(ctx, v.Exchange(b.VHost, b.Source).ChangedAt()) // another member may still be binding it
	}
	return c.Editor.Rebind(ctx, nil, []*meta.Binding{b})
}

// Leave implements mqtt.Queues.
func (c *Client) Leave(ctx context.Context, filter string) error {
	v := c.Meta.View()
	key := mqtt.RoutingKey(filter)
	for b := range v.BindingsToQueue(c.vhost(), mqtt.SessionQueue(c.ClientID)) {
		if b.Key == key && subscriptionOf(b).Filter == filter {
			return nil // this session is still a member
		}
	}
	return c.deleteIfUnused(ctx, v.Queue(c.vhost(), mqtt.SharedQueue(filter)), false)
}

// Sweep deletes the shared queues whose last member did not leave: its session expired, or its node crashed.
func (c Cluster) Sweep(ctx context.Context) error {
	v := c.Meta.View()
	var errs []error
	for vhost := range v.VHosts() {
		candidates := map[string]*meta.Queue{}
		for q := range v.EachQueue(vhost.Name) {
			if mqtt.IsSharedQueue(q.Name) {
				candidates[q.Name] = q
			}
		}
		if len(candidates) == 0 {
			continue
		}
		for name := range arguments.SharedMemberships(v, vhost.Name) {
			delete(candidates, name)
		}
		for _, q := range candidates {
			errs = append(errs, c.deleteIfUnused(ctx, q, false))
		}
	}
	return errors.Join(errs...)
}
