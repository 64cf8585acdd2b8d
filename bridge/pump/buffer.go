package pump

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"warren/amqp/client"
	"warren/mq"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

// A buffer is a queue that a link declares at its source. It holds confirmed messages, so a link deletes it
// only through DeleteEmpty.
//
// A buffer's lock is an exclusive queue, which lasts as long as its connection. A connection must hold the
// lock while it unbinds or deletes the buffer, and while it has unacknowledged messages but no consumer. A
// free lock therefore proves that no unbind or delete of another connection is still in transit, and that
// DeleteEmpty sees all messages.

const (
	// routeWait is how long DeleteEmpty waits for messages routed to a buffer before it was unbound.
	routeWait = 2 * time.Second

	lockAttempts = 10
	lockDelay    = 200 * time.Millisecond
	// sharedLockExpiry is the x-expires of a shared lock. It removes a lock queue that never got a consumer.
	sharedLockExpiry = time.Minute
)

// The reasons why DeleteEmpty keeps a queue.
var (
	ErrNotEmpty      = errors.New("the queue has messages or consumers")
	ErrUnconditional = errors.New("the peer cannot delete this type of queue on the condition that it is empty")
)

func lockDeclaration(buffer string) mq.QueueDeclare {
	name := buffer + " lock"
	if len(name) > fieldtable.ShortStringMax { // keep the start of the name, which permission patterns usually match
		suffix := fmt.Sprintf(" %x lock", sha256.Sum224([]byte(buffer)))
		name = strings.ToValidUTF8(buffer[:fieldtable.ShortStringMax-len(suffix)], "") + suffix
	}
	// FederationPurpose keeps policies from federating the lock queue.
	return mq.QueueDeclare{Name: name, Exclusive: true, Args: mq.Table{format.FederationPurpose, {Key: "x-queue-type", Value: "classic"}}}
}

// Lock takes the lock of a buffer until c closes. It waits briefly for a connection that is closing.
func Lock(ctx context.Context, c *client.Conn, buffer string) error {
	for attempt := 1; ; attempt++ {
		_, err := Change(ctx, c, lockDeclaration(buffer))
		if !HasCode(err, mq.ResourceLocked) {
			return err
		}
		if attempt == lockAttempts || !Sleep(ctx, lockDelay) {
			return fmt.Errorf("a former connection still uses the queue %q: %w", buffer, err)
		}
	}
}

// ShareLock keeps others from taking the exclusive lock of a queue until c closes. Several connections can
// share the lock: they consume from an auto-delete queue that has the lock's name. If permissions or a limit
// prevent that, ShareLock returns nil and the link runs without the lock, because it could otherwise never
// read the upstream.
func ShareLock(ctx context.Context, c *client.Conn, queue string) error {
	declaration := lockDeclaration(queue)
	declaration.Exclusive, declaration.Durable, declaration.AutoDelete = false, true, true
	declaration.Args = append(declaration.Args, mq.Field{Key: "x-expires", Value: sharedLockExpiry.Milliseconds()})
	ch, err := c.Channel(ctx)
	if err != nil {
		return err
	}
	ch.DiscardContent() // a stray message in the lock queue would occupy part of the connection's memory window
	if _, err = ch.Change(ctx, declaration); err == nil {
		err = ch.Consume(ctx, "", mq.ConsumeSpec{Queue: declaration.Name, Prefetch: 1})
	}
	if HasCode(err, mq.AccessRefused) || HasCode(err, mq.PreconditionFailed) || HasCode(err, mq.NotFound) && !IsAbsent(err) {
		return nil
	}
	return err
}

// IsLocked reports whether a connection other than c holds the lock of a buffer.
func IsLocked(ctx context.Context, c *client.Conn, buffer string) (bool, error) {
	_, err := Change(ctx, c, mq.QueueDeclare{Name: lockDeclaration(buffer).Name, Passive: true})
	if HasCode(err, mq.ResourceLocked) || IsAbsent(err) {
		return HasCode(err, mq.ResourceLocked), nil
	}
	return false, err
}

// DeleteEmpty deletes a buffer that the caller has unbound, unless it has messages or consumers.
// It takes the buffer's lock. After ErrUnconditional, c may be closed.
func DeleteEmpty(ctx context.Context, c *client.Conn, buffer string) error {
	if err := Lock(ctx, c, buffer); err != nil {
		return err
	}
	if !Sleep(ctx, routeWait) {
		return ctx.Err()
	}
	err := checkDeletable(ctx, c, buffer)
	if err == nil {
		_, err = Change(ctx, c, mq.QueueDelete{Name: buffer, IfUnused: true, IfEmpty: true})
	}
	switch {
	case HasCode(err, mq.PreconditionFailed) && strings.Contains(err.Error(), "if-empty not supported by stream queues"):
		return ErrUnconditional
	case HasCode(err, mq.PreconditionFailed):
		return ErrNotEmpty
	case HasCode(err, mq.NotImplemented): // RabbitMQ's quorum queues and streams
		return ErrUnconditional
	case IsAbsent(err):
		return nil
	}
	return err
}

// checkDeletable returns an error unless it is safe to send a conditional delete for a buffer. RabbitMQ
// ignores if-empty and if-unused if the queue is a stream or its node has stopped.
func checkDeletable(ctx context.Context, c *client.Conn, buffer string) error {
	reply, err := Change(ctx, c, mq.QueueDeclare{Name: buffer, Passive: true}) // fails if the queue's node has stopped
	if err != nil || c.Extended() {
		return err
	}
	if reply.Messages > 0 || reply.Consumers > 0 {
		return ErrNotEmpty
	}
	ch, err := c.Channel(ctx)
	if err != nil {
		return err
	}
	ch.DiscardContent()
	gotMessage, err := ch.Get(ctx, buffer) // fails for a stream, whose message count above may be seconds old
	if err == nil {
		err = ch.Close(ctx) // requeues the message, if Get returned one
	}
	if gotMessage {
		return ErrNotEmpty
	}
	return err
}

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
