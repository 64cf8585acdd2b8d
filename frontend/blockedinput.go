package frontend

import (
	"context"

	"warren/internal/budget"
	"warren/mq"
)

// A message for a blocked queue can wait for hours. If it kept its memory in the account for publishes, a few such
// messages would stop the large messages of all other clients. The reservations of a blocked connection therefore move
// to an account of their own, until it is unblocked. As that account fills, clients wait in their sockets instead.
const (
	// Above 1/readAheadDivisor of the account, a blocked connection reads no further large message.
	readAheadDivisor = 4
	// Above 1/firstMessageDivisor, a large message waits before its body is read, if the protocol knows its queues by
	// then. The rest of the account is for the messages that are being read already.
	firstMessageDivisor = 2
)

// blockedInput is the state of a connection's reservations while one of its messages is blocked.
type blockedInput struct {
	ended   chan struct{} // nil unless a message is blocked
	isMoved bool          // the reservations count in the account for blocked publishes
}

func (c *Conn) blockedAccount() *budget.Account {
	return c.Config.Budget.Account(budget.BlockedPublishes)
}

func (c *Conn) hasRoomForBlocked(bytes, divisor int64) bool {
	account := c.blockedAccount()
	return account.Used()+bytes <= account.Share()/divisor
}

// beginBlockedInput is called when the connection gets its first blocked message.
func (c *Conn) beginBlockedInput() {
	state := &c.reservations
	state.mu.Lock()
	defer state.mu.Unlock()

	// This node's own alarm blocks every publisher, and then no more messages should be read.
	if c.Alarmed() {
		return
	}

	state.blocked.ended = make(chan struct{})
	if !c.blockedAccount().Full() {
		c.releaseFromAccountsLocked(state.total)
		state.blocked.isMoved = true
		c.addToAccountsLocked(state.total)
	}
}

// endBlockedInput is called when the connection has no blocked message left.
func (c *Conn) endBlockedInput() {
	state := &c.reservations
	state.mu.Lock()
	defer state.mu.Unlock()

	if state.blocked.isMoved {
		c.releaseFromAccountsLocked(state.total)
		state.blocked.isMoved = false
		c.addToAccountsLocked(state.total)
	}
	if state.blocked.ended != nil {
		close(state.blocked.ended)
		state.blocked.ended = nil
	}
}

func (c *Conn) addToAccountsLocked(r Reservation) {
	if c.reservations.blocked.isMoved {
		c.blockedAccount().Add(r.bytes)
		return
	}
	c.publishAccount.Add(r.bytes)
	c.server.overdraft.Add(r.overdraft)
}

func (c *Conn) releaseFromAccountsLocked(r Reservation) {
	if c.reservations.blocked.isMoved {
		c.blockedAccount().Release(r.bytes)
		return
	}
	c.publishAccount.Release(r.bytes)
	if r.overdraft > 0 {
		c.server.overdraft.Release(r.overdraft)
	}
}

// adoptLocked adds a reservation, which was made in the account for publishes, to those of the connection.
func (c *Conn) adoptLocked(r Reservation) {
	state := &c.reservations
	state.total.bytes += r.bytes
	state.total.overdraft += r.overdraft
	state.total.orphaned += r.orphaned

	if state.blocked.isMoved {
		c.publishAccount.Release(r.bytes)
		c.server.overdraft.Release(r.overdraft)
		c.blockedAccount().Add(r.bytes)
	}
}

// awaitReadAhead waits until the connection is unblocked, unless there is room for another of its messages.
func (c *Conn) awaitReadAhead(bytes int64, beforeWait func()) error {
	state := &c.reservations
	state.mu.Lock()
	blocked, isInterleaved := state.blocked, state.incompleteMessages > 0
	state.mu.Unlock()

	// An interleaved message cannot wait, because the reader has yet to complete another.
	if blocked.ended == nil || isInterleaved {
		return nil
	}
	if blocked.isMoved && c.hasRoomForBlocked(bytes, readAheadDivisor) {
		return nil
	}

	beforeWait()
	return c.waitWhilePresent(c.ctx, func(ctx context.Context) error {
		select {
		case <-blocked.ended:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// blockingSession is a BrokerSession that can block single queues.
type blockingSession interface {
	// FindBlock returns why a message would wait for a blocked queue, or "", and a function that waits until it would not.
	// It publishes nothing, so the message needs no body.
	FindBlock(p mq.Publish) (reason string, awaitEnd func(context.Context) error)
	IsBlocked(mq.QueueID) bool
}

// IsQueueBlocked reports whether messages for a queue have to wait.
func (c *Conn) IsQueueBlocked(id mq.QueueID) bool {
	session, canBlock := c.session.(blockingSession)
	return canBlock && session.IsBlocked(id)
}

// ReserveRoutedInput is ReserveInput for a protocol that knows where a message goes before it reads the body. head
// returns the message without its body, or one without content if it cannot tell.
func (c *Conn) ReserveRoutedInput(bytes int64, beforeWait func(), head func() mq.Publish) (Reservation, error) {
	for {
		r, err := c.ReserveInput(bytes, beforeWait)
		if err != nil || c.hasRoomForBlocked(bytes, firstMessageDivisor) {
			return r, err
		}

		// The check follows the reservation, because a crowd of clients may have been waiting for that.
		reason, awaitEnd := c.findBlock(head())
		if reason == "" {
			return r, nil
		}

		c.InputArrived()
		c.ReleaseInput(&r)
		beforeWait()

		err = c.awaitBlockEnd(c.ctx, reason, awaitEnd)
		if err != nil && err != errDeparted {
			return Reservation{}, err
		}
	}
}

// findBlock returns no reason if the message cannot wait in the socket: the reader has yet to complete another, or the
// client has gone, and its message must become an orphan.
func (c *Conn) findBlock(head mq.Publish) (reason string, awaitEnd func(context.Context) error) {
	session, canBlock := c.session.(blockingSession)
	isInterleaved := c.reservations.incompleteMessages > 1
	if !canBlock || head.Content == nil || isInterleaved || c.departure.detected.Load() {
		return "", nil
	}
	return session.FindBlock(head)
}

// AwaitBlockedQueues waits while a queue of a message is blocked. It is for a message that the protocol passes to the
// broker by another way than a Channel, and that its client sends again after an error.
func (c *Conn) AwaitBlockedQueues(ctx context.Context, p *mq.Publish) error {
	session, canBlock := c.session.(blockingSession)
	if !canBlock {
		return nil
	}

	reason, awaitEnd := session.FindBlock(*p)
	if reason == "" {
		return nil
	}
	c.session.Flush() // earlier messages must not wait for this one

	// A client that has left sends the message again, so it waits only for as long as the connection lasts.
	err := c.awaitBlockEnd(ctx, reason, awaitEnd)
	if err == errDeparted {
		return awaitEnd(ctx)
	}
	return err
}

func (c *Conn) awaitBlockEnd(ctx context.Context, reason string, awaitEnd func(context.Context) error) error {
	defer c.BeginBlockedWait(reason)()
	return c.waitWhilePresent(ctx, awaitEnd)
}

// BeginBlockedWait precedes a wait for a blocked queue that is not part of a Channel's publish. The caller calls done
// after it.
func (c *Conn) BeginBlockedWait(reason string) (done func()) {
	c.MarkBlocked(reason)
	release := c.keepBlocked()
	return func() {
		release()
		c.UnblockUnlessAlarm()
	}
}
