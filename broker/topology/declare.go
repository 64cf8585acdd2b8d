package topology

import (
	"cmp"
	"context"
	"errors"
	"math"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// handleQueueDeclare implements queue.declare (AMQP 0-9-1 §1.7.2.1). It retries if the queue was locked by a
// connection that has since closed.
func (t *Editor) handleQueueDeclare(ctx context.Context, c meta.Current, op mq.QueueDeclare) (mq.Reply, error) {
	for {
		r, err := t.declareQueue(ctx, c, op)
		var e *mq.Error
		if !errors.As(err, &e) || e.Code != mq.ResourceLocked {
			return r, err
		}
		if q := t.meta.View().Queue(t.identity.VHost, Clean(op.Name)); q != nil && !t.deletedWithOwner(ctx, q) {
			return r, err
		}
	}
}

func (t *Editor) declareQueue(ctx context.Context, c meta.Current, op mq.QueueDeclare) (mq.Reply, error) {
	name := Clean(op.Name)
	if op.Passive {
		return t.declareQueuePassive(ctx, c, name)
	}
	generated := name == ""
	if generated {
		var err error
		if name, err = generateName(op); err != nil {
			return mq.Reply{}, err
		}
	} else if err := checkQueueName(name, op.Restored); err != nil {
		return mq.Reply{}, err
	}
	op.Args = arguments.WithStoredAges(withoutNamePrefix(op.Args))
	op.Name = Clean(op.Name)
	op.Args = t.argsWithDefaultType(op)
	if err := t.access.Configure(c, QueueResource, name); err != nil {
		return mq.Reply{}, err
	}
	d := t.queueDeclareOp(name, op)
	if !generated {
		if q := t.meta.View().Queue(d.VHost, name); q != nil {
			if err := cmp.Or(checkCondition(ctx, t.meta.View(), d), q.CheckEquivalent(&d, t.meta.View().Level())); err != nil {
				return mq.Reply{}, err
			}
			t.recordFormerUse(ctx, q, &d)
			if r, err := t.existingQueueReply(ctx, q, false); !t.confirmDeleted(ctx, q, err) {
				return r, err
			}
		}
	}
	if err := t.checkQueueQuota(t.meta.View(), d.VHost, name); err != nil {
		return mq.Reply{}, err
	}
	if err := t.checkDeadLetter(c, name, op.Args); err != nil {
		return mq.Reply{}, err
	}
	checked := arguments.ToCheck(op)
	if err := firstError(arguments.CheckQueue(d.VHost, name, checked), arguments.CheckStreamProperties(d.VHost, op),
		arguments.CheckAtomic(&d), arguments.CheckKeepAcks(&d),
		checkDeclaredPaused(d.VHost, op), checkDeclaredFormer(&d, op.Former)); err != nil {
		return mq.Reply{}, err
	}
	if err := t.chooseGroup(ctx, &d); err != nil {
		return mq.Reply{}, err
	}
	var following []meta.Op
	if op.Paused { // in the same entry, so that no View has the queue without its pause
		following = []meta.Op{meta.QueuePause{VHost: d.VHost, Name: name, Paused: true}}
	}
	if len(op.Former) > 0 {
		following = append(following, meta.QueueAccept{VHost: d.VHost, Name: name, Former: op.Former})
	}
	if generated || op.IsNameRandom {
		ctx = mq.WithRandomName(ctx)
	}
	r, err := t.propose(ctx, d, following...)
	if err != nil {
		return mq.Reply{}, err
	}
	declared := r.Value.(meta.Declared)
	if declared.Created {
		return mq.Reply{Queue: name, Created: true}, t.queues.Created(ctx, declared.Queue)
	}
	// A concurrent, equivalent declaration created the queue first.
	reply, err := t.existingQueueReply(ctx, declared.Queue, false)
	if t.confirmDeleted(ctx, declared.Queue, err) {
		return t.declareQueue(ctx, c, op)
	}
	return reply, err
}

// argsWithDefaultType returns the arguments with the vhost's default queue type. An existing queue can still
// be redeclared without a type after the default has changed to stream.
func (t *Editor) argsWithDefaultType(op mq.QueueDeclare) mq.Table {
	v := t.meta.View()
	args := withQueueType(v.VHost(t.identity.VHost), op)
	if meta.DeclaresStream(args) {
		if q := v.Queue(t.identity.VHost, op.Name); q != nil && !q.IsStream() {
			return op.Args
		}
	}
	return args
}

// chooseGroup sets the group of a durable queue or a stream.
func (t *Editor) chooseGroup(ctx context.Context, d *meta.QueueDeclare) (err error) {
	if meta.DeclaresStream(d.Args) {
		if err := t.placement.PrepareStreams(ctx); err != nil {
			return err
		}
	}
	if d.Owner == 0 {
		d.Group, err = t.placement.GroupFor(ctx, t.meta.View().PolicyArgs(d.VHost, d.Name, d.Args))
	}
	return err
}

// queueDeclareOp converts op to a metadata operation. An exclusive queue is never durable, because it is deleted
// with its connection.
func (t *Editor) queueDeclareOp(name string, op mq.QueueDeclare) meta.QueueDeclare {
	d := meta.QueueDeclare{
		VHost: t.identity.VHost, Name: name, Args: op.Args,
		Durable: op.Durable && !op.Exclusive, Exclusive: op.Exclusive, AutoDelete: op.AutoDelete,
	}
	if !d.Durable {
		d.Owner = t.identity.Incarnation()
		d.Group = mq.LocalGroup(d.Owner)
	}
	if d.Exclusive {
		d.OwnerConn = t.identity.Conn
	}
	return d
}

// declareQueuePassive checks that a queue exists and returns its counts. Any one of the three permissions is
// enough, as in RabbitMQ since 4.3.1.
func (t *Editor) declareQueuePassive(ctx context.Context, c meta.Current, name string) (mq.Reply, error) {
	if err := t.access.Any(c, QueueResource, name); err != nil {
		return mq.Reply{}, err
	}
	q, err := t.usableQueue(ctx, name)
	if err != nil {
		return mq.Reply{}, err
	}
	return t.existingQueueReply(ctx, q, true)
}

// WasDeleted reports whether err means that q was deleted during a request to its leader. In that case a
// declaration creates a new queue.
func (t *Editor) WasDeleted(q *meta.Queue, err error) bool {
	var e *mq.Error
	return errors.As(err, &e) && e.Code == mq.NotFound && t.meta.View().QueueByID(q.ID) == nil
}

// confirmDeleted is like WasDeleted, but also handles a queue leader that applied the deletion before this
// node did. ReadIndex is not enough to catch up, because the deletion may not be acknowledged yet.
// confirmDeleted commits an empty proposal instead, which is applied after the deletion.
func (t *Editor) confirmDeleted(ctx context.Context, q *meta.Queue, err error) bool {
	var e *mq.Error
	if errors.As(err, &e) && e.Code == mq.NotFound && !t.WasDeleted(q, err) {
		_, _ = t.meta.ProposeOnce(ctx) // on failure, the queue is assumed to exist
	}
	return t.WasDeleted(q, err)
}

func (t *Editor) existingQueueReply(ctx context.Context, q *meta.Queue, passive bool) (mq.Reply, error) {
	if err := t.meta.AwaitVisible(ctx, q.ExistsSince()); err != nil { // another client may still be declaring it
		return mq.Reply{}, err
	}
	if !passive {
		if err := t.recordDeclare(ctx, q); err != nil {
			return mq.Reply{}, err
		}
	}
	s, err := t.queues.Declared(ctx, q, passive)
	if err != nil {
		return mq.Reply{}, err
	}
	return mq.Reply{Queue: q.Name, Messages: clampUint32(s.Ready), Consumers: s.Consumers}, nil
}

// recordDeclare puts the redeclaration of a durable auto-delete queue into the metadata log, so that no later
// leader deletes the queue because of a consumer that ended before the redeclaration. An in-memory queue
// has no failover, and needs no record.
//
// The record precedes the request to the leader. A leader that has closed the queue without seeing the record
// then does not answer that request, and the client gets a new queue.
func (t *Editor) recordDeclare(ctx context.Context, q *meta.Queue) error {
	if !q.Durable || !q.AutoDelete {
		return nil
	}
	r, err := t.propose(ctx, meta.QueueRedeclare{ID: q.ID})
	if err == nil && r.Value != true {
		return meta.NoQueue(q.VHost, q.Name)
	}
	return err
}

func clampUint32(n uint64) uint32 { return uint32(min(n, math.MaxUint32)) }

// checkDeadLetter checks the dead-letter exchange of a new queue. It requires read permission on the queue
// and write permission on the exchange, which need not exist.
func (t *Editor) checkDeadLetter(c meta.Current, name string, args mq.Table) error {
	const key = "x-dead-letter-exchange"
	v, ok := args.Get(key)
	if !ok {
		return nil
	}
	exchange, ok := v.(string)
	if !ok {
		return mq.Errorf(mq.PreconditionFailed, "invalid type '%s' for arg '%s' in queue '%s' in vhost '%s'",
			meta.TypeName(v), key, name, t.identity.VHost)
	}
	if err := t.access.Read(c, QueueResource, name); err != nil {
		return err
	}
	return t.access.Write(c, exchangeResource, exchange)
}

// handleExchangeDeclare implements exchange.declare (AMQP 0-9-1 §1.6.2.1).
func (t *Editor) handleExchangeDeclare(ctx context.Context, c meta.Current, op mq.ExchangeDeclare) error {
	name := Clean(op.Name)
	if op.Passive {
		return t.declareExchangePassive(ctx, c, name)
	}
	if err := arguments.CheckExchangeType(op.Type); err != nil {
		return err
	}
	if err := checkNotDefault(name); err != nil {
		return err
	}
	if err := t.access.Configure(c, exchangeResource, name); err != nil {
		return err
	}
	d := meta.ExchangeDeclare{
		VHost: t.identity.VHost, Name: name, Type: op.Type,
		Durable: op.Durable, AutoDelete: op.AutoDelete, Internal: op.Internal, Args: op.Args,
	}
	if x := t.meta.View().Exchange(d.VHost, name); x != nil {
		if err := cmp.Or(checkCondition(ctx, t.meta.View(), d), x.CheckEquivalent(&d)); err != nil {
			return err
		}
		return t.meta.AwaitVisible(ctx, x.ChangedAt())
	}
	if err := checkReserved("exchange", name); err != nil {
		return err
	}
	if err := t.checkAlternate(c, name, op.Args); err != nil {
		return err
	}
	if err := arguments.CheckExchange(&meta.Exchange{VHost: d.VHost, Name: name, Type: op.Type, Args: op.Args}); err != nil {
		return err
	}
	if err := t.checkExchangeQuota(t.meta.View(), d.VHost, name); err != nil {
		return err
	}
	declare, err := t.exchangeDeclareOp(ctx, d)
	if err == nil {
		_, err = t.propose(ctx, declare)
	}
	return err
}

func (t *Editor) declareExchangePassive(ctx context.Context, c meta.Current, name string) error {
	if err := checkNotDefault(name); err != nil {
		return err
	}
	if err := t.access.Any(c, exchangeResource, name); err != nil {
		return err
	}
	x, err := t.lookupExchange(name)
	if err != nil {
		return err
	}
	return t.meta.AwaitVisible(ctx, x.ChangedAt())
}

// checkAlternate checks the alternate exchange of a new exchange. It requires read permission on the new
// exchange and write permission on the alternate, which need not exist.
func (t *Editor) checkAlternate(c meta.Current, name string, args mq.Table) error {
	const key = "alternate-exchange"
	v, ok := args.Get(key)
	if !ok {
		return nil
	}
	alternate, ok := v.(string)
	if !ok {
		return mq.Errorf(mq.PreconditionFailed, "invalid type '%s' for arg '%s' in exchange '%s' in vhost '%s'",
			meta.TypeName(v), key, name, t.identity.VHost)
	}
	if err := t.access.Read(c, exchangeResource, name); err != nil {
		return err
	}
	return t.access.Write(c, exchangeResource, alternate)
}

// exchangeDeclareOp returns the operation that creates an exchange and, if its type needs one, its internal
// queue.
func (t *Editor) exchangeDeclareOp(ctx context.Context, d meta.ExchangeDeclare) (meta.Op, error) {
	role := arguments.InternalQueue(d.Type)
	if role == meta.ClientQueue {
		return d, nil
	}
	g, err := t.placement.GroupFor(ctx, nil)
	return meta.ExchangeDeclareWithQueue{ExchangeDeclare: d, Role: role, Group: g}, err
}

// checkQueueLimit rejects a new queue if its vhost is at the queue limit.
func checkQueueLimit(v *meta.View, vhost, queue string) error {
	limit, ok := v.VHostQueueLimit(vhost)
	if !ok || int64(v.QueueCountIn(vhost)) < limit {
		return nil
	}
	return mq.Errorf(mq.PreconditionFailed, "cannot declare queue '%s': queue limit in vhost '%s' (%d) is reached", queue, vhost, limit).WithCause(mq.QueueLimit)
}
