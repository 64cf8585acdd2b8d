package session

import (
	"context"
	"errors"

	"warren/broker/route"
	"warren/broker/topology/permit"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
	"warren/mq/mqtt"
)

// routing is where a message goes.
type routing struct {
	route.Result
	senderKeys format.SenderKeys // its CC and BCC keys
	hasSpace   bool              // its outboxes have admitted it; see outbox.Message
}

// route routes a message, and first catches up with the metadata leader if that could change the result.
func (s *Session) route(ctx context.Context, p *mq.Publish) (routing, error) {
	var r routing
	err := s.routeLocally(p, &r)
	if !needsLeader(err) {
		return r, err
	}
	if err := s.home.meta.ReadIndex(ctx); err != nil {
		return r, err
	}
	err = s.routeLocally(p, &r)
	return r, err
}

// needsLeader reports whether an error of routeLocally says that the exchange is missing, which the metadata leader
// must confirm.
func needsLeader(err error) bool {
	refusal, isRefusal := errors.AsType[*mq.Error](err)
	return isRefusal && refusal.Code == mq.NotFound
}

// routeLocally routes a message by this node's View, and stores the result in r, which is too large to copy.
//
// The MQTT topic "a/b" must not match the filter "a.b", as its routing key does. Only a message that meets such a
// filter pays for the header that tells them apart.
func (s *Session) routeLocally(p *mq.Publish, r *routing) error {
	if !p.MQTT {
		p.Content = mqtt.WithoutHeader(p.Content)
		return s.checkAndRoute(p, r)
	}
	err := s.checkAndRoute(p, r)
	if err != nil || !r.Trail.Respelled() {
		return err
	}
	p.Content = mqtt.WithExactTopic(p.Content)
	return s.checkAndRoute(p, r)
}

// checkAndRoute checks, in RabbitMQ's order, the user's permissions, the exchange, and the message's properties.
func (s *Session) checkAndRoute(p *mq.Publish, r *routing) (err error) {
	v, resets := s.home.meta.View(), s.routes.resets.Load()
	var cached bool
	r.Result, cached = s.routes.get(v, p)
	if !cached { // a cached route has passed this check under the same rules
		if err := permit.Exchange(s.topology.Access(), v, string(exchangeOf(p))); err != nil {
			return err
		}
	}
	r.senderKeys, err = s.checkPublish(v, p, cached)
	if err == nil && (!cached || len(r.senderKeys.Keys) > 0) {
		r.Result, err = s.findRoute(v, resets, p, r.senderKeys.Keys)
	}
	if err == nil && len(r.Targets) > 0 {
		err = route.CheckSchedule(v, p.Content, r.Targets)
	}
	return err
}

// findRoute routes a message from its exchange, which must exist. The message must have passed its checks
// under v, because the route is cached, and a cache hit skips the checks of the exchange and the routing key.
// For resets, see routeCache.put.
func (s *Session) findRoute(v *meta.View, resets uint64, p *mq.Publish, extraKeys [][]byte) (route.Result, error) {
	x, key := v.Exchange(s.vhost, string(exchangeOf(p))), routingKeyOf(p)
	var seed [16]byte // a link's retry must reach the queues that have its claim
	if p.Mark != nil {
		seed = p.Mark.Claim.Key
	}
	t, byKey, err := s.home.router.RouteSeeded(v, x, p.Content, append([][]byte{key}, extraKeys...), seed)
	if err != nil {
		return t, err
	}
	if byKey && len(extraKeys) == 0 {
		s.routes.put(v, resets, p, t)
	}
	return t, nil
}

// routingKeyOf returns the key by which a message is routed.
func routingKeyOf(p *mq.Publish) []byte {
	if p.Direct() {
		return []byte(p.Mark.Queue)
	}
	return p.Content.RoutingKey()
}
