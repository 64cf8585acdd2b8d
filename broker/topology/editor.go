package topology

import (
	"context"
	"fmt"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// Catalog is the interface to the replicated metadata. It must be safe for concurrent use.
type Catalog interface {
	// View returns the newest state that this node has applied.
	View() *meta.View
	// ProposeOnce commits operations at most once, and blocks until every live node has applied them.
	ProposeOnce(ctx context.Context, ops ...meta.Op) ([]meta.Result, error)
	// ReadIndex blocks until View is at least as new as every change that was
	// acknowledged before the call.
	ReadIndex(ctx context.Context) error
	// Current calls ReadIndex and returns the View. Leased does the same, and also renews the lease, so that
	// frequent callers need no request to the leader.
	Current(ctx context.Context) (meta.Current, error)
	Leased(ctx context.Context) (meta.Current, error)
	// AwaitVisible blocks until every live node has applied the metadata up to index.
	AwaitVisible(ctx context.Context, index uint64) error
	// NowMs returns the cluster's time, for dating a change.
	NowMs() int64
	// Note emits an event for a requested change.
	Note(e mq.Event)
}

// Queues sends requests to queue leaders. Its methods block until the leader responds, and must be safe for
// concurrent use.
type Queues interface {
	Stat(ctx context.Context, q *meta.Queue) (peer.QueueStat, error)
	// Created is called after q is created, and prepares a stream for its first message. Other queues need nothing.
	Created(ctx context.Context, q *meta.Queue) error
	// Declared is called when q is redeclared, which counts as a use of q. It returns q's counts.
	Declared(ctx context.Context, q *meta.Queue, passive bool) (peer.QueueStat, error)
	// Deleting is called before q is deleted. It returns q's counts once q's pending dead letters would
	// survive the deletion.
	Deleting(ctx context.Context, q *meta.Queue) (peer.QueueStat, error)
	// DeleteIf deletes q if it has no consumers (unused), no ready messages (empty), or both. It returns the
	// number of deleted messages.
	DeleteIf(ctx context.Context, q *meta.Queue, unused, empty bool) (uint64, error)
	// Purge drops the ready messages and returns their number.
	Purge(ctx context.Context, q *meta.Queue) (uint32, error)
	// RequireView returns once no leader of q can deliver by a View that is older than index.
	RequireView(ctx context.Context, q *meta.Queue, index uint64) error
	// RelocateQueue moves q to another group, and returns when the move has ended.
	RelocateQueue(ctx context.Context, q *meta.Queue, to mq.GroupID) error
}

// Placement picks the Raft group in which a new durable queue or stream will live.
type Placement interface {
	// GroupFor returns an available group for a queue with these arguments, or an error if there is none.
	GroupFor(ctx context.Context, args mq.Table) (mq.GroupID, error)
	// PrepareStreams returns once the cluster has a stream group, or refuses new streams.
	PrepareStreams(ctx context.Context) error
}

// Identity identifies the user and connection of a session.
type Identity struct {
	User  mq.User
	VHost string
	// Incarnation returns this node's current incarnation, which owns exclusive and transient queues.
	Incarnation func() mq.IncarnationID
	// Conn identifies the connection within the incarnation.
	Conn uint64
}

// Editor executes topology changes for one client connection, and checks its access to queues and exchanges.
// It is safe for concurrent use.
//
// Each operation starts by checking permissions against a meta.Current. Views read later are at least as new,
// so they are authoritative about whether an object exists.
type Editor struct {
	meta      Catalog
	queues    Queues
	placement Placement
	identity  Identity
	access    *Access
	quota     func() (queues, exchanges int)                                     // returns the cluster's limits; may be nil
	replay    func(ctx context.Context, x *meta.Exchange, to meta.Binding) error // may be nil

	afterRulesChange func(ctx context.Context, before *meta.View, vhosts []string) error // Operator.AfterPolicyChange; may be nil

	ignoreExclusive bool // allows access to the exclusive queues of all connections
	// restoring is set when declaring a queue from a backup.
	restoring bool
	batcher   *proposalBatcher // nil if proposals are not batched
}

// New returns the Editor of one connection. replay, if not nil, sends an exchange's retained messages to a
// new binding.
func New(m Catalog, q Queues, p Placement, identity Identity, replay func(context.Context, *meta.Exchange, meta.Binding) error) *Editor {
	return &Editor{meta: m, queues: q, placement: p, identity: identity, access: newAccess(identity.User, identity.VHost), replay: replay}
}

// Access returns the permissions of the connection's user.
func (t *Editor) Access() *Access { return t.access }

// Readable returns a queue from which the client may consume. The error is a 403 without read permission, a
// 404 if the queue is missing, and a 405 if it is exclusive to another connection.
func (t *Editor) Readable(ctx context.Context, name string) (*meta.Queue, error) {
	c, err := t.meta.Leased(ctx)
	if err != nil {
		return nil, err
	}
	return t.readableQueue(ctx, c, name)
}

// TryReadable is like Readable, but returns nil where that would wait or fail.
func (t *Editor) TryReadable(c meta.Current, name string) *meta.Queue {
	if !t.access.isKnownReadable(c, name) {
		return nil
	}
	q, err := t.lookupQueue(name)
	if err != nil || !t.mayUse(q) {
		return nil
	}
	return q
}

// readableQueue is the common check for all operations that read or remove a queue's messages.
func (t *Editor) readableQueue(ctx context.Context, c meta.Current, name string) (*meta.Queue, error) {
	if err := t.access.Read(c, QueueResource, name); err != nil {
		return nil, err
	}
	return t.usableQueue(ctx, name)
}

// Change executes op. On success, every live node has applied the change.
func (t *Editor) Change(ctx context.Context, op mq.Op) (mq.Reply, error) {
	c, err := t.meta.Leased(ctx)
	if err != nil {
		return mq.Reply{}, err
	}
	return t.change(ctx, c, op)
}

func (t *Editor) change(ctx context.Context, c meta.Current, op mq.Op) (mq.Reply, error) {
	switch op := op.(type) {
	case mq.ExchangeDeclare:
		return mq.Reply{}, t.handleExchangeDeclare(ctx, c, op)
	case mq.ExchangeDelete:
		return mq.Reply{}, t.handleExchangeDelete(ctx, c, op)
	case mq.ExchangeBind:
		return mq.Reply{}, t.bind(ctx, c, t.newBinding(op.Source, op.Destination, true, op.RoutingKey, op.Args))
	case mq.ExchangeUnbind:
		return mq.Reply{}, t.unbind(ctx, c, t.newBinding(op.Source, op.Destination, true, op.RoutingKey, op.Args))
	case mq.QueueDeclare:
		return t.handleQueueDeclare(ctx, c, op)
	case mq.QueueDelete:
		return t.handleQueueDelete(ctx, c, op)
	case mq.QueuePurge:
		return t.handleQueuePurge(ctx, c, op)
	case mq.QueuePause:
		return mq.Reply{}, t.handleQueuePause(ctx, c, op)
	case mq.SuperStreamDeclare:
		return mq.Reply{}, t.handleSuperStreamDeclare(ctx, c, op)
	case mq.SuperStreamDelete:
		return mq.Reply{}, t.handleSuperStreamDelete(ctx, c, op)
	case mq.QueueBind:
		return mq.Reply{}, t.bind(ctx, c, t.newBinding(op.Exchange, op.Queue, false, op.RoutingKey, op.Args))
	case mq.QueueUnbind:
		return mq.Reply{}, t.unbind(ctx, c, t.newBinding(op.Exchange, op.Queue, false, op.RoutingKey, op.Args))
	}
	return mq.Reply{}, fmt.Errorf("no rule for %T", op)
}

// usableQueue returns a queue that the client may use: 404 if it is missing, 405 if it is exclusive to another
// connection. It does not check permissions.
func (t *Editor) usableQueue(ctx context.Context, name string) (*meta.Queue, error) {
	for {
		q, err := t.lookupQueue(name)
		if err != nil || t.mayUse(q) {
			return q, err
		}
		if !t.deletedWithOwner(ctx, q) {
			return nil, q.LockedError()
		}
	}
}

// deletedWithOwner reports whether q was exclusive to a connection that has closed. It queries the owner's
// node. If that node has crashed, the result is unknown until the cluster ends the node's incarnation and
// deletes its queues, which happens within a second.
func (t *Editor) deletedWithOwner(ctx context.Context, q *meta.Queue) bool {
	if t.mayUse(q) {
		return false
	}
	_, err := t.queues.Stat(ctx, q)
	return err != nil && t.meta.View().QueueByID(q.ID) == nil
}

func (t *Editor) lookupQueue(name string) (*meta.Queue, error) {
	if q := t.meta.View().Queue(t.identity.VHost, name); q != nil {
		return q, nil
	}
	return nil, meta.NoQueue(t.identity.VHost, name)
}

func (t *Editor) lookupExchange(name string) (*meta.Exchange, error) {
	if x := t.meta.View().Exchange(t.identity.VHost, name); x != nil {
		return x, nil
	}
	return nil, meta.NoExchange(t.identity.VHost, name)
}

// mayUse reports whether the client may use q, which it may unless q is exclusive to another connection.
func (t *Editor) mayUse(q *meta.Queue) bool {
	return !q.Exclusive || t.ignoreExclusive || q.Owner == t.identity.Incarnation() && q.OwnerConn == t.identity.Conn
}

// awaitDeletionVisible is called when the object to delete is already missing. Another client may still be
// deleting it, so the call waits until every live node has applied the deletion.
func (t *Editor) awaitDeletionVisible(ctx context.Context) error {
	return t.meta.AwaitVisible(ctx, t.meta.View().Index())
}

// maxStaleRetries limits the attempts of a change whose term ended before it was committed. More than a few
// in a row mean that leadership is unstable.
const maxStaleRetries = 16

// propose commits op and the following operations in one entry, and returns the result of op.
func (t *Editor) propose(ctx context.Context, op meta.Op, following ...meta.Op) (meta.Result, error) {
	ops := append(t.withRestoreMarkCleared(op), following...)
	if t.batcher == nil {
		return propose(ctx, t.meta, ops...)
	}
	// The operations have passed their checks, and the state machine gives each its own result.
	author, _ := mq.AuthorOf(ctx)
	weight := max(len(meta.AppendOps(nil, ops...)), maxChangeBytes/maxBatchOps)
	return firstResult(t.batcher.Do(ctx, batchLimits, author, ops, weight, func(batch []meta.Op) ([]meta.Result, error) {
		return proposeAll(ctx, t.meta, batch...)
	}))
}

// proposalBatcher merges the concurrent declarations of an import into shared proposals, each with one audit
// record.
type proposalBatcher = combinedCalls[mq.Author, meta.Op, meta.Result]

// batchLimits allows enough concurrent proposals that a small import is not merged. Each declaration of such
// an import therefore has its own audit record.
var batchLimits = combineLimits{Running: 32, Weight: maxChangeBytes}

// withRestoreMarkCleared extends a queue declaration to remove the mark that an interrupted restore left
// under its name. Otherwise a later restore would adopt the queue and add the backup's bindings to it.
func (t *Editor) withRestoreMarkCleared(op meta.Op) []meta.Op {
	if d, isDeclare := op.(meta.QueueDeclare); isDeclare && !t.restoring {
		mark := meta.RestoringSetting(d.VHost, d.Name)
		if _, marked := t.meta.View().Setting(mark); marked {
			return []meta.Op{op, meta.SettingDelete{Name: mark}}
		}
	}
	return []meta.Op{op}
}

// propose commits operations in one entry, and returns the result of the first.
func propose(ctx context.Context, m Catalog, ops ...meta.Op) (meta.Result, error) {
	return firstResult(proposeAll(ctx, m, ops...))
}

func firstResult(results []meta.Result, err error) (meta.Result, error) {
	if err != nil {
		return meta.Result{}, err
	}
	if err := results[0].Err; err != nil {
		return meta.Result{}, err
	}
	return results[0], nil
}

// proposeAll commits operations in one entry, and returns their results.
func proposeAll(ctx context.Context, m Catalog, ops ...meta.Op) ([]meta.Result, error) {
	return retryWhileStale(func() ([]meta.Result, error) { return proposeAudited(ctx, m, ops...) })
}

func retryWhileStale(propose func() ([]meta.Result, error)) ([]meta.Result, error) {
	for range maxStaleRetries {
		results, err := propose()
		if err != nil {
			return nil, fmt.Errorf("propose: %w", err)
		}
		if !results[0].Stale {
			return results, nil
		}
	}
	return nil, &mq.Error{
		Code: mq.InternalError, ChannelOnly: true,
		Text: "the metadata leader changed repeatedly during the operation: try again",
	}
}
