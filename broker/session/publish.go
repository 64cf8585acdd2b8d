package session

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"warren/broker/metadata"
	"warren/broker/outbox"
	"warren/broker/outbox/forward"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
	"warren/mq/format"
)

const maxCachedRoutes = 1024

// routeCache caches a session's routing results until the metadata changes.
type routeCache struct {
	mu    sync.Mutex
	view  *meta.View
	known map[string]route.Result // by keyOf
	key   []byte                  // scratch
}

func (c *routeCache) get(v *meta.View, p *mq.Publish) (route.Result, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.view != v {
		c.view, c.known = v, nil
		return route.Result{}, false
	}
	t, ok := c.known[string(c.keyOf(p))]
	return t, ok
}

// keyOf returns the cache key of a message: the queue name of a direct publish, the exchange and the routing
// key. Each may contain any byte, so the first two have a length prefix. It runs with mu held, and the result
// is valid until the next call.
func (c *routeCache) keyOf(p *mq.Publish) []byte {
	direct := ""
	if p.Mark != nil {
		direct = p.Mark.Queue
	}
	c.key = append(fields.AppendBytes(fields.AppendString(c.key[:0], direct), p.Content.Exchange()), p.Content.RoutingKey()...)
	return c.key
}

// reset clears the cache, so that routes and their permissions are checked again.
func (c *routeCache) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.view, c.known = nil, nil
}

func (c *routeCache) put(v *meta.View, p *mq.Publish, t route.Result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.view != v {
		return
	}
	if len(c.known) >= maxCachedRoutes || c.known == nil {
		c.known = map[string]route.Result{}
	}
	c.known[string(c.keyOf(p))] = t
}

// Publish routes a message and puts it into the outbox of every group that it
// reaches.
func (s *Session) Publish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	ok, upToDate := s.home.meta.Lease.CheckAndKeepAlive()
	switch {
	case ok && !s.unrouted.active.Load():
		return s.publish(ctx, p, upToDate, true)
	case p.Prompt && !s.home.Alarms.Raised(): // an alarm blocks the whole connection
		return mq.Postponed, nil
	}
	s.Flush() // earlier messages must not wait for this one
	if p.Unconfirmed {
		return s.publishOrHold(ctx, p)
	}
	switch err := s.awaitRouting(ctx); {
	case errors.Is(err, metadata.ErrNoView):
		return mq.Rejected, nil
	case err != nil:
		return 0, err
	}
	return s.publish(ctx, p, true, true)
}

// awaitRouting waits until a message with a confirm may be routed. It returns metadata.ErrNoView if a leader
// does not respond in time.
func (s *Session) awaitRouting(ctx context.Context) error {
	if s.unrouted.active.Load() {
		if err := s.home.meta.Lease.Await(ctx); err != nil {
			return err
		}
		limited, cancel := context.WithTimeout(ctx, peer.ResponseTimeout)
		defer cancel()
		if s.unrouted.await(limited) != nil {
			return cmp.Or(ctx.Err(), metadata.ErrNoView)
		}
	}
	return s.home.meta.Lease.Await(ctx)
}

// publish is Publish once the node may route. upToDate is the second result of ViewLease.CheckAndKeepAlive; see route. If
// blockable is false, alarms do not delay the message.
func (s *Session) publish(ctx context.Context, p *mq.Publish, upToDate, blockable bool) (mq.Outcome, error) {
	routed, more, err := s.route(ctx, p, upToDate)
	if err != nil {
		return 0, err
	}
	targets := routed.Targets
	// The wait precedes all effects, because a caller may cancel it and publish the message again.
	if blockable && s.home.Alarms.Raised() && len(targets) > 0 {
		if err := s.awaitAlarms(ctx, targets, p.Waits); err != nil {
			return 0, err
		}
	}
	s.exchanges.Count(s.home.Exchanges, s.vhost, exchangeOf(p), targets)
	whole := p.Content
	p.Content = more.Strip(whole)
	if s.home.Tails.Active() {
		s.home.Tails.OfferRouted(&routed, p.Content)
	}
	traced, replies := s.traced.Load(), isReply(p, more.Keys)
	if traced {
		s.home.tracer.Trace(traceEvent{VHost: s.vhost, User: s.user, Routed: targets, Content: p.Content})
	}
	if replies {
		if sent, err := s.home.Replies.Send(ctx, s.vhost, p.Content, more.Keys); err != nil {
			return 0, err
		} else if sent && len(targets) == 0 {
			return mq.Confirmed, nil
		}
	}
	if len(targets) == 0 {
		s.exchanges.CountUnroutable(exchangeOf(p), p.Mandatory)
		return mq.Unroutable, nil
	}
	m := route.Message{Flags: priorityFlag(p.Content) | linkFlag(p, targets), Priority: p.Priority, TTLMs: p.ExpirationMs, Claim: s.claimOf(p)}
	if p.Persistent {
		m.Flags |= queue.Persistent
	}
	w := outbox.Waiter{Confirm: p.Confirm, Tag: p.Tag, Unconfirmed: p.Unconfirmed}
	historyOnly := route.HistoryOnly(targets)
	if historyOnly {
		w = outbox.Waiter{} // retained in a history, but still unroutable
	}
	if len(targets) > 1 && w.Confirm != nil {
		w = outbox.Join(len(targets), w)
	}
	for i := range targets {
		m.Content = p.Content
		if len(whole) != len(p.Content) && (targets[i].KeepMs > 0 || s.home.meta.View().Level() >= meta.LevelBCC) {
			m.Content = whole // its BCC keys are needed to route it after a delay, or as a dead letter
		}
		if len(targets[i].Windows) > 0 {
			m.NowMs = s.home.nowMs()
		}
		if err := s.send(ctx, &targets[i], &m, w); err != nil {
			return 0, err
		}
	}
	if historyOnly {
		return mq.Unroutable, nil
	}
	p.Copied = !traced && !replies // tracing and direct replies retain the content
	return mq.Pending, nil
}

// awaitAlarms waits until no alarm blocks a message for targets. blocked may be nil.
func (s *Session) awaitAlarms(ctx context.Context, targets []route.Target, blocked func(reason string)) error {
	return s.home.Alarms.AwaitAlarms(ctx, targets, func(reason string) {
		s.Flush() // earlier messages must not wait for this one
		if blocked != nil {
			blocked(reason)
		}
	})
}

func (s *Session) send(ctx context.Context, t *route.Target, m *route.Message, w outbox.Waiter) error {
	o, err := s.home.Outboxes.Open(t.Group)
	if err == nil && o.Large(m.Content) {
		s.Flush() // earlier messages must not wait for this one
	}
	if err == nil {
		to := forward.ToTarget(m, t, s.home.nowMs)
		err = o.Enqueue(ctx, &to, w)
	}
	if errors.Is(err, outbox.ErrRelocated) {
		return s.sendSplit(ctx, t, m, w)
	}
	switch {
	case errors.Is(err, peer.ErrGroupGone): // the queue has just ended with its node
		if w.Confirm != nil {
			w.Confirm.Confirm(w.Tag, mq.Gone)
		}
	case errors.Is(err, outbox.ErrLeaderUnresponsive):
		w.Confirm.Confirm(w.Tag, mq.Rejected)
	case err != nil:
		return s.home.peers.ClientError(ctx, t.Group, err)
	default:
		s.touch(o)
	}
	return nil
}

// sendSplit sends a message to a target whose queues have moved since it was routed.
func (s *Session) sendSplit(ctx context.Context, t *route.Target, m *route.Message, w outbox.Waiter) error {
	if err := s.home.meta.AwaitNotified(ctx); err != nil { // otherwise the same outbox would refuse it again
		return err
	}
	parts, w := forward.Split(s.home.meta.View(), t, w)
	for i := range parts {
		if err := s.send(ctx, &parts[i], m, w); err != nil {
			return err
		}
	}
	return nil
}

// route returns the groups and queues that a message reaches, and its CC and BCC keys. It checks, in
// RabbitMQ's order, the user's permissions, the exchange, and the message's properties. Unless upToDate is
// set, the metadata leader must confirm that a mandatory message is unroutable.
func (s *Session) route(ctx context.Context, p *mq.Publish, upToDate bool) (t route.Result, more format.SenderKeys, err error) {
	v := s.home.meta.View()
	t, known := s.routes.get(v, p)
	if !known { // a cached route was admitted under this View
		if v, err = s.admit(ctx, v, string(exchangeOf(p))); err != nil {
			return t, more, err
		}
	}
	if more, err = s.checkPublish(v, p, known); err != nil {
		return t, more, err
	}
	if !known || len(more.Keys) > 0 {
		t, err = s.findRoute(v, p, more.Keys)
	}
	if err != nil || len(t.Targets) > 0 || upToDate || !p.Mandatory || isReply(p, more.Keys) {
		return t, more, err
	}
	if err := s.home.meta.ReadIndex(ctx); err != nil {
		return t, more, err
	}
	if v, err = s.admit(ctx, s.home.meta.View(), string(exchangeOf(p))); err != nil {
		return t, more, err
	}
	if more, err = s.checkPublish(v, p, false); err != nil {
		return t, more, err
	}
	t, err = s.findRoute(v, p, more.Keys)
	return t, more, err
}

// findRoute routes a message from its exchange, which must exist. more holds additional routing keys. The
// message must have passed its checks under v, because the route is cached, and a cache hit skips the checks
// of the exchange and the routing key.
func (s *Session) findRoute(v *meta.View, p *mq.Publish, more [][]byte) (route.Result, error) {
	x, key := v.Exchange(s.vhost, string(exchangeOf(p))), p.Content.RoutingKey()
	if p.Direct() {
		key = []byte(p.Mark.Queue)
	}
	var seed [16]byte // a link's retry must reach the queues that have its claim
	if p.Mark != nil {
		seed = p.Mark.Claim.Key
	}
	t, byKey, err := s.home.router.RouteSeeded(v, x, p.Content, append([][]byte{key}, more...), seed)
	if err != nil {
		return t, err
	}
	if byKey && len(more) == 0 {
		s.routes.put(v, p, t)
	}
	return t, nil
}

// priorityFlag returns queue.ExplicitPriority for a message that has the priority property.
func priorityFlag(c mq.Content) uint8 {
	if format.HasPriorityProperty(c) {
		return queue.ExplicitPriority
	}
	return 0
}
