package session

import (
	"context"
	"errors"
	"sync"

	"warren/broker/metadata"
	"warren/broker/outbox"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// routeCacheMax is how many routes a session keeps.
const routeCacheMax = 1024

// routeCache keeps where a session's messages went, for as long as the
// metadata does not change.
type routeCache struct {
	mu    sync.Mutex
	view  *meta.View
	known map[string][]route.Target // by keyOf
	key   []byte                    // scratch
}

func (c *routeCache) get(v *meta.View, m mq.Content) ([]route.Target, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.view != v {
		c.view, c.known = v, nil
		return nil, false
	}
	t, ok := c.known[string(c.keyOf(m))]
	return t, ok
}

// keyOf joins the exchange and the routing key of a message. Both may contain any byte, so the
// exchange's length separates them. Runs with mu held; the result is valid until the next call.
func (c *routeCache) keyOf(m mq.Content) []byte {
	c.key = append(fields.AppendBytes(c.key[:0], m.Exchange()), m.RoutingKey()...)
	return c.key
}

// forget has every route looked up again, and with it whether the user may publish there.
func (c *routeCache) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.view, c.known = nil, nil
}

func (c *routeCache) put(v *meta.View, m mq.Content, t []route.Target) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.view != v {
		return
	}
	if len(c.known) >= routeCacheMax || c.known == nil {
		c.known = map[string][]route.Target{}
	}
	c.known[string(c.keyOf(m))] = t
}

// Publish routes a message and puts it into the outbox of every group that it
// reaches.
func (s *Session) Publish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	o, sure, err := s.mayPublish(ctx, p)
	if err != nil || o != mq.Pending {
		return o, err
	}
	targets, more, err := s.route(ctx, p, sure)
	if err != nil {
		return 0, err
	}
	s.countPublish(p.Content.Exchange(), targets)
	whole := p.Content
	p.Content = more.Strip(whole)
	traced, replies := s.traced.Load(), hasReplyKey(p.Content, more.Keys)
	if traced {
		s.traceIn(p.Content, targets)
	}
	if replies {
		if sent, err := s.sendReplies(ctx, p.Content, more.Keys); err != nil {
			return 0, err
		} else if sent && len(targets) == 0 {
			return mq.Confirmed, nil
		}
	}
	if len(targets) == 0 {
		return mq.Unroutable, nil
	}
	if s.home.alarms.any.Load() {
		if err := s.awaitAlarms(ctx, targets, p.Waits); err != nil {
			return 0, err
		}
	}
	m := route.Message{Flags: priorityFlag(p.Content), Priority: p.Priority, TTLMs: p.ExpirationMs}
	if p.Persistent {
		m.Flags |= queue.Persistent
	}
	w := outbox.Waiter{Confirm: p.Confirm, Tag: p.Tag}
	nowhere := route.HistoryOnly(targets)
	if nowhere {
		w = outbox.Waiter{} // kept for later, but nobody gets it now
	}
	if len(targets) > 1 && w.Confirm != nil {
		w = outbox.Join(len(targets), w)
	}
	for i := range targets {
		if m.Content = p.Content; len(whole) != len(p.Content) && (targets[i].KeepMs > 0 || s.home.meta.View().Level() >= meta.LevelBlindKeys) {
			m.Content = whole // its blind keys route it again after a delay, or as a dead letter
		}
		if len(targets[i].Windows) > 0 {
			m.NowMs = s.home.nowMs()
		}
		if err := s.send(ctx, &targets[i], &m, w); err != nil {
			return 0, err
		}
	}
	if nowhere {
		return mq.Unroutable, nil
	}
	p.Copied = !traced && !replies // these two use it later
	return mq.Pending, nil
}

func (s *Session) send(ctx context.Context, t *route.Target, m *route.Message, w outbox.Waiter) error {
	o, err := s.home.outbox(t.Group)
	if err == nil && o.Large(m.Content) {
		s.Flush() // what came before must not wait for this one
	}
	if err == nil {
		to := toTarget(m, t, s.home.nowMs)
		err = o.Enqueue(ctx, &to, w)
	}
	if errors.Is(err, outbox.ErrElsewhere) {
		return s.sendSplit(ctx, t, m, w)
	}
	switch {
	case errors.Is(err, peer.ErrGroupGone): // the node that held the queue ended a moment ago, and the queue with it
		if w.Confirm != nil {
			w.Confirm.Confirm(w.Tag, mq.Gone)
		}
	case errors.Is(err, outbox.ErrSilent):
		w.Confirm.Confirm(w.Tag, mq.Rejected)
	case err != nil:
		return s.home.peers.Explain(ctx, t.Group, err)
	default:
		s.touch(o)
	}
	return nil
}

// route answers the groups and queues that a message reaches, and the routing
// keys that its sender added. It checks, in RabbitMQ's order, what the user may
// do, the exchange, and what the message says of itself. If this node's View is
// not sure, that a message that is to be returned reaches nothing is confirmed
// with the metadata leader.
func (s *Session) route(ctx context.Context, p *mq.Publish, sure bool) (t []route.Target, more route.SenderKeys, err error) {
	v := s.home.meta.View()
	t, known := s.routes.get(v, p.Content)
	if !known { // else it was admitted as of this very View
		if v, err = s.admit(ctx, v, string(p.Content.Exchange())); err != nil {
			return nil, more, err
		}
	}
	if more, err = s.checkPublish(v, p, known); err != nil {
		return nil, more, err
	}
	if !known || len(more.Keys) > 0 {
		t, err = s.lookUp(v, p.Content, more.Keys)
	}
	if err != nil || len(t) > 0 || sure || !p.Mandatory || hasReplyKey(p.Content, more.Keys) {
		return t, more, err
	}
	if err := s.home.meta.ReadIndex(ctx); err != nil {
		return nil, more, err
	}
	if v, err = s.admit(ctx, s.home.meta.View(), string(p.Content.Exchange())); err != nil {
		return nil, more, err
	}
	if more, err = s.checkPublish(v, p, false); err != nil {
		return nil, more, err
	}
	t, err = s.lookUp(v, p.Content, more.Keys)
	return t, more, err
}

// lookUp walks from an exchange that is there. more are routing keys beside the message's own.
// The message has passed its checks as of v: a cached route stands for those of exchange and key.
func (s *Session) lookUp(v *meta.View, m mq.Content, more [][]byte) ([]route.Target, error) {
	x := v.Exchange(s.vhost, string(m.Exchange()))
	t, byKey, err := s.home.router.Route(v, x, m, append([][]byte{m.RoutingKey()}, more...))
	if err != nil {
		return nil, err
	}
	if byKey && len(more) == 0 {
		s.routes.put(v, m, t)
	}
	return t, nil
}

// checkSize checks a message against what its way to its queues can take.
func (h *Home) checkSize(c mq.Content) error {
	if len(c) > outbox.WholeBytesMax && h.meta.View().Level() < meta.LevelParts {
		return mq.Errorf(mq.PreconditionFailed, "message size %d is larger than configured max size %d", len(c.Body()), outbox.WholeBytesMax)
	}
	return nil
}

// toTarget is a message as it goes to one of its targets.
func toTarget(m *route.Message, t *route.Target, nowMs func() int64) outbox.Message {
	windows := t.Windows
	if len(windows) == 0 {
		windows = m.Windows
	} else if len(m.Windows) > 0 {
		windows = append(windows[:len(windows):len(windows)], m.Windows...)
	}
	return outbox.Message{
		Queues: t.Queues, Flags: m.Flags | t.Flags, Priority: m.Priority, ExpiryMs: m.Expiry(t, nowMs),
		Content: m.Content, Windows: windows, NowMs: m.NowMs, Identity: m.Receipt.Identity(t.Queues),
	}
}

// mayPublish is MayRoute for a client's message. It is mq.Pending if that may be
// routed, and otherwise what becomes of it.
func (s *Session) mayPublish(ctx context.Context, p *mq.Publish) (o mq.Outcome, sure bool, err error) {
	if ok, sure := s.home.meta.Lease.Use(); ok {
		return mq.Pending, sure, nil
	}
	if p.Prompt && !s.home.alarms.any.Load() { // an alarm holds the connection as a whole
		return mq.Postponed, false, nil
	}
	s.Flush() // what came before must not wait for this one
	switch err := s.home.meta.Lease.Await(ctx); {
	case errors.Is(err, metadata.ErrNoView):
		return mq.Rejected, false, nil
	case err != nil:
		return 0, false, err
	}
	return mq.Pending, true, nil
}

// priorityFlag looks for the priority in a message's property flags: bit 11
// of the first word (AMQP 0-9-1 §4.2.6.1).
func priorityFlag(c mq.Content) uint8 {
	if p := c.Properties(); len(p) > 0 && p[0]&0x08 != 0 {
		return queue.StatesPriority
	}
	return 0
}
