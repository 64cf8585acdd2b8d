package unlogged

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// Propose executes operations outside the log if it can. Otherwise it calls commit, once the log has every
// unlogged change that the operations depend on. In both cases they are visible on all nodes when it succeeds.
func (o *Overlay) Propose(ctx context.Context, ops []meta.Op, commit func() ([]meta.Result, error)) (_ []meta.Result, err error) {
	if len(ops) == 0 { // the caller waits for earlier changes
		if err := o.AwaitVisible(ctx); err != nil {
			return nil, err
		}
		return commit()
	}
	if results, err := o.tryUnlogged(ctx, ops); results != nil || err != nil {
		return results, err
	}
	if slices.ContainsFunc(ops, deletesUnusedExchange) {
		o.addExchangeDeletions(1)
		defer func() { o.endExchangeDeletion(err) }()
	}
	if err := o.awaitReleases(ctx, o.dependencies(ops)); err != nil {
		return nil, err
	}
	return commit()
}

func deletesUnusedExchange(op meta.Op) bool {
	deletion, ok := op.(meta.ExchangeDelete)
	return ok && deletion.IfUnused
}

func (o *Overlay) addExchangeDeletions(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.exchangeDeletions += n
}

// endExchangeDeletion accepts bindings again. After an error, the deletion may still be on its way to the log.
func (o *Overlay) endExchangeDeletion(err error) {
	if err != nil {
		time.AfterFunc(peer.ChangeWait, func() { o.addExchangeDeletions(-1) })
		return
	}
	o.addExchangeDeletions(-1)
}

// mayBeUnlogged reports whether a queue ends with its connection, and needs no agreement on its name. A client could learn
// the name from one node, and log a queue of that name through another. The unlogged declaration is then void on all nodes.
func (o *Overlay) mayBeUnlogged(ctx context.Context, d meta.QueueDeclare) bool {
	hasReservedName := strings.HasPrefix(d.Name, meta.GeneratedPrefix+"-")
	hasRandomName := mq.HasRandomName(ctx) && o.view().Level() >= meta.LevelUnloggedNames
	return d.Exclusive && (hasReservedName || hasRandomName)
}

// tryUnlogged returns no results and no error if the operations must be logged.
func (o *Overlay) tryUnlogged(ctx context.Context, ops []meta.Op) ([]meta.Result, error) {
	declare, declares := ops[0].(meta.QueueDeclare)
	if declares = declares && len(ops) == 1 && o.mayBeUnlogged(ctx, declare); declares {
		if err := o.awaitReservation(ctx, declare.Owner); err != nil {
			return nil, err
		}
	} else if _, unlogged := o.view().ReservationOf(queueOf(o.view(), ops[0])); !unlogged {
		return nil, nil
	}
	author, _ := mq.AuthorOf(ctx)
	o.mu.Lock()
	own, results := o.own, o.sendAllLocked(ops, author.User)
	acked := own.lastUnacked()
	o.mu.Unlock()
	if results == nil {
		return nil, nil
	}
	logged, err := o.awaitAcks(ctx, own, acked)
	if err != nil || logged && o.isVoid(own, ops[0]) { // the log then gives the reason
		return nil, err
	}
	return results, nil
}

// isVoid reports whether the queue that op has created is missing, or the Release has not logged its binding. A
// binding that was deleted after the Release has taken effect, and may have routed messages.
func (o *Overlay) isVoid(own *reservation, op meta.Op) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch op := op.(type) {
	case meta.QueueDeclare:
		q := o.view().Queue(op.VHost, op.Name)
		return q == nil || q.Owner != op.Owner || q.OwnerConn != op.OwnerConn
	case meta.Bind:
		return !cmp.Or(own.atRelease, o.view()).HasBinding(op.Binding)
	}
	return false
}

// awaitReservation waits until this node has a usable reservation, or cannot get one now.
func (o *Overlay) awaitReservation(ctx context.Context, owner mq.IncarnationID) error {
	for {
		o.mu.Lock()
		if o.own == nil {
			o.beginLocked(owner)
		}
		var next <-chan struct{}
		switch own := o.own; {
		case own == nil:
		case own.isEnding:
			next = own.released
		case own.First == 0:
			next = own.begun
		}
		o.mu.Unlock()
		if next == nil {
			return nil
		}
		select {
		case <-next:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// sendAllLocked applies and sends one operation, or several deletions. It returns nil if they must be logged.
func (o *Overlay) sendAllLocked(ops []meta.Op, author string) (results []meta.Result) {
	own, v := o.own, o.view()
	if own == nil || own.First == 0 {
		return nil
	}
	changes := make([]meta.Unlogged, len(ops))
	for i, op := range ops {
		_, declares := op.(meta.QueueDeclare)
		_, deletes := op.(meta.QueueDelete)
		switch q := queueOf(v, op); {
		case len(ops) > 1 && !deletes:
			return nil
		case declares:
			changes[i] = meta.Unlogged{Queue: own.First + mq.QueueID(own.declared), Op: op}
			own.declared++
		case q != nil && own.Has(q.ID):
			changes[i] = meta.Unlogged{Queue: q.ID, Op: op}
		default:
			return nil
		}
	}
	for _, c := range changes {
		result, ok := o.sendLocked(own, c, author)
		if !ok { // any earlier ones were deletions, which may be repeated
			return nil
		}
		results = append(results, result)
	}
	if own.declared >= meta.ReservedIDs {
		own.end()
	}
	return results
}

// queueOf returns the existing queue that op changes, or nil. It must know every operation that can change an
// exclusive queue.
func queueOf(v *meta.View, op meta.Op) *meta.Queue {
	var b meta.Binding
	switch op := op.(type) {
	case meta.QueueDelete:
		if op.IfID != 0 {
			return v.QueueByID(op.IfID)
		}
		return v.Queue(op.VHost, op.Name)
	case meta.QueuePause:
		return v.Queue(op.VHost, op.Name)
	case meta.Bind:
		b = op.Binding
	case meta.Unbind:
		b = op.Binding
	default:
		return nil
	}
	if b.ToExchange {
		return nil
	}
	return v.Queue(b.VHost, b.Destination)
}

// dependencies returns the reservations with changes that must precede ops in the log.
func (o *Overlay) dependencies(ops []meta.Op) map[meta.Reservation]bool {
	needed, v := map[meta.Reservation]bool{}, o.view()
	for _, op := range ops {
		if r, unlogged := v.ReservationOf(queueOf(v, op)); unlogged {
			needed[r] = true
		}
		if deletion, ok := op.(meta.ExchangeDelete); ok && deletion.IfUnused {
			for b := range v.BindingsFrom(deletion.VHost, deletion.Name) {
				r, unlogged := v.ReservationOf(queueOf(v, meta.Bind{Binding: *b}))
				if unlogged {
					needed[r] = true
				}
			}
		}
	}
	return needed
}

// AwaitLogged blocks until the reservations that began at or before index have ended. The View must have reached
// index. If an owner is down, that takes until the cluster ends its incarnation.
func (o *Overlay) AwaitLogged(ctx context.Context, index uint64) error {
	earlier := map[meta.Reservation]bool{}
	for r := range o.view().Reservations() {
		if meta.DeclaredAt(r.First) <= index {
			earlier[r] = true
		}
	}
	return o.awaitReleases(ctx, earlier)
}

// awaitReleases asks the owners to release reservations, and waits until the View shows their end. A request may
// be lost, since a reservation also ends by itself.
func (o *Overlay) awaitReleases(ctx context.Context, reservations map[meta.Reservation]bool) error {
	for r := range reservations {
		if node, ok := o.view().IncarnationNode(r.Owner); ok {
			o.lane.Send(node, appendHeader(peer.FrameUnloggedAck, r, releaseNow))
		}
	}
	for r := range reservations {
		for v, changed := o.host.Watch(); isOpen(v, r); v, changed = o.host.Watch() {
			select {
			case <-changed:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return nil
}
