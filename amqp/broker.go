package amqp

import (
	"context"

	"warren/mq"
)

// Broker is what a connection asks of the rest of the house. Safe for
// concurrent use. Errors that a client may see are *mq.Error.
type Broker interface {
	// Login checks who the client is; 403 if refused.
	Login(ctx context.Context, c mq.Credentials) (mq.User, error)
	// Open begins a session in a vhost; 530 if it is missing or forbidden.
	// forced is called at most once, from any goroutine, when the broker needs
	// the connection gone (320). It must not block.
	Open(ctx context.Context, user mq.User, vhost string, forced func(*mq.Error)) (Session, error)
}

// Session is one client connection's view of the broker. Its methods may be
// called from several goroutines, one for each AMQP channel at a time.
type Session interface {
	// Change carries op out and returns once every live node has applied it.
	Change(ctx context.Context, op mq.Op) (mq.Reply, error)
	// Publish routes p and answers Pending or Unroutable, or Confirmed for a
	// direct reply. It blocks only while an outbox is full, an alarm holds p back,
	// or this node has to ask whether it knows all queues; with p.Prompt it answers
	// Postponed instead of the last. It does not keep p, but p.Content unless it sets p.Copied.
	Publish(ctx context.Context, p *mq.Publish) (mq.Outcome, error)
	// Check answers the error that Publish would answer now, for a message that
	// is kept until tx.commit.
	Check(ctx context.Context, p *mq.Publish) error
	// Flush hands on what Publish and Settle gathered. Call it before blocking
	// on the socket, or it waits there too.
	Flush()
	// Get takes one message (basic.get); false means the queue is empty.
	Get(ctx context.Context, queue string, noAck bool) (mq.Delivery, bool, error)
	// Consume starts a consumer whose deliveries go to the sink.
	Consume(ctx context.Context, spec mq.ConsumeSpec, to mq.Sink) (mq.ConsumerID, error)
	// Replies starts a consumer of direct replies: of what is published to the
	// default exchange with name as its routing key. It does not block.
	Replies(to mq.Sink) (c mq.ConsumerID, name string, err error)
	// Resize changes a consumer's ConsumeSpec.Prefetch and Room. It has happened when
	// it returns, or will soon if ctx ends.
	Resize(ctx context.Context, c mq.ConsumerID, prefetch, room uint32)
	// AwaitPublishes returns when all that was published before is in a consumer's queue,
	// and delivered as far as there is credit.
	AwaitPublishes(ctx context.Context, c mq.ConsumerID) error
	// Pause stops a consumer that is about to end. When it returns, with or without an
	// error, all deliveries have reached the sink and none follows. What is returned between
	// Pause and Cancel is at its place before a single active consumer's successor gets anything.
	Pause(ctx context.Context, c mq.ConsumerID) error
	// Cancel ends a consumer; what the client holds stays settleable.
	Cancel(ctx context.Context, c mq.ConsumerID) error
	// Settle settles deliveries. It is never blocked by publishes.
	Settle(ctx context.Context, s mq.Settlement) error
	// Drained says that the client's socket took deliveries of c, which makes
	// room for more on the way from the queue. Batch these calls.
	Drained(c mq.ConsumerID, messages, bytes int)
	// Renew has the session go by what its user may now: the client has logged in again.
	Renew(user mq.User)
	// OpenChannel counts a channel; 530 if it is one more than the user may have.
	// CloseChannel counts it out.
	OpenChannel(ctx context.Context) error
	CloseChannel()
	// Close ends the session: its consumers end, what is unsettled goes back to
	// its place, exclusive queues go.
	Close() error
}
