package mqtt

import (
	"context"
	"errors"
	"slices"

	"warren/frontend/mqtt/wire"
	"warren/mq"
	core "warren/mq/mqtt"
)

// subscribeRequest is one filter of a SUBSCRIBE.
type subscribeRequest struct {
	core.Subscription
	previous *subscription // the one that it replaces, or nil
	err      error
}

// changesSubscription reports whether the request differs from the stored subscription.
func (r *subscribeRequest) changesSubscription() bool {
	return r.previous == nil || r.previous.Subscription != r.Subscription
}

// wantsRetained applies the Retain Handling option (MQTT 5.0 §3.8.3.1).
func (r *subscribeRequest) wantsRetained() bool {
	return !core.IsShared(r.Filter) && (r.RetainHandling == 0 || r.RetainHandling == 1 && r.previous == nil)
}

func parseSubscribe(p *wire.Subscribe) ([]subscribeRequest, error) {
	id, _ := p.Properties.Int(wire.SubscriptionIdentifier)
	requests := make([]subscribeRequest, len(p.Subscriptions))
	for i, s := range p.Subscriptions {
		group, _, err := core.SplitShared(s.Filter)
		switch {
		case err != nil:
			return nil, wire.Errorf(wire.MalformedPacket, "%v", err)
		case group != "" && s.NoLocal:
			return nil, wire.Errorf(wire.ProtocolError, "a shared subscription must not set No Local")
		case group != "":
			s.QoS = min(s.QoS, sharedQoSMax)
		}
		requests[i].Subscription = core.Subscription{
			Filter: s.Filter, QoS: s.QoS, NoLocal: s.NoLocal, RetainAsPublished: s.RetainAsPublished, RetainHandling: s.RetainHandling, ID: id,
		}
	}
	return requests, nil
}

// handleSubscribe handles SUBSCRIBE. Deliveries pause until the SUBACK is queued, so it precedes the messages of
// the new subscriptions. Retained messages are read after the filters are visible on all nodes, so a concurrent
// update is either read or routed to the client.
func (c *connection) handleSubscribe(p *wire.Subscribe) error {
	requests, err := parseSubscribe(p)
	if err != nil {
		return err
	}
	changesQoS := slices.ContainsFunc(requests, func(r subscribeRequest) bool {
		old := c.subscriber.subscriptions.get(r.Filter)
		return !core.IsShared(r.Filter) && (old == nil || old.Subscription != r.Subscription)
	})
	if err := c.beginChange(changesQoS); err != nil {
		return err
	}
	if err := c.addSubscriptions(requests); err != nil {
		return err
	}
	if err := c.offerRetained(requests); err != nil {
		return err
	}
	suback := &wire.Suback{ID: p.ID, Reasons: make([]wire.Reason, len(requests))}
	var fatal error
	for i, r := range requests {
		if suback.Reasons[i] = wire.Reason(r.QoS); r.err == nil {
			continue
		}
		f := c.reportRefusal(r.err, "SUBSCRIBE")
		if suback.Reasons[i] = f.reasonIn(wire.TypeSuback); c.out.explainsErrors {
			suback.Properties = f.properties()
		}
		if c.disconnectsOn(f.reason) {
			fatal = wire.Errorf(f.reason, "%v", f)
		}
	}
	c.out.send(suback)
	c.resumeDeliveries()
	return fatal
}

// isRefusal reports whether err means that a request had no effect. After any other error the stored
// subscriptions are uncertain, so the connection ends, and the next one loads them.
func isRefusal(err error) bool {
	return hasCode(err, mq.AccessRefused, mq.NotFound, mq.PreconditionFailed, mq.NotAllowed, mq.ResourceError)
}

func hasCode(err error, codes ...mq.Code) bool {
	e, ok := errors.AsType[*mq.Error](err)
	return ok && slices.Contains(codes, e.Code)
}

// beginChange pauses the deliveries for a change of the subscriptions.
func (c *connection) beginChange(changesQoS bool) error {
	c.flushSubscriber()
	own := c.subscriber.own
	if own == nil || !changesQoS {
		c.pauseDeliveries()
		return nil
	}
	return c.callBroker(func(ctx context.Context) error {
		if err := c.session.AwaitPublishes(ctx, own.id); err != nil { // so that the earlier connection's messages are here
			return err
		}
		c.pauseDeliveries()
		return own.pinQoS(ctx)
	})
}

// addSubscriptions applies the requests, and records their refusals. The subscriptions of a transient session
// become visible together, because each announcement waits for the other nodes.
func (c *connection) addSubscriptions(requests []subscribeRequest) error {
	set := &c.subscriber.subscriptions
	var batch []*subscribeRequest
	for i := range requests {
		r := &requests[i]
		r.previous = set.get(r.Filter)
		switch r.err = set.checkRoom(r.Filter); {
		case r.err != nil:
		case core.IsShared(r.Filter) || c.persistent:
			r.err = c.callBroker(func(ctx context.Context) error { return c.addQueueSubscription(ctx, r) })
		default:
			batch = append(batch, r)
		}
		if r.err == nil {
			set.put(&subscription{Subscription: r.Subscription})
		} else if !isRefusal(r.err) {
			return r.err
		}
	}
	if len(batch) == 0 {
		return nil
	}
	return c.callBroker(func(ctx context.Context) error { return c.addBufferSubscriptions(ctx, batch) })
}

// addBufferSubscriptions adds subscriptions of a transient session, and takes the refused ones out of the set.
func (c *connection) addBufferSubscriptions(ctx context.Context, requests []*subscribeRequest) error {
	subscriptions := make([]core.Subscription, len(requests))
	for i, r := range requests {
		subscriptions[i] = r.Subscription
	}
	for i, err := range slices.Backward(c.openBuffer().Subscribe(ctx, subscriptions...)) {
		switch r := requests[i]; {
		case err == nil:
		case !isRefusal(err):
			return err
		case r.previous == nil:
			r.err = err
			c.subscriber.subscriptions.remove(r.Filter)
		default:
			r.err = err
			c.subscriber.subscriptions.put(r.previous)
		}
	}
	return nil
}

// addQueueSubscription adds a subscription that is shared, or belongs to a persistent session.
func (c *connection) addQueueSubscription(ctx context.Context, r *subscribeRequest) error {
	if err := c.queues().CheckSubscribe(ctx, r.Filter); err != nil {
		return err
	}
	if c.persistent && c.subscriber.own == nil {
		if err := c.mqttSession.Edit(ctx, c.queues().Declare); err != nil {
			return err
		}
		if err := c.consumeOwnQueue(ctx); err != nil {
			return err
		}
	}
	if core.IsShared(r.Filter) {
		if err := c.joinShared(ctx, r.Subscription); err != nil {
			return err
		}
	}
	if !c.persistent || !r.changesSubscription() {
		return nil
	}
	err := c.mqttSession.Edit(ctx, func(ctx context.Context) error { return c.queues().Bind(ctx, r.Subscription) })
	if isRefusal(err) && r.previous == nil {
		if err := c.unsubscribeShared(ctx, r.Filter); err != nil {
			return err
		}
	}
	return err
}

// handleUnsubscribe handles UNSUBSCRIBE. Deliveries that have begun are completed.
func (c *connection) handleUnsubscribe(p *wire.Unsubscribe) error {
	set, changesQoS := &c.subscriber.subscriptions, false
	for _, filter := range p.Filters {
		if err := core.CheckFilter(filter); err != nil {
			return wire.Errorf(wire.MalformedPacket, "%v", err)
		}
		changesQoS = changesQoS || set.get(filter) != nil && !core.IsShared(filter)
	}
	if err := c.beginChange(changesQoS); err != nil {
		return err
	}
	unsuback := &wire.Unsuback{ID: p.ID, Reasons: make([]wire.Reason, len(p.Filters))}
	for i, filter := range p.Filters {
		if set.get(filter) == nil {
			unsuback.Reasons[i] = wire.NoSubscriptionExisted
		} else if err := c.removeSubscription(filter); err != nil {
			return err
		}
	}
	c.out.send(unsuback)
	c.resumeDeliveries()
	return nil
}

// removeSubscription needs no permission, so that a client can always give up a subscription.
func (c *connection) removeSubscription(filter string) error {
	c.subscriber.subscriptions.remove(filter)
	if c.subscriber.buffer != nil {
		c.subscriber.buffer.Unsubscribe(filter)
		c.cancelRetained(filter)
	}
	return c.callBroker(func(ctx context.Context) error {
		if c.persistent {
			if err := c.mqttSession.Edit(ctx, func(ctx context.Context) error { return c.queues().Unbind(ctx, filter) }); err != nil {
				return err
			}
		}
		return c.unsubscribeShared(ctx, filter)
	})
}
