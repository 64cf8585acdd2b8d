package session

import (
	"context"
	"errors"
	"slices"

	"warren/broker/outbox"
	"warren/broker/route"
	"warren/mq"
)

var errPostponed = errors.New("a queue of the message is blocked")

// awaitAdmission waits for alarms and for space. A block that begins during the second wait also stops the message, or
// each publisher that was waiting would still add one to the blocked queue. The caller calls done after the enqueue.
func (s *Session) awaitAdmission(ctx context.Context, targets []route.Target, p *mq.Publish, waiter alarmWaiter) (done func(), _ error) {
	isBlocked := func() bool {
		return s.home.Alarms.MayBlock() && len(targets) > 0 && s.home.Alarms.Reason(targets) != ""
	}
	for {
		if isBlocked() {
			if err := s.awaitUnblocked(ctx, targets, p, waiter); err != nil {
				return nil, err
			}
			if isBlocked() {
				return func() {}, nil // it was let through, and must not ask for that again
			}
		}

		done, mayHaveWaited := s.awaitSpace(ctx, targets, p)
		if !mayHaveWaited || !isBlocked() {
			return done, nil
		}
		done()
	}
}

// awaitUnblocked is awaitAlarms, but returns errPostponed for a blocked queue if the message allows that.
func (s *Session) awaitUnblocked(ctx context.Context, targets []route.Target, p *mq.Publish, waiter alarmWaiter) error {
	if !p.MayPostpone {
		return s.awaitAlarms(ctx, targets, p, waiter)
	}

	groups := make([]route.Target, len(targets))
	for i, t := range targets {
		groups[i].Group = t.Group
	}
	if err := s.awaitAlarms(ctx, groups, p, waiter); err != nil {
		return err
	}

	if s.home.Alarms.HasBlockedQueue(targets) {
		return errPostponed
	}
	return nil
}

// awaitSpace waits while an outbox is full. It leaves all failures to the enqueue.
func (s *Session) awaitSpace(ctx context.Context, targets []route.Target, p *mq.Publish) (done func(), mayHaveWaited bool) {
	w := outbox.Waiter{Confirm: p.Confirm, Unconfirmed: p.Unconfirmed}
	for _, t := range targets {
		o := s.home.Outboxes.Get(t.Group)
		switch {
		case o == nil || t.Fanout != route.NotSubscribed:
		case len(targets) == 1 && s.home.Outboxes.Large(p.Content): // with a second group, it could hold up the first
			s.Flush() // earlier messages must not wait for this one
			return o.AdmitLarge(ctx, int64(len(p.Content)), w), ctx.Err() == nil
		case o.AwaitSpace(ctx, w):
			mayHaveWaited = true
		}
	}
	return func() {}, mayHaveWaited
}

// awaitAlarms waits until no alarm or blocked queue stops a message for targets. waiter may be nil.
func (s *Session) awaitAlarms(ctx context.Context, targets []route.Target, p *mq.Publish, waiter alarmWaiter) error {
	alarms := s.home.Alarms
	reason := alarms.Reason(targets)
	if reason == "" {
		return nil
	}
	s.Flush() // earlier messages must not wait for this one
	if s.refusesBlocked {
		return s.refuseIfBlocked(ctx, targets)
	}
	if p.Waits != nil {
		p.Waits(reason)
	}
	kept, released := slices.Clone(targets), p.Released
	awaitEnd := func(ctx context.Context) error { return alarms.AwaitAlarmsOrRelease(ctx, kept, released) }
	if waiter == nil {
		return awaitEnd(ctx)
	}
	return waiter(ctx, awaitEnd)
}
