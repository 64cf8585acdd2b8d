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

// wantsRetained applies the Retain Handling option (MQTT 5.0 §3.8.3.1).
func (r *subscribeRequest) wantsRetained() bool {
	return !core.IsShared(r.Filter) && (r.RetainHandling == 0 || r.RetainHandling == 1 && r.previous == nil)
}

func parseSubscribe(p *wire.Subscribe) ([]subscribeRequest, error) {
	id, _ := p.Properties.Int(wire.SubscriptionIdentifier)
	requests := make([]subscribeRequest, len(p.Subscriptions))
	for i, s := range p.Subscriptions {
		if err := core.CheckFilter(s.Filter); err != nil {
			return nil, wire.Errorf(wire.MalformedPacket, "%v", err)
		}
		group, _, err := core.SplitShared(s.Filter)
		switch {
		case err != nil:
			requests[i].err = wire.Errorf(wire.TopicFilterInvalid, "%v", err)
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
	if c.isBridge {
		setBridgeOptions(p)
	}
	requests, err := parseSubscribe(p)
	if err != nil {
		return err
	}
	c.awaitPublishesBefore(requests)
	changesQoS := slices.ContainsFunc(requests, func(r subscribeRequest) bool {
		old := c.subscriber.subscriptions.get(r.Filter)
		return !core.IsShared(r.Filter) && (old == nil || old.Subscription != r.Subscription || old.isKeyOnly)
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

// addSubscriptions applies the requests, and records their refusals. The subscriptions are stored or announced
// together, because that step waits for the other nodes.
func (c *connection) addSubscriptions(requests []subscribeRequest) error {
	set := &c.subscriber.subscriptions
	var buffered []*subscribeRequest
	stored := map[string]*core.Subscription{}
	for i := range requests {
		r := &requests[i]
		if r.err != nil {
			continue
		}
		usesQueue := c.persistent || core.IsShared(r.Filter)
		if r.previous, r.err = set.get(r.Filter), set.checkRoom(r.Filter); r.err == nil && usesQueue {
			r.err = c.callBroker(func(ctx context.Context) error { return c.prepareQueues(ctx, r.Filter) })
		}
		switch {
		case isRefusal(r.err):
			continue
		case r.err != nil:
			return r.err
		case !usesQueue:
			buffered = append(buffered, r)
		case r.previous == nil || r.previous.Subscription != r.Subscription || r.previous.isKeyOnly:
			stored[r.Filter] = &r.Subscription
		}
		set.put(&subscription{Subscription: r.Subscription})
	}
	if len(buffered) > 0 {
		return c.callBroker(func(ctx context.Context) error { return c.addBufferSubscriptions(ctx, buffered) })
	}
	return c.storeSubscriptions(stored)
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

// prepareQueues checks the permissions for a filter, and starts the consumers that it needs.
func (c *connection) prepareQueues(ctx context.Context, filter string) error {
	if err := c.queues().CheckSubscribe(ctx, filter); err != nil {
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
	if core.IsShared(filter) {
		return c.joinShared(ctx, filter)
	}
	return nil
}

// storeSubscriptions applies changes to the bindings of a persistent session; see core.Queues.Store.
func (c *connection) storeSubscriptions(changes map[string]*core.Subscription) error {
	if !c.persistent || len(changes) == 0 {
		return nil
	}
	return c.callBroker(func(ctx context.Context) error {
		return c.mqttSession.Edit(ctx, func(ctx context.Context) error { return c.queues().Store(ctx, changes) })
	})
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
	reasons, err := c.removeSubscriptions(p.Filters...)
	if err != nil {
		return err
	}
	c.out.send(&wire.Unsuback{ID: p.ID, Reasons: reasons})
	c.resumeDeliveries()
	return nil
}

// removeSubscriptions needs no permission, so that a client can always give up a subscription.
func (c *connection) removeSubscriptions(filters ...string) ([]wire.Reason, error) {
	s, reasons, removed := &c.subscriber, make([]wire.Reason, len(filters)), map[string]*core.Subscription{}
	for i, filter := range filters {
		if s.subscriptions.get(filter) == nil {
			reasons[i] = wire.NoSubscriptionExisted
			continue
		}
		s.subscriptions.remove(filter)
		if removed[filter] = nil; s.buffer != nil {
			s.buffer.Unsubscribe(filter)
		}
	}
	c.cancelRetained()
	if err := c.storeSubscriptions(removed); err != nil {
		return nil, err
	}
	return reasons, c.callBroker(func(ctx context.Context) error {
		for filter := range removed {
			if err := c.unsubscribeShared(ctx, filter); err != nil {
				return err
			}
		}
		return nil
	})
}
