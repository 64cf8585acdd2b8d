package topology

import (
	"context"
	"fmt"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/combine"
	"warren/mq"
)

// Catalog is the replicated metadata as a session needs it. Any number of
// goroutines may use it.
type Catalog interface {
	// View is the newest state that this node has applied.
	View() *meta.View
	// ProposeOnce commits operations, once at most, and returns when every live node
	// has applied them. It blocks until then.
	ProposeOnce(ctx context.Context, ops ...meta.Op) ([]meta.Result, error)
	// ReadIndex blocks until View is at least as new as every change that was
	// acknowledged before the call.
	ReadIndex(ctx context.Context) error
	// Current is the View after ReadIndex. Leased is the same for callers that come often.
	Current(ctx context.Context) (meta.Current, error)
	Leased(ctx context.Context) (meta.Current, error)
	// Seen blocks until every live node has applied the metadata up to index.
	Seen(ctx context.Context, index uint64) error
	// Note tells of a change that somebody has asked for.
	Note(e mq.Event)
}

// Queues asks the leaders of queues. Its methods block until the leader has
// answered; any number of goroutines may use it.
type Queues interface {
	Stat(ctx context.Context, q *meta.Queue) (peer.QueueStat, error)
	// Created prepares a new queue for its first message.
	Created(ctx context.Context, q *meta.Queue) error
	// Declared is Stat for somebody who declares q again, which counts as its use.
	Declared(ctx context.Context, q *meta.Queue, passive bool) (peer.QueueStat, error)
	// Deleting is Stat before q is deleted: it returns once the dead letters of q can outlive it.
	Deleting(ctx context.Context, q *meta.Queue) (peer.QueueStat, error)
	// DeleteIf deletes q if nobody consumes from it, or nothing is ready in it, or
	// both, and returns how many messages went with it.
	DeleteIf(ctx context.Context, q *meta.Queue, unused, empty bool) (uint64, error)
	// Purge drops what is ready and returns how many messages that were.
	Purge(ctx context.Context, q *meta.Queue) (uint32, error)
}

// Placement picks the Raft group in which a new durable queue or stream will live.
type Placement interface {
	// GroupFor must not block.
	GroupFor(vhost, name string, args mq.Table) mq.GroupID
	// PrepareStreams returns once the cluster has a stream group, or refuses new streams.
	PrepareStreams(ctx context.Context) error
}

// Identity is who a session acts for.
type Identity struct {
	User  mq.User
	VHost string
	// Run is this node's current run: what is exclusive or transient
	// lives in its memory.
	Incarnation func() mq.IncarnationID
	// Conn tells the connections of this node's run apart.
	Conn uint64
}

// Editor carries out topology changes for one client connection, and knows
// which queues and exchanges the client may use. Any number of goroutines may
// use it.
//
// Each operation begins with a meta.Current, by which it checks the permissions. The Views that
// it reads later are at least as new, so they confirm that something is there, or is not.
type Editor struct {
	meta      Catalog
	queues    Queues
	placement Placement
	identity  Identity
	access    *Access
	quota     func() (queues, exchanges int)                                     // nil if there is none
	replay    func(ctx context.Context, x *meta.Exchange, to meta.Binding) error // may be nil

	ignoreExclusive bool // the exclusive queues of all connections are open to it
	// restoring says that it declares a queue of a backup.
	restoring bool
	shared    *proposals // nil if its proposals go alone
}

// New returns the Topology of one connection. replay, if it is not nil, gives what
// an exchange has kept to a new binding of it.
func New(m Catalog, q Queues, p Placement, identity Identity, replay func(context.Context, *meta.Exchange, meta.Binding) error) *Editor {
	return &Editor{meta: m, queues: q, placement: p, identity: identity, access: newAccess(identity.User, identity.VHost), replay: replay}
}

// Access tells what the connection's user may do.
func (t *Editor) Access() *Access { return t.access }

// Readable finds a queue that the client may consume and get from: 403 if it
// may not read, 404 if there is none, 405 if it is exclusive to another
// connection.
func (t *Editor) Readable(ctx context.Context, name string) (*meta.Queue, error) {
	c, err := t.meta.Leased(ctx)
	if err != nil {
		return nil, err
	}
	return t.readable(ctx, c, name)
}

// readable is the one check for all ways to see or remove the messages of a queue.
func (t *Editor) readable(ctx context.Context, c meta.Current, name string) (*meta.Queue, error) {
	if err := t.access.Read(c, QueueResource, name); err != nil {
		return nil, err
	}
	return t.queue(ctx, name)
}

// Change carries op out. When it returns without an error, every live node
// has applied the change.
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
		return mq.Reply{}, t.exchangeDeclare(ctx, c, op)
	case mq.ExchangeDelete:
		return mq.Reply{}, t.exchangeDelete(ctx, c, op)
	case mq.ExchangeBind:
		return mq.Reply{}, t.bind(ctx, c, t.binding(op.Source, op.Destination, true, op.RoutingKey, op.Args))
	case mq.ExchangeUnbind:
		return mq.Reply{}, t.unbind(ctx, c, t.binding(op.Source, op.Destination, true, op.RoutingKey, op.Args))
	case mq.QueueDeclare:
		return t.queueDeclare(ctx, c, op)
	case mq.QueueDelete:
		return t.queueDelete(ctx, c, op)
	case mq.QueuePurge:
		return t.queuePurge(ctx, c, op)
	case mq.SuperStreamDeclare:
		return mq.Reply{}, t.superStreamDeclare(ctx, c, op)
	case mq.SuperStreamDelete:
		return mq.Reply{}, t.superStreamDelete(ctx, c, op)
	case mq.QueueBind:
		return mq.Reply{}, t.bind(ctx, c, t.binding(op.Exchange, op.Queue, false, op.RoutingKey, op.Args))
	case mq.QueueUnbind:
		return mq.Reply{}, t.unbind(ctx, c, t.binding(op.Exchange, op.Queue, false, op.RoutingKey, op.Args))
	}
	return mq.Reply{}, fmt.Errorf("no rule for %T", op)
}

// queue finds a queue that the client may use: 404 if there is none, 405 if
// it is exclusive to another connection. Permissions are another question.
func (t *Editor) queue(ctx context.Context, name string) (*meta.Queue, error) {
	for {
		q, err := t.lookupQueue(name)
		if err != nil || t.mayUse(q) {
			return q, err
		}
		if !t.deletedWithOwner(ctx, q) {
			return nil, q.Locked()
		}
	}
}

// deletedWithOwner reports whether q was the exclusive queue of a connection that is no
// more. The node of that connection says so; if it has crashed, it is counted as
// ended within a second, and its queues go. Until then nobody knows.
func (t *Editor) deletedWithOwner(ctx context.Context, q *meta.Queue) bool {
	if t.mayUse(q) {
		return false
	}
	_, err := t.queues.Stat(ctx, q)
	return err != nil && t.meta.View().QueueByID(q.ID) == nil
}

// lookupQueue finds a queue, whosever it is: 404 if there is none.
func (t *Editor) lookupQueue(name string) (*meta.Queue, error) {
	if q := t.meta.View().Queue(t.identity.VHost, name); q != nil {
		return q, nil
	}
	return nil, meta.NoQueue(t.identity.VHost, name)
}

// exchange finds an exchange: 404 if there is none.
func (t *Editor) exchange(name string) (*meta.Exchange, error) {
	if x := t.meta.View().Exchange(t.identity.VHost, name); x != nil {
		return x, nil
	}
	return nil, meta.NoExchange(t.identity.VHost, name)
}

// mayUse reports whether q is not another connection's exclusive queue.
func (t *Editor) mayUse(q *meta.Queue) bool {
	return !q.Exclusive || t.ignoreExclusive || q.Owner == t.identity.Incarnation() && q.OwnerConn == t.identity.Conn
}

// awaitDeletionVisible answers a client that deletes what is not there: somebody else may be
// deleting it, and it must be gone at all nodes.
func (t *Editor) awaitDeletionVisible(ctx context.Context) error {
	return t.meta.Seen(ctx, t.meta.View().Index())
}

// maxStaleRetries is how often a change is proposed that was decided in a term
// that had just ended; more than a few in a row means that leaders come and go.
const maxStaleRetries = 16

func (t *Editor) propose(ctx context.Context, op meta.Op) (meta.Result, error) {
	ops := t.withRestoreMarkCleared(op)
	if t.shared == nil {
		return propose(ctx, t.meta, ops...)
	}
	// The operations have passed their checks, and the state machine gives each its own result.
	author, _ := mq.AuthorOf(ctx)
	weight := max(len(meta.AppendOps(nil, ops...)), maxChangeBytes/maxBatchOps)
	return firstResult(t.shared.Do(ctx, sharedLimits, author, ops, weight, func(all []meta.Op) ([]meta.Result, error) {
		return proposeAll(ctx, t.meta, all...)
	}))
}

// proposals lets the concurrent declarations of an import share proposals, and so their audits.
type proposals = combine.Calls[mq.Author, meta.Op, meta.Result]

// sharedLimits lets each declaration of a small import keep its own audit.
var sharedLimits = combine.Limits{Running: 32, Weight: maxChangeBytes}

// withRestoreMarkCleared adds to the declaration of a new queue the removal of a mark that an interrupted restore has left
// under its name. A later restore would take the queue for its own, and give it the bindings of the backup.
func (t *Editor) withRestoreMarkCleared(op meta.Op) []meta.Op {
	if d, declares := op.(meta.QueueDeclare); declares && !t.restoring {
		mark := meta.Restoring(d.VHost, d.Name)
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
	for range maxStaleRetries {
		results, err := proposeAudited(ctx, m, ops...)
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
