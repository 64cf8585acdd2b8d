package frontend

import (
	"context"
	"sync"
	"time"

	"warren/internal/budget"
	"warren/mq"
)

// A protocol reserves memory for a large message before it reads the body, and releases the memory when the
// broker or a transaction has taken the message. A connection does not read its socket while it waits for a
// reservation.

const (
	// ReserveAbove is the size above which an incoming message needs a Reservation. A smaller message is
	// treated as part of the connection's read buffer.
	ReserveAbove = 16 << 10
	// When the memory account for publishes is full, messages of up to overdraftMessageBytesMax may still
	// exceed its limit, by overdraftBytes in total. They therefore do not wait behind larger messages. The
	// sum of the two constants is below the lowest limit that the account can have.
	overdraftBytes, overdraftMessageBytesMax = 2 << 20, 1 << 20
	// A connection that is already receiving a large message cannot wait for memory for a second one. It may
	// instead exceed the account's limit, by that limit again or by interleavedBytesMin, whichever is larger.
	interleavedBytesMin = 32 << 20
	// contendedReadBytes is the maximum size of a read while any connection waits for a reservation. It
	// limits the unreserved input that a connection has buffered by the time it must wait itself.
	contendedReadBytes = 16 << 10

	// While other connections wait for memory, a connection with reservations is closed if its client sends
	// less than progressBytes in each of slowChecksMax consecutive intervals. It is also closed if the client
	// reads that slowly while unread output blocks the connection's reader.
	progressInterval = 5 * time.Second
	progressBytes    = 256 << 10
	slowChecksMax    = 2
)

var (
	errInterleaved = mq.Errorf(mq.ResourceError, "not enough memory for the large messages that this connection sends at the same time; publish them one after another")
	errSlowMessage = mq.Errorf(mq.ResourceError, "a large message arrives too slowly while other publishers wait for its memory")
)

// Reservation is the memory of one incoming message. The zero value holds none.
type Reservation struct {
	bytes int64
	// The same bytes may also count in one of the accounts that exceed the limit.
	overdraft, orphaned int64
}

// reservations tracks the memory that a connection has reserved for incoming messages.
type reservations struct {
	mu                 sync.Mutex
	total              Reservation // the sum of the connection's reservations
	incompleteMessages int         // reserved messages that are not read completely
	timer              *time.Timer // runs checkProgress
	timerActive        bool
	lastBytesReceived  uint64      // input.bytesReceived at the last check
	lastBytesWritten   uint64      // Conn.outputProgress at the last check
	isReaderStalled    func() bool // Heartbeats.Stalled; may be nil
	slowChecks         int         // consecutive checks without progress
	blocked            blockedInput
}

// ReserveInput reserves memory for a message that is about to be read. If it has to wait, it first calls
// beforeWait. Only the reader calls it, and must call InputArrived after reading the message. Reservations
// not passed to ReleaseInput are released when the connection ends.
func (c *Conn) ReserveInput(bytes int64, beforeWait func()) (Reservation, error) {
	var r Reservation
	err := c.awaitReadAhead(bytes, beforeWait)
	if err == nil {
		r, err = c.reserveFromAccounts(bytes, beforeWait)
	}
	if err == errDeparted {
		r, err = c.reserveForDeparted(bytes)
	}
	if err != nil {
		return Reservation{}, err
	}
	state := &c.reservations
	state.mu.Lock()
	defer state.mu.Unlock()
	c.adoptLocked(r)
	if state.incompleteMessages++; !state.timerActive {
		state.timerActive, state.lastBytesReceived, state.lastBytesWritten = true, c.in.bytesReceived.Load(), c.outputProgress()
		state.timer = time.AfterFunc(progressInterval, c.checkProgress)
	}
	return r, nil
}

func (c *Conn) reserveFromAccounts(bytes int64, beforeWait func()) (Reservation, error) {
	account, overdraft := c.publishAccount, c.server.overdraft
	switch {
	case account.TryReserve(bytes):
		return Reservation{bytes: bytes}, nil
	case c.reservations.incompleteMessages > 0: // waiting would stop the reads that free the connection's other reservations
		if account.Used()-account.Share() >= max(account.Share(), interleavedBytesMin) {
			return Reservation{}, errInterleaved
		}
		account.Add(bytes)
		return Reservation{bytes: bytes}, nil
	case bytes > overdraftMessageBytesMax:
		beforeWait()
		return Reservation{bytes: bytes}, c.reserveWhilePresent(account, bytes)
	case !overdraft.TryReserve(bytes):
		beforeWait()
		if err := c.reserveWhilePresent(overdraft, bytes); err != nil {
			return Reservation{}, err
		}
	}
	account.Add(bytes)
	return Reservation{bytes: bytes, overdraft: bytes}, nil
}

func (c *Conn) reserveWhilePresent(account *budget.Account, bytes int64) error {
	return c.waitWhilePresent(c.ctx, func(ctx context.Context) error { return account.Reserve(ctx, bytes) })
}

// reserveForDeparted lets a client that has gone pass the blocked publishers that are still there. Its message needs the
// memory only until it is an orphan.
func (c *Conn) reserveForDeparted(bytes int64) (Reservation, error) {
	defer c.keepForMessage()()
	if err := c.server.orphanSpace.reading.Reserve(c.ctx, bytes); err != nil {
		return Reservation{}, err
	}
	c.publishAccount.Add(bytes)
	return Reservation{bytes: bytes, orphaned: bytes}, nil
}

// InputArrived records that the reader has read all of a reserved message, or expects no more of it.
func (c *Conn) InputArrived() {
	state := &c.reservations
	state.mu.Lock()
	defer state.mu.Unlock()
	state.incompleteMessages, state.slowChecks = state.incompleteMessages-1, 0
}

// ReleaseInput releases a reservation, and sets it to zero.
func (c *Conn) ReleaseInput(r *Reservation) {
	if r.bytes == 0 {
		return
	}
	state := &c.reservations
	state.mu.Lock()
	state.total.bytes, state.total.overdraft = state.total.bytes-r.bytes, state.total.overdraft-r.overdraft
	state.total.orphaned -= r.orphaned
	c.releaseFromAccountsLocked(*r)
	state.mu.Unlock()
	c.server.orphanSpace.reading.Release(r.orphaned)
	*r = Reservation{}
}

// releaseAllInput runs when the protocol's goroutines have ended.
func (c *Conn) releaseAllInput() {
	state := &c.reservations
	state.mu.Lock()
	total := state.total
	if state.incompleteMessages = 0; state.timer != nil {
		state.timer.Stop()
	}
	state.mu.Unlock()
	c.ReleaseInput(&total)
}

func (c *Conn) holdsInput() bool {
	c.reservations.mu.Lock()
	defer c.reservations.mu.Unlock()
	return c.reservations.total.bytes > 0
}

// InputContended reports whether connections wait in ReserveInput. A protocol then keeps its read buffer small.
func (c *Conn) InputContended() bool {
	return c.publishAccount.Waiting()+c.server.overdraft.Waiting() > 0
}

// checkProgress closes a connection that holds memory which other connections wait for, if its client is too
// slow to send the reserved message or to read the output that blocks the reader.
func (c *Conn) checkProgress() {
	state := &c.reservations
	state.mu.Lock()
	received, written := c.in.bytesReceived.Load(), c.outputProgress()
	sendsSlowly := state.incompleteMessages > 0 && c.in.reading.Load() && received-state.lastBytesReceived < progressBytes
	readsSlowly := state.total.bytes > 0 && state.isReaderStalled != nil && state.isReaderStalled() && written-state.lastBytesWritten < progressBytes
	if state.slowChecks++; !sendsSlowly && !readsSlowly || !c.InputContended() {
		state.slowChecks = 0
	}
	stalled := state.slowChecks >= slowChecksMax
	state.lastBytesReceived, state.lastBytesWritten = received, written
	if state.timerActive = state.total.bytes > 0 && !stalled; state.timerActive {
		state.timer.Reset(progressInterval)
	}
	state.mu.Unlock()
	if stalled {
		c.server.slowSenders.Add(1)
		c.forceClose(errSlowMessage)
	}
}

// SlowSenders returns how many connections were closed because they kept memory from other publishers.
func (s *Server) SlowSenders() uint64 { return s.slowSenders.Load() }
