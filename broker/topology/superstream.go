package topology

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/fieldtable"
)

const (
	partitionOrderArg = "x-stream-partition-order" // binding argument that holds the partition's index
	leaderLocatorArg  = "x-queue-leader-locator"

	// maxDeletions lets one entry delete the largest super stream with its exchange.
	maxDeletions = mq.PartitionsMax + 1
)

// handleSuperStreamDeclare creates the exchange, the streams and the bindings in one log entry. A crash
// therefore cannot leave a partial super stream, and a client that loses a race adds nothing and finds the
// whole super stream.
func (t *Editor) handleSuperStreamDeclare(ctx context.Context, c meta.Current, op mq.SuperStreamDeclare) error {
	op.Name, op.Partitions = Clean(op.Name), slices.Clone(op.Partitions)
	for i, name := range op.Partitions {
		op.Partitions[i] = Clean(name)
	}
	if _, ok := op.Args.Get(leaderLocatorArg); !ok {
		op.Args = append(slices.Clone(op.Args), mq.Field{Key: leaderLocatorArg, Value: "balanced"})
	}
	if err := checkSuperStreamName(op.Name); err != nil {
		return err
	}
	if err := t.checkSuperStreamAccess(c, op.Name, op.Partitions); err != nil {
		return err
	}
	if err := checkPartitions(op); err != nil {
		return err
	}
	ops, err := t.superStreamOps(ctx, op)
	if err != nil {
		return err
	}
	results, err := proposeAll(ctx, t.meta, ops...)
	if err != nil {
		return err
	}

	for _, r := range results {
		err = firstError(err, r.Error())
	}
	return firstError(err, t.preparePartitions(ctx, results))
}

// preparePartitions prepares the new streams concurrently, so that they share commits.
func (t *Editor) preparePartitions(ctx context.Context, results []meta.Result) error {
	errs := make([]error, len(results))
	var wg sync.WaitGroup
	for i, r := range results {
		if d, _ := r.Value.(meta.Declared); d.Created {
			wg.Go(func() { errs[i] = t.queues.Created(ctx, d.Queue) })
		}
	}
	wg.Wait()
	return firstError(errs...)
}

// checkSuperStreamAccess checks the permissions for declaring and binding all parts of a super stream.
func (t *Editor) checkSuperStreamAccess(c meta.Current, name string, partitions []string) error {
	err := firstError(t.access.Configure(c, exchangeResource, name), t.access.Read(c, exchangeResource, name))
	for _, p := range partitions {
		if err == nil {
			err = firstError(t.access.Configure(c, QueueResource, p), t.access.Write(c, QueueResource, p))
		}
	}
	return err
}

func checkSuperStreamName(name string) error {
	if name == "" || isReserved(name) || len(name) > math.MaxUint8 || !utf8.ValidString(name) {
		return mq.Errorf(mq.PreconditionFailed, "the name of a super stream or partition must be 1 to 255 bytes of UTF-8, and must not begin with 'amq.'")
	}
	return nil
}

func checkPartitions(op mq.SuperStreamDeclare) error {
	switch n, argumentBytes := len(op.Partitions), len(fieldtable.Append(nil, op.Args)); {
	case n == 0 || n > mq.PartitionsMax:
		return mq.Errorf(mq.PreconditionFailed, "the number of partitions must be between 1 and %d", mq.PartitionsMax)
	case argumentBytes > maxChangeBytes/n: // the entry has a copy for each partition
		return mq.Errorf(mq.PreconditionFailed, "the arguments have %d bytes, the limit for %d partitions is %d", argumentBytes, n, maxChangeBytes/n)
	case n != len(op.BindingKeys):
		return mq.Errorf(mq.PreconditionFailed, "there must be as many binding keys as partitions")
	case n != len(slices.Compact(slices.Sorted(slices.Values(op.Partitions)))):
		return mq.Errorf(mq.PreconditionFailed, "the names of the partitions must differ")
	}
	for i, name := range op.Partitions {
		if key := op.BindingKeys[i]; len(key) > math.MaxUint8 || !utf8.ValidString(key) {
			return mq.Errorf(mq.PreconditionFailed, "a binding key must be at most 255 bytes of UTF-8")
		}
		if err := checkSuperStreamName(name); err != nil {
			return err
		}
	}
	return nil
}

// superStreamOps returns the operations that create a super stream, none of whose parts may exist.
func (t *Editor) superStreamOps(ctx context.Context, op mq.SuperStreamDeclare) ([]meta.Op, error) {
	if err := t.placement.PrepareStreams(ctx); err != nil {
		return nil, err
	}
	v, vhost := t.meta.View(), t.identity.VHost
	if v.Exchange(vhost, op.Name) != nil {
		return nil, meta.NameTakenError("exchange", vhost, op.Name)
	}
	if err := t.checkExchangeQuota(v, vhost, op.Name); err != nil {
		return nil, err
	}
	ops := []meta.Op{meta.ExchangeDeclare{
		VHost: vhost, Name: op.Name, Type: "direct", Durable: true, Args: mq.Table{{Key: "x-super-stream", Value: true}},
	}}
	for i, name := range op.Partitions {
		if v.Queue(vhost, name) != nil {
			return nil, meta.NameTakenError("queue", vhost, name)
		}
		d := t.queueDeclareOp(name, mq.QueueDeclare{Durable: true, Args: op.Args})
		if err := firstError(t.checkQueueQuota(v, vhost, name), arguments.CheckQueue(vhost, name, op.Args)); err != nil {
			return nil, err
		}
		var err error
		if d.Group, err = t.placement.GroupFor(ctx, v.PolicyArgs(vhost, name, op.Args)); err != nil {
			return nil, err
		}
		v, _ = v.With(d) // so that the quota counts it
		order := mq.Table{{Key: partitionOrderArg, Value: int64(i)}}
		ops = append(append(ops, t.withRestoreMarkCleared(d)...), meta.Bind{Binding: t.newBinding(op.Name, name, false, op.BindingKeys[i], order)})
	}
	condition := meta.IfNamesFree{VHost: vhost, Exchange: op.Name, Queues: op.Partitions, Count: uint64(len(ops))}
	return slices.Insert(ops, 0, meta.Op(condition)), nil
}

// handleSuperStreamDelete deletes an exchange and its streams. Other queues that are bound to it remain.
func (t *Editor) handleSuperStreamDelete(ctx context.Context, c meta.Current, op mq.SuperStreamDelete) error {
	v, name := t.meta.View(), Clean(op.Name)
	x := v.Exchange(t.identity.VHost, name)
	if x == nil {
		return firstError(t.access.Configure(c, exchangeResource, name), meta.NoExchange(t.identity.VHost, name))
	}
	var ops []meta.Op
	var names []string
	for _, q := range boundStreams(v, x) {
		ops, names = append(ops, meta.QueueDelete{VHost: q.VHost, Name: q.Name, IfID: q.ID}), append(names, q.Name)
	}
	if err := firstError(t.checkSuperStreamAccess(c, name, names), checkSuperStreamName(name)); err != nil {
		return err
	}
	// The exchange is deleted last, so that an interrupted deletion can be repeated. An exchange has no ID
	// that would show whether another client has recreated it. If only these streams were bound to the
	// exchange, any remaining binding shows that it was recreated or extended, so it is then deleted only if
	// unused.
	onlyStreams := len(slices.Collect(v.BindingsFrom(x.VHost, name))) == len(ops)
	ops = append(ops, meta.ExchangeDelete{VHost: x.VHost, Name: name, IfUnused: onlyStreams})

	// IfSameExchange also detects a recreated exchange that has other bindings; if it fails, nothing is deleted.
	condition := meta.IfSameExchange{VHost: x.VHost, Name: name, Version: x.Version, Count: uint64(min(len(ops), maxDeletions))}
	ops = slices.Insert(ops, 0, meta.Op(condition))

	for batch := range slices.Chunk(ops, 1+maxDeletions) {
		results, err := proposeAll(ctx, t.meta, batch...)
		if err != nil {
			return err
		}
		if err := results[len(batch)-1].Error(); err != nil {
			return err
		}
	}
	return nil
}

// SuperStream returns the exchange of a super stream, and a View that contains it. A publisher needs write
// permission on the exchange; other callers need write or read permission.
func (t *Editor) SuperStream(ctx context.Context, name string, publisher bool) (*meta.View, *meta.Exchange, error) {
	c, err := t.meta.Leased(ctx)
	if err != nil {
		return nil, nil, err
	}
	if err := t.access.Write(c, exchangeResource, name); err != nil && (publisher || t.access.ReadExchange(c, name) != nil) {
		return nil, nil, err
	}
	if x := c.View().Exchange(t.identity.VHost, name); x != nil {
		return c.View(), x, nil
	}
	return nil, nil, meta.NoExchange(t.identity.VHost, name)
}

// Partitions returns the names of a super stream's partitions, in order.
func (t *Editor) Partitions(ctx context.Context, superStream string) (names []string, err error) {
	v, x, err := t.SuperStream(ctx, superStream, false)
	if err != nil {
		return nil, err
	}
	for _, q := range boundStreams(v, x) {
		names = append(names, q.Name)
	}
	return names, nil
}

// boundStreams returns the streams that are bound to an exchange, once for each binding. Those without
// an index come last.
func boundStreams(v *meta.View, x *meta.Exchange) (streams []*meta.Queue) {
	position := func(b *meta.Binding) int {
		if index, ok := bindingIndex(b); ok {
			return index
		}
		return math.MaxInt
	}
	byPosition := func(a, b *meta.Binding) int { return cmp.Compare(position(a), position(b)) }
	for _, b := range slices.SortedStableFunc(v.BindingsFrom(x.VHost, x.Name), byPosition) {
		if q := v.Queue(x.VHost, b.Destination); !b.ToExchange && q != nil && q.Group.Streams() {
			streams = append(streams, q)
		}
	}
	return streams
}

// PartitionIndex returns the index of a stream in a super stream. As in RabbitMQ, if the binding has no
// index, the number at the end of the stream's name is used.
func (t *Editor) PartitionIndex(superStream string, q *meta.Queue) (index int, ok bool) {
	for b := range t.meta.View().BindingsToQueue(q.VHost, q.Name) {
		if b.Source != superStream {
			continue
		}
		if index, ok := bindingIndex(b); ok {
			return index, true
		}
		dash := strings.LastIndexByte(q.Name, '-')
		index, err := strconv.Atoi(q.Name[dash+1:])
		return index, dash >= 0 && err == nil
	}
	return 0, false
}

func bindingIndex(b *meta.Binding) (index int, ok bool) {
	n, ok := b.Args.Int(partitionOrderArg)
	if text, isText := b.Args.String(partitionOrderArg); isText {
		var err error
		n, err = strconv.ParseInt(text, 10, 64)
		ok = err == nil
	}
	return int(n), ok && n >= 0
}
