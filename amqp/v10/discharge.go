package v10

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/mq"
	"warren/mq/amqp10/codec"
)

// actionDischarge names a coordinator's request in the log and the audit trail.
const actionDischarge = "discharge"

// The causes for which the handler lets a commit roll back.
var (
	errDeliveryLost = wire.Errorf(wire.TransactionRollback, "a delivery that it settles has timed out, has lost its link, or was already settled")
	errMessageLost  = wire.Errorf(wire.TransactionRollback, "one of its messages is incomplete, or arrived on a link that was detached")
)

// prepare checks that the transaction is complete, and takes the deliveries with a provisional outcome from their
// sessions. It runs on the handler.
func (t *transaction) prepare() {
	if t.transferCount != t.publishes.Len() {
		t.fail(errMessageLost)
	}
	out := t.coordinator.conn.out
	out.Lock()
	defer out.Unlock()
	for key, outcome := range t.provisional {
		if _, ok := key.session.deliveries.unsettled.Get(key.id); !ok && outcome.verdict.Removes() {
			t.fail(errDeliveryLost)
		}
	}
	if t.failure != nil {
		return
	}
	for _, key := range slices.SortedFunc(maps.Keys(t.provisional), compareDeliveries) {
		key.session.deliveries.unsettled.TakeFunc(key.id, key.id, func(id uint64, h mq.Held, k *consumerLink) bool {
			outcome := t.provisional[key]
			t.take(h, k, outcome)
			t.addAnswer(key, outcome.verdict)
			return true
		})
	}
}

func compareDeliveries(a, b deliveryKey) int {
	return cmp.Or(cmp.Compare(a.session.number, b.session.number), cmp.Compare(a.id, b.id))
}

// addAnswer records that the server must settle a delivery after the commit.
func (t *transaction) addAnswer(key deliveryKey, v mq.Verdict) {
	outcome := wire.State{Kind: wire.Released}
	switch v {
	case mq.Ack:
		outcome.Kind = wire.Accepted
	case mq.Discard:
		outcome.Kind = wire.Rejected
	case mq.Fail:
		outcome = wire.State{Kind: wire.Modified, DeliveryFailed: true}
	}
	if n := len(t.answers); n > 0 {
		if last := &t.answers[n-1]; last.session == key.session && last.last+1 == key.id && last.outcome.Kind == outcome.Kind {
			last.last = key.id
			return
		}
	}
	t.answers = append(t.answers, settlementAnswer{key.session, key.id, key.id, outcome})
}

// commit applies the transaction, and returns once all of it is replicated. After an error, its deliveries are
// back in their queues, unless the broker has taken their outcomes.
//
// The error has the condition amqp:transaction:rollback if the transaction has certainly had no effect, and
// otherwise amqp:internal-error.
func (t *transaction) commit(ctx context.Context) error {
	err, inDoubt := t.failure, false
	if err == nil {
		inDoubt, err = t.apply(ctx)
	}
	result := mq.Confirmed
	if err != nil {
		result = mq.Rejected
		t.rollBack(mq.Fail)
	} else {
		t.discard()
	}
	for i := range t.answers {
		t.answers[i].Confirm(0, result)
	}
	if err == nil {
		return nil
	}
	cause := t.coordinator.conn.toWireError(err, actionDischarge)
	if inDoubt {
		return wire.Errorf(wire.InternalError, "the commit has failed, and may have taken effect in part or in full: %s", cause.Description)
	}
	return wire.Errorf(wire.TransactionRollback, "the transaction was rolled back: %s", cause.Description)
}

// apply passes the transaction to the broker. inDoubt is set if a part of it may have taken effect.
func (t *transaction) apply(ctx context.Context) (inDoubt bool, err error) {
	for drained := range t.backlogs {
		select {
		case <-drained:
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	atomic, routed, settled := mq.NeedsAtomicCommit(t.settlements), false, false
	err = t.publishes.CommitAndWait(ctx, frontend.CommitSpec{
		Settlements: t.settlements,
		OnPublished: func(p *mq.Publish, outcome mq.Outcome) error {
			if outcome == mq.Unroutable && p.Mandatory {
				return mq.Errorf(mq.NotFound, "no queue '%s' in vhost '%s'", p.Content.RoutingKey(), t.coordinator.conn.VHost())
			}
			routed = routed || outcome != mq.Unroutable
			return nil
		},
		ClientLeaves: t.coordinator.clientLeft.Load,
		OnSettled:    func() { settled, t.settlements = true, nil },
	})
	// The broker's refusals are definite. After a timeout or a failure, some queues may have a message.
	e, ok := errors.AsType[*mq.Error](err)
	return settled || routed && !atomic || !ok || e.Code == mq.InternalError, err
}

// rollbackAnnotation marks a message that a rollback has requeued.
const rollbackAnnotation = "x-opt-rolled-back"

// rollBack drops the transaction's messages, and requeues the deliveries that it has taken. They are back in
// position before their queue learns of the client's next credit.
func (t *transaction) rollBack(v mq.Verdict) {
	t.discard()
	all := mq.Settlement{Verdict: v, Redeliver: true, Ending: mq.Interrupted}
	for _, s := range t.settlements {
		all.Held = append(all.Held, s.Held...)
	}
	if len(all.Held) == 0 {
		return
	}
	all.Annotations = codec.AppendBool(codec.AppendSymbol(nil, rollbackAnnotation), true)
	k := t.coordinator
	k.session.channel.CountSettled(v, len(all.Held))
	if err := k.conn.broker.Settle(context.WithoutCancel(k.ctx), all); err != nil {
		k.conn.Log.Warn("failed to requeue a transaction's deliveries", "err", err)
	}
	k.conn.broker.Flush()
}
