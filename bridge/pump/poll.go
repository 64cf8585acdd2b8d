package pump

import (
	"context"
	"strings"
	"time"

	"warren/amqp/client"
	"warren/mq"
)

// The bounds of the wait after a get has found the queue empty.
const (
	getDelayMin = 10 * time.Millisecond
	getDelayMax = 500 * time.Millisecond
)

// getMessage fetches one message, if the pump has credit for it. See Config.Poll.
func (p *pump) getMessage() {
	s := &p.source
	if s.requestInFlight || !s.active || s.getTimer != nil || p.unsettledCount() >= int(p.Prefetch) || p.ends.Source.Congested() {
		return
	}
	var found bool
	p.startCall(&s.requestInFlight, func(ctx context.Context) (err error) {
		found, err = s.ch.Get(ctx, p.Queue)
		return sourceError(err)
	}, func() {
		if s.established = true; found {
			s.getDelay = 0
			return
		}
		s.getDelay = min(max(2*s.getDelay, getDelayMin), getDelayMax)
		s.getTimer = time.After(s.getDelay)
	})
}

// IsAutoDelete reports whether an existing queue is auto-delete, and whether the broker refused the given
// declaration. AMQP reveals the flag only by refusing a declaration that differs: brokers compare durable,
// auto-delete and the arguments, in that order. If the user may not declare the queue, it counts as
// auto-delete, because consuming from it could then destroy it.
func IsAutoDelete(ctx context.Context, c *client.Conn, declaration mq.QueueDeclare) (autoDelete, refused bool, _ error) {
	differsIn := func(err error, property string) bool {
		return HasCode(err, mq.PreconditionFailed) && strings.Contains(err.Error(), "inequivalent arg '"+property+"'")
	}
	_, err := Change(ctx, c, declaration)
	refused = err != nil
	if differsIn(err, "durable") {
		declaration.Durable = !declaration.Durable
		_, err = Change(ctx, c, declaration)
	}
	if differsIn(err, "auto_delete") {
		return !declaration.AutoDelete, refused, nil
	}
	if HasCode(err, mq.AccessRefused) {
		return true, refused, nil
	}
	if HasCode(err, mq.PreconditionFailed) {
		err = nil
	}
	return declaration.AutoDelete, refused, err
}
