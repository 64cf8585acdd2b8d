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
	"warren/broker/route/loss"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/progress"
	"warren/mq"
	"warren/mq/format"
)

// Publish routes a message and puts it into the outbox of every group that it reaches. It waits for the routing lease,
// for alarms and for space in the outboxes, in this order.
func (s *Session) Publish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	return s.PublishWith(ctx, p, nil)
}

// alarmWaiter calls awaitEnd, or returns an error. It may keep awaitEnd, which does not refer to the message.
type alarmWaiter = func(ctx context.Context, awaitEnd func(context.Context) error) error

// PublishWith is like Publish, but leaves the wait for an alarm to waiter, unless that is nil. It returns an error of
// waiter unchanged, and has then had no effect.
func (s *Session) PublishWith(ctx context.Context, p *mq.Publish, waiter alarmWaiter) (mq.Outcome, error) {
	if !s.mayRoute() {
		held, err := s.awaitRoutingOrHold(ctx, p, waiter)
		switch {
		case errors.Is(err, metadata.ErrNoView):
			return mq.Rejected, nil
		case held || err != nil:
			return mq.Pending, err
		}
	}
	r, err := s.route(ctx, p)
	if err != nil {
		return 0, err
	}
	// The wait precedes all effects, because a caller may cancel it and publish the message again.
	done, err := s.awaitAdmission(ctx, r.Targets, p, waiter)
	switch {
	case errors.Is(err, errPostponed):
		return mq.Postponed, nil
	case err != nil:
		return 0, err
	}

	defer done()
	return s.enqueue(ctx, p, &r)
}

// TryPublish is like Publish, but returns mq.Postponed or mq.Throttled where that would wait.
func (s *Session) TryPublish(ctx context.Context, p *mq.Publish) (mq.Outcome, error) {
	if !s.mayRoute() {
		return s.outcomeWithoutLeader(), nil
	}
	var r routing
	err := s.routeLocally(p, &r)
	switch {
	case needsLeader(err):
		return s.outcomeWithoutLeader(), nil
	case err != nil:
		return 0, err
	case s.home.Alarms.HasBlockedQueue(r.Targets) && !s.home.Alarms.Blocks(r.Targets):
		return mq.Postponed, nil // the connection's other work goes on
	case s.wouldWait(p.Content, r.Targets):
		return mq.Throttled, nil
	}
	r.hasSpace = true
	return s.enqueue(ctx, p, &r)
}

// FindBlock returns why a message would wait for a blocked queue, or "", and a function that waits until it would not.
// It publishes nothing, and leaves all errors of the message to its publish.
func (s *Session) FindBlock(p mq.Publish) (reason string, awaitEnd func(context.Context) error) {
	alarms := s.home.Alarms
	if !alarms.Blocked.BlocksAny() {
		return "", nil
	}

	var r routing
	if s.routeLocally(&p, &r) != nil || !alarms.HasBlockedQueue(r.Targets) {
		return "", nil
	}
	targets := r.Targets
	return alarms.Reason(targets), func(ctx context.Context) error { return alarms.AwaitAlarms(ctx, targets, func(string) {}) }
}

// IsBlocked reports whether a queue is blocked.
func (s *Session) IsBlocked(id mq.QueueID) bool { return s.home.Alarms.Blocked.Blocks(id) }

// outcomeWithoutLeader returns the outcome of a message that TryPublish cannot route. Its queues are unknown, so any
// alarm may block it.
func (s *Session) outcomeWithoutLeader() mq.Outcome {
	if s.home.Alarms.Raised() {
		return mq.Throttled
	}
	return mq.Postponed
}

// mayRoute reports whether the session may route a message now.
func (s *Session) mayRoute() bool {
	return s.home.meta.Lease.CheckAndKeepAlive() && !s.unrouted.nonEmpty.Load()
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

// enqueue passes a routed message to its outboxes.
func (s *Session) enqueue(ctx context.Context, p *mq.Publish, r *routing) (mq.Outcome, error) {
	targets, senderKeys := r.Targets, r.senderKeys
	withBCC := p.Content
	p.Content = senderKeys.Strip(withBCC)
	traced, isDirectReply := s.observePublish(&r.Result, p), isReply(p, senderKeys.Keys)
	if isDirectReply {
		if sent, err := s.home.Replies.Send(ctx, s.vhost, p.Content, senderKeys.Keys); err != nil {
			return 0, err
		} else if sent && len(targets) == 0 {
			return mq.Confirmed, nil
		}
	}
	if len(targets) == 0 {
		s.observeUnroutable(p)
		return mq.Unroutable, nil
	}
	// The stored message keeps its BCC keys, which route it after a delay, or as a dead letter.
	m := route.Message{Content: withBCC, Flags: priorityFlag(p.Content), Priority: p.Priority, TTLMs: p.ExpirationMs, Claim: s.claimOf(p)}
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
		if len(targets[i].Windows) > 0 {
			m.NowMs = s.home.nowMs()
		}
		if err := s.sendToTarget(ctx, &targets[i], &m, w, r.hasSpace); err != nil {
			return 0, err
		}
	}
	if historyOnly {
		return mq.Unroutable, nil
	}
	p.Copied = !traced && !isDirectReply && !mayReturnLater // otherwise the content is retained
	return mq.Pending, nil
}

// wouldWait reports whether an alarm or an outbox would delay a message.
func (s *Session) wouldWait(c mq.Content, targets []route.Target) bool {
	h := s.home
	if len(targets) > 0 && (h.Outboxes.Large(c) || h.Alarms.Blocks(targets)) {
		return true
	}
	for i := range targets {
		if !h.Outboxes.HasSpace(targets[i].Group, targets[i].Queues) {
			return true
		}
	}
	return false
}

// observePublish shows a routed message to the statistics, the live tails and the firehose. It reports whether the
// firehose retains the content.
func (s *Session) observePublish(routed *route.Result, p *mq.Publish) (traced bool) {
	s.exchanges.Count(s.home.Exchanges, s.vhost, exchangeOf(p), routed.Targets)
	if s.home.Tails.Active() {
		s.home.Tails.OfferRouted(routed, p.Content)
	}
	if traced = s.traced.Load(); traced {
		s.home.tracer.Trace(traceEvent{VHost: s.vhost, User: s.user, Origin: p.Origin, Targets: routed.Targets, Content: p.Content})
	}
	return traced
}

// observeUnroutable follows observePublish for a message that reaches no queue.
func (s *Session) observeUnroutable(p *mq.Publish) {
	s.exchanges.CountUnroutable(p)
	subject := loss.Subject{VHost: s.vhost, Name: string(exchangeOf(p)), IsExchange: true, Reason: loss.Unroutable}
	if p.Mandatory {
		subject.Reason = loss.Returned
	}
	s.home.losses.AddMessage(subject, p.Content)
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
		msg.Publisher, msg.Admitted = s.conn, admitted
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

// priorityFlag returns queue.ExplicitPriority for a message that has the priority property.
func priorityFlag(c mq.Content) uint8 {
	if format.HasPriorityProperty(c) {
		return queue.ExplicitPriority
	}
	return 0
}
