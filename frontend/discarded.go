package frontend

import (
	"cmp"
	"errors"

	"warren/mq"
)

// Failure is an error that takes other messages with it: those of its transaction, and those that the client has sent
// before it learned that its channel or connection is closed.
type Failure struct {
	Err    *mq.Error
	Action string // what has failed; empty if that is unknown
}

// NoteFailure sets the error with which the server ends the connection, unless it has one. Any goroutine may call it.
func (c *Conn) NoteFailure(e *mq.Error, action string) {
	c.failure.CompareAndSwap(nil, &Failure{e, action})
}

// Failure returns the error of NoteFailure, or nil.
func (c *Conn) Failure() *Failure { return c.failure.Load() }

// RecordDiscarded counts a message as a publish that f has made fail, and lets a search find it. The message needs no
// body, is not retained, and is nil if it is unknown. A nil f has no effect.
func (c *Conn) RecordDiscarded(f *Failure, message mq.Content) {
	if f != nil {
		c.Config.RefusedMessage(c.VHost(), c.User(), mq.ChannelError, message)
		c.countLostPublish(f)
	}
}

// countLostPublish counts nothing for a shutdown or an outage, which have their own events.
func (c *Conn) countLostPublish(f *Failure) {
	e, publish := f.Err, c.publishAction()
	if f.Action != publish {
		e = mq.Errorf(e.Code, "discarded after %s had failed: %s", cmp.Or(f.Action, "a request"), cmp.Or(e.Why, e.Text))
	}
	c.RecordFailure(e, publish)
}

// publishAction returns the protocol's name for a publish.
func (c *Conn) publishAction() string {
	switch c.protocol {
	case "amqp10":
		return "transfer"
	case "mqtt":
		return "PUBLISH"
	case "stomp":
		return "SEND"
	}
	return "basic.publish"
}

// RecordTransactionsDiscarded records the messages of the open transactions, before f closes the channel.
func (ch *Channel) RecordTransactionsDiscarded(f *Failure) {
	for t := range ch.transactions {
		t.RecordDiscarded(f)
	}
}

// RecordDiscarded records all messages, before f makes the protocol discard the transaction.
func (t *Transaction) RecordDiscarded(f *Failure) { t.recordRange(f, 0, t.Len()) }

// recordRange only counts the messages in the spool, because reading them may have to wait for memory.
func (t *Transaction) recordRange(f *Failure, from, to int) {
	for i := from; i < to; i++ {
		var message mq.Content
		if i < len(t.memoryMessages) {
			message = t.memoryMessages[i].Content
		}
		t.channel.conn.RecordDiscarded(f, message)
	}
}

// recordFailedCommit records what a commit discards when the message at an index fails. That one has its record.
func (t *Transaction) recordFailedCommit(err error, index int) {
	e, isForClient := errors.AsType[*mq.Error](err)
	if !isForClient {
		t.recordRange(t.channel.conn.Failure(), index+1, t.Len())
		return
	}

	f := &Failure{e, "a commit"}
	if isAtomic := t.stage != nil; isAtomic {
		t.recordRange(f, 0, index)
	}
	t.channel.conn.countLostPublish(f)
	t.recordRange(f, index+1, t.Len())
}
