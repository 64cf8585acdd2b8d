package frontend

import (
	"context"
	"iter"

	"warren/mq"
)

// Broker authenticates clients and opens their sessions. It is safe for concurrent use.
// An error of type *mq.Error may be sent to the client; Conn.ClientError converts all others.
type Broker interface {
	// Login authenticates a client. It returns mq.AccessRefused for invalid credentials.
	Login(ctx context.Context, c mq.Credentials) (mq.User, error)
	// Open opens a session in a virtual host. It returns mq.NotAllowed if the virtual host does not exist,
	// the user has no access to it, or a connection limit is reached. The broker calls forceClose to close
	// the connection, for example when the user is deleted or its token expires. It does so at most once,
	// from any goroutine, and forceClose must not block.
	Open(ctx context.Context, user mq.User, vhost string, forceClose func(*mq.Error)) (BrokerSession, error)
}

// Session is the part of a client connection's broker state that a protocol uses directly.
// Different channels may call it concurrently; each channel makes one call at a time.
type Session interface {
	// Change applies a topology operation. It returns when every live node has applied it.
	Change(ctx context.Context, op mq.Op) (mq.Reply, error)
	// ChangeTogether applies the first few of some operations at less cost, and returns their replies, which may be none.
	// The next operation has had no effect, and needs a call of Change.
	ChangeTogether(ctx context.Context, ops iter.Seq[mq.Op]) ([]mq.Reply, error)
	// InspectQueue describes a queue. Any permission for its name is enough, even if the queue is exclusive to
	// another connection.
	InspectQueue(ctx context.Context, name string) (mq.QueueDetails, error)
	// ListBindings returns the bindings that differ from like only in their arguments. It requires the
	// permissions to create such a binding.
	ListBindings(ctx context.Context, like mq.Binding) ([]mq.Binding, error)
	// CheckTarget returns an error unless the user may publish to an exchange.
	CheckTarget(ctx context.Context, exchange string) error
	// WatchQueue calls deleted once when a queue is deleted, unless stop was called before. It returns
	// mq.NotFound if the queue does not exist, and checks no permission. deleted has the restrictions of an
	// mq.Confirmer.
	WatchQueue(ctx context.Context, name string, deleted func()) (stop func(), err error)
	// Partitions returns the streams of a super stream, in order, or mq.NotFound.
	Partitions(ctx context.Context, superStream string) ([]string, error)
	// RouteToStreams returns the streams that a routing key reaches from a super stream, or mq.NotFound.
	RouteToStreams(ctx context.Context, superStream, key string) ([]string, error)
	// JoinStreamGroup adds a single active consumer to its group. The caller must call Leave.
	JoinStreamGroup(ctx context.Context, spec mq.StreamGroupSpec) (mq.StreamMember, error)
	// Flush sends the publishes and settlements that the session has batched. Call it before
	// blocking on the socket, or they wait for the client's next frame.
	Flush()
	// Get takes one message from a queue. It returns false if the queue is empty.
	Get(ctx context.Context, queue string, noAck bool) (mq.Delivery, bool, error)
	// Resize changes the Prefetch and Credit of a consumer's mq.ConsumeSpec. The change has taken
	// effect when Resize returns. If ctx ends first, it takes effect soon afterwards.
	Resize(ctx context.Context, c mq.ConsumerID, prefetch, credit uint32)
	// Grant replaces the grant of a consumer that was started with one. It does not wait for the queue. A sink
	// must not call it, and its caller must not hold a lock that the sink takes.
	Grant(c mq.ConsumerID, g mq.Grant)
	// AwaitPublishes returns when the session's earlier publishes have reached the consumer's queue, and the
	// queue has delivered as many of them as the consumer's credit allows.
	AwaitPublishes(ctx context.Context, c mq.ConsumerID) error
	// Pause stops the deliveries to consumers before Cancel. When it returns, even with an error,
	// each sink has received its last delivery. Messages that are requeued between Pause and Cancel
	// are back in position before the next single active consumer receives any.
	Pause(ctx context.Context, consumers ...mq.ConsumerID) error
	// Cancel ends a consumer. Its unacknowledged deliveries can still be settled.
	Cancel(ctx context.Context, c mq.ConsumerID) error
	// CheckConsumer returns mq.AccessRefused if the user may no longer read a consumer's queue. It may
	// wait for an authorization backend.
	CheckConsumer(c mq.ConsumerID) error
	// Settle acknowledges, requeues or discards deliveries. Blocked publishes never delay it.
	Settle(ctx context.Context, s mq.Settlement) error
	// Drained reports the number and content size of deliveries that were written to the socket or dropped.
	// This returns link credit to the queue, which stops delivering when the credit runs out. Callers
	// should batch these calls.
	Drained(c mq.ConsumerID, messages, bytes int)
	// OpenStream opens a stream, which the caller must close. It returns mq.AccessRefused without the
	// permission for the stream's name, and mq.NotFound if no stream has that name.
	OpenStream(ctx context.Context, name string, access mq.StreamAccess) (mq.Stream, error)
	// FindStream returns the names of the nodes that have a stream, the leader first. It fails as OpenStream
	// does, but any permission for the name is enough.
	FindStream(ctx context.Context, name string) (replicas []string, err error)
}

// DirectSession is a Session that lets a connection's reader do the work of the queue leaders on its node. Its
// methods may call any consumer's sink, so their caller must hold no lock.
type DirectSession interface {
	// FlushDirect is like Flush.
	FlushDirect()
	// StartGet begins a Get without waiting. The caller must call finish once for the result, or use Get if finish is
	// nil. If ready is set, finish does not wait.
	StartGet(origin *mq.Origin, queue string, noAck bool) (finish func(context.Context) (mq.Delivery, bool, error), ready bool)
}

// AlarmWaiter waits for an alarm by calling awaitEnd, or returns an error. It may keep awaitEnd.
type AlarmWaiter = func(ctx context.Context, awaitEnd func(context.Context) error) error

// orphanSession is a BrokerSession whose blocked messages can wait without their connection.
type orphanSession interface {
	// PublishWith is like Publish, but leaves the wait for an alarm to waiter. It returns an error of waiter unchanged,
	// and has then had no effect. It may be called after Close, and so may Flush.
	PublishWith(ctx context.Context, p *mq.Publish, waiter AlarmWaiter) (mq.Outcome, error)
	Flush()
}

// queueOwner is a BrokerSession that can tell whether it has an exclusive queue with a name of the client's choice.
type queueOwner interface{ OwnsNamedQueue() bool }

// BrokerSession extends Session with the methods that a protocol must not call directly. Conn and Channel
// wrap them to apply limits, to list connections and consumers, and to count messages.
type BrokerSession interface {
	Session
	// ID is the number by which the broker's lists refer to the session.
	ID() uint64
	// Publish routes a message. It returns mq.Pending, mq.Unroutable, or mq.Confirmed for a direct reply.
	//
	// It blocks while the outgoing buffer for a queue's group is full, during a resource alarm, and while
	// this node refreshes its metadata.
	// If the callback p.Waits cancels ctx, Publish returns that error, and no queue
	// has received the message. If the metadata leader is unreachable and p.Unconfirmed is set, Publish holds
	// the message and returns mq.Pending.
	//
	// It does not retain p. It retains p.Content unless it sets p.Copied.
	Publish(ctx context.Context, p *mq.Publish) (mq.Outcome, error)
	// TryPublish is like Publish, but returns mq.Postponed or mq.Throttled where that would block.
	TryPublish(ctx context.Context, p *mq.Publish) (mq.Outcome, error)
	// Check returns the error that Publish would return, without publishing.
	Check(ctx context.Context, p *mq.Publish) error
	// CommitAtomically commits a transaction for which mq.NeedsAtomicCommit is true, and returns once its messages
	// are in their queues.
	CommitAtomically(ctx context.Context, t *mq.AtomicTransaction) error
	// Consume starts a consumer whose deliveries go to the sink.
	Consume(ctx context.Context, spec mq.ConsumeSpec, sink mq.Sink) (mq.ConsumerID, error)
	// Replies starts a consumer of direct replies: messages that are published to the default
	// exchange with name as their routing key. It does not block.
	Replies(sink mq.Sink) (c mq.ConsumerID, name string, err error)
	// Renew replaces the session's permissions after the client has presented a new token.
	// It returns mq.NotAllowed if the user has no access to the vhost.
	Renew(user mq.User) error
	// OpenChannel counts a channel. It returns mq.NotAllowed at the user's or the node's limit.
	OpenChannel(ctx context.Context) error
	// CloseChannel reverses OpenChannel.
	CloseChannel()
	// Exchanges returns the exchanges that the session has published to. It may forget some if
	// there are many. It does not block.
	Exchanges() []string
	// MarkInterrupted records that the broker is closing the connection for a reason of its own. The end of its consumers
	// then deletes no durable auto-delete queue. It does not block.
	MarkInterrupted()
	// Close ends the session. It cancels the consumers, requeues unacknowledged deliveries,
	// and deletes exclusive queues.
	Close() error
}
