package session

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"warren/broker/metadata"
	"warren/broker/outbox"
	"warren/broker/outbox/forward"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/progress"
	"warren/mq"
	"warren/mq/format"
	"warren/mq/mqtt"
)

// Publish routes a message and puts it into the outbox of every group that it
// reaches.
func (s *Session) Publish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	leaseValid, upToDate := s.home.meta.Lease.CheckAndKeepAlive()
	switch {
	case leaseValid && !s.unrouted.nonEmpty.Load():
		return s.publish(ctx, p, upToDate, true)
	case p.NoWait, p.Prompt && !s.home.Alarms.Raised(): // an alarm blocks the whole connection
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
	if s.unrouted.nonEmpty.Load() {
		if err := s.home.meta.Lease.Await(ctx); err != nil {
			return err
		}
		limited, cancel := progress.WithTimeout(ctx, peer.ResponseTimeout)
		defer cancel()
		if s.unrouted.awaitEmpty(limited) != nil {
			return cmp.Or(ctx.Err(), metadata.ErrNoView)
		}
	}
	return s.home.meta.Lease.Await(ctx)
}

// publish routes and enqueues a message once the node may route. upToDate is the second result of
// ViewLease.CheckAndKeepAlive; see route. If blockable is false, alarms do not delay the message.
func (s *Session) publish(ctx context.Context, p *mq.Publish, upToDate, blockable bool) (mq.Outcome, error) {
	routed, senderKeys, err := s.route(ctx, p, upToDate)
	if err == errWouldWait || err == nil && p.NoWait && s.wouldWait(p.Content, routed.Targets) {
		return mq.Postponed, nil
	} else if err != nil {
		return 0, err
	}
	targets := routed.Targets
	// The wait precedes all effects, because a caller may cancel it and publish the message again.
	if blockable && !p.NoWait && s.home.Alarms.Raised() && len(targets) > 0 {
		if err := s.awaitAlarms(ctx, targets, p.Waits); err != nil {
			return 0, err
		}
	}
	withBCC := p.Content
	p.Content = senderKeys.Strip(withBCC)
	traced, isDirectReply := s.observePublish(&routed, p), isReply(p, senderKeys.Keys)
	if isDirectReply {
		if sent, err := s.home.Replies.Send(ctx, s.vhost, p.Content, senderKeys.Keys); err != nil {
			return 0, err
		} else if sent && len(targets) == 0 {
			return mq.Confirmed, nil
		}
	}
	if len(targets) == 0 {
		s.exchanges.CountUnroutable(exchangeOf(p), p.Mandatory)
		return mq.Unroutable, nil
	}
	m := route.Message{Flags: priorityFlag(p.Content), Priority: p.Priority, TTLMs: p.ExpirationMs, Claim: s.claimOf(p)}
	if p.Mark != nil && len(targets) == 1 && len(targets[0].Queues) == 1 && s.home.meta.View().Level() < meta.LevelClosing {
		m.Flags |= queue.RefuseIfDeleted
	}
	if p.Persistent {
		m.Flags |= queue.Persistent
	}
	if s.trustsDeaths != nil && s.trustsDeaths(p.Content) {
		m.Flags |= queue.TrustedDeathHeaders
	}
	w := outbox.Waiter{Confirm: p.Confirm, Tag: p.Tag, Unconfirmed: p.Unconfirmed, IfDeleted: outcomeIfDeleted(p)}
	historyOnly := route.HistoryOnly(targets)
	if historyOnly {
		w = outbox.Waiter{} // retained in a history, but still unroutable
	}
	mayReturnLater := w.IfDeleted == outbox.ReturnIfDeleted && w.Confirm != nil && s.home.Outboxes.Large(withBCC)
	if mayReturnLater {
		w = outbox.Retain(p.Content, w)
	}
	if len(targets) > 1 && w.Confirm != nil {
		w = outbox.Join(len(targets), w)
	}
	for i := range targets {
		m.Content = p.Content
		if len(withBCC) != len(p.Content) && (targets[i].KeepMs > 0 || s.home.meta.View().Level() >= meta.LevelBCC) {
			m.Content = withBCC // its BCC keys are needed to route it after a delay, or as a dead letter
		}
		if len(targets[i].Windows) > 0 {
			m.NowMs = s.home.nowMs()
		}
		if err := s.sendToTarget(ctx, &targets[i], &m, w, p.NoWait); err != nil {
			return 0, err
		}
	}
	if historyOnly {
		return mq.Unroutable, nil
	}
	p.Copied = !traced && !isDirectReply && !mayReturnLater // otherwise the content is retained
	return mq.Pending, nil
}

// errWouldWait means that routing a message with NoWait needs the metadata leader.
var errWouldWait = errors.New("the publish would wait")

// wouldWait reports whether an alarm or an outbox would delay a message.
func (s *Session) wouldWait(c mq.Content, targets []route.Target) bool {
	h := s.home
	if len(targets) > 0 && (h.Outboxes.Large(c) || h.Alarms.Raised() && h.Alarms.Blocks(targets)) {
		return true
	}
	return slices.ContainsFunc(targets, func(t route.Target) bool { return !h.Outboxes.HasSpace(t.Group, t.Queues) })
}

// observePublish shows a routed message to the statistics, the live tails and the firehose. It reports whether the
// firehose retains the content.
func (s *Session) observePublish(routed *route.Result, p *mq.Publish) (traced bool) {
	s.exchanges.Count(s.home.Exchanges, s.vhost, exchangeOf(p), routed.Targets)
	if s.home.Tails.Active() {
		s.home.Tails.OfferRouted(routed, p.Content)
	}
	if traced = s.traced.Load(); traced {
		s.home.tracer.Trace(traceEvent{VHost: s.vhost, User: s.user, Targets: routed.Targets, Content: p.Content})
	}
	return traced
}

func outcomeIfDeleted(p *mq.Publish) outbox.IfDeleted {
	switch {
	case p.Mark != nil: // a link keeps the message at its source
		return outbox.RefuseIfDeleted
	case p.Mandatory:
		return outbox.ReturnIfDeleted
	}
	return outbox.ConfirmIfDeleted
}

// awaitAlarms waits until no alarm blocks a message for targets. onBlocked may be nil.
func (s *Session) awaitAlarms(ctx context.Context, targets []route.Target, onBlocked func(reason string)) error {
	return s.home.Alarms.AwaitAlarms(ctx, targets, func(reason string) {
		s.Flush() // earlier messages must not wait for this one
		if onBlocked != nil {
			onBlocked(reason)
		}
	})
}

// sendToTarget adds a message to the outbox of a target. For admitted, see outbox.Message.
func (s *Session) sendToTarget(ctx context.Context, t *route.Target, m *route.Message, w outbox.Waiter, admitted bool) error {
	if isLossy(t, m) {
		return s.sendLossy(ctx, t, m, w, admitted)
	}
	w.ConfirmIfGone = t.Fanout != route.NotSubscribed
	o, err := s.home.Outboxes.Open(t.Group)
	if err == nil && s.home.Outboxes.Large(m.Content) {
		s.Flush() // earlier messages must not wait for this one
	}
	if err == nil {
		msg := forward.ToTarget(m, t, s.home.nowMs)
		msg.Admitted = admitted
		err = o.Enqueue(ctx, &msg, w)
	}
	if errors.Is(err, outbox.ErrRelocated) || errors.Is(err, peer.ErrGroupGone) && anyQueueMoved(s.home.meta.View(), t) {
		return s.sendSplit(ctx, t, m, w)
	}
	switch {
	case errors.Is(err, peer.ErrGroupGone): // the queue has just ended with its node
		w.Notify(mq.Gone)
	case errors.Is(err, outbox.ErrLeaderUnresponsive):
		w.Confirm.Confirm(w.Tag, mq.Rejected)
	case err != nil:
		return s.home.peers.ClientError(ctx, t.Group, err)
	default:
		s.markForFlush(o)
	}
	return nil
}

// anyQueueMoved reports whether one of a target's queues is in another group in v.
func anyQueueMoved(v *meta.View, t *route.Target) bool {
	for _, id := range t.Queues {
		if q := v.QueueByID(id); q != nil && q.Group != t.Group {
			return true
		}
	}
	return false
}

// sendSplit sends a message to a target whose queues have moved since it was routed.
func (s *Session) sendSplit(ctx context.Context, t *route.Target, m *route.Message, w outbox.Waiter) error {
	if err := s.home.meta.AwaitNotified(ctx); err != nil { // otherwise the same outbox would refuse it again
		return err
	}
	parts, _ := forward.Split(s.home.meta.View(), t)
	switch {
	case w.Confirm == nil:
	case len(parts) == 0:
		w.Refuse(outbox.AllClosed(), slices.Clone(m.Content))
	case len(parts) > 1:
		w = outbox.Join(len(parts), w)
	}
	for i := range parts {
		if err := s.sendToTarget(ctx, &parts[i], m, w, false); err != nil {
			return err
		}
	}
	return nil
}

// route returns the groups and queues that a message reaches, and its CC and BCC keys. It checks, in
// RabbitMQ's order, the user's permissions, the exchange, and the message's properties. Unless upToDate is
// set, the metadata leader must confirm that a mandatory message is unroutable.
func (s *Session) route(ctx context.Context, p *mq.Publish, upToDate bool) (result route.Result, senderKeys format.SenderKeys, err error) {
	if !p.MQTT {
		p.Content = mqtt.WithoutHeader(p.Content)
	}
	v, resets := s.home.meta.View(), s.routes.resets.Load()
	result, cached := s.routes.get(v, p)
	if !cached { // a cached route has passed checkExchange under the same rules
		if p.NoWait && v.Exchange(s.vhost, string(exchangeOf(p))) == nil {
			return result, senderKeys, errWouldWait
		}
		if v, err = s.checkExchange(ctx, v, string(exchangeOf(p))); err != nil {
			return result, senderKeys, err
		}
	}
	if senderKeys, err = s.checkPublish(v, p, cached); err != nil {
		return result, senderKeys, err
	}
	if !cached || len(senderKeys.Keys) > 0 {
		result, err = s.findRoute(v, resets, p, senderKeys.Keys)
	}
	if err != nil || len(result.Targets) > 0 || upToDate || !p.Mandatory || isReply(p, senderKeys.Keys) {
		return result, senderKeys, err
	}
	if p.NoWait {
		return result, senderKeys, errWouldWait
	}
	if err := s.home.meta.ReadIndex(ctx); err != nil {
		return result, senderKeys, err
	}
	if v, err = s.checkExchange(ctx, s.home.meta.View(), string(exchangeOf(p))); err != nil {
		return result, senderKeys, err
	}
	if senderKeys, err = s.checkPublish(v, p, false); err != nil {
		return result, senderKeys, err
	}
	result, err = s.findRoute(v, resets, p, senderKeys.Keys)
	return result, senderKeys, err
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

// priorityFlag returns queue.ExplicitPriority for a message that has the priority property.
func priorityFlag(c mq.Content) uint8 {
	if format.HasPriorityProperty(c) {
		return queue.ExplicitPriority
	}
	return 0
}
