package frontend

import (
	"context"
	"sync/atomic"
	"time"
	"unsafe"

	"warren/frontend/spool"
	"warren/internal/budget"
	"warren/mq"
)

const (
	// TxBytesMax is how large the uncommitted messages of a channel may be.
	TxBytesMax = 64 << 20
	// txGuaranteedBytes is the memory that a connection's transactions may always use, even if the account is
	// full. It applies separately to messages and to metadata.
	txGuaranteedBytes = 16 << 10
	// txAlarmPollInterval is how often a transaction checks whether an alarm has ended.
	txAlarmPollInterval = 100 * time.Millisecond

	publishBytes = int64(unsafe.Sizeof(mq.Publish{}))
)

var errTxMetadata = mq.Errorf(mq.PreconditionFailed, "this node has no memory for more open transactions or their receipts and acknowledgements; commit earlier")

// ErrDeliveryLost fails a transaction that must be atomic, and settles a delivery that the client has lost.
var ErrDeliveryLost = mq.NotCommitted("one of its messages was requeued after a consumer timeout, or was already settled")

// txMemory counts the bytes that the open transactions of a connection keep in memory.
type txMemory struct{ messages, metadata atomic.Int64 }

// Transaction keeps the messages of an open transaction in order. They are in memory while the node's memory
// account for transactions has space, and in the spool file after that. Waiting for memory instead could
// deadlock, because only a commit frees it. Only the goroutine that runs the channel may use a Transaction,
// and closing the channel discards it; but see Detach.
type Transaction struct {
	channel        *Channel
	memoryMessages []mq.Publish
	reservedBytes  int64 // bytes reserved for memoryMessages
	metadataBytes  int64 // see ReserveMetadata

	spoolBuffer  *spool.Buffer // the messages that follow memoryMessages; nil if there are none
	spooledCount int
	marks        map[int]*mq.Mark // the link fields of spooled messages, by position in the spool

	stage      mq.StageFunc // replaces the session's Publish during an atomic commit
	handedOver bool
}

// NewTransaction returns an empty transaction, which can be used again after Commit or Discard.
func (ch *Channel) NewTransaction() *Transaction { return &Transaction{channel: ch} }

// Len returns the number of messages.
func (t *Transaction) Len() int { return len(t.memoryMessages) + t.spooledCount }

func (t *Transaction) account() *budget.Account {
	return t.channel.conn.Config.Budget.Account(budget.Transactions)
}

// Add keeps a message that has passed Channel.Stage. It calls beforeWait if an alarm makes it wait. After an
// error, the transaction must not be committed.
func (t *Transaction) Add(ctx context.Context, p *mq.Publish, beforeWait func()) error {
	if t.Len() == 0 {
		t.channel.trackTransaction(t)
	}
	if bytes := publishBytes + int64(cap(p.Content)); t.spoolBuffer == nil && t.tryReserveMemory(bytes) {
		t.memoryMessages, t.reservedBytes = append(t.memoryMessages, *p), t.reservedBytes+bytes
		return nil
	}
	c := t.channel.conn
	for c.Alarmed() { // wait, so that spooling does not fill the disk beyond its limit
		beforeWait()
		select {
		case <-time.After(txAlarmPollInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if err := t.appendToSpool(p); err != nil {
		return mq.Errorf(mq.PreconditionFailed, "this node has no space for the transaction: %v; free some of its disk, or commit smaller transactions", err)
	}
	return nil
}

func (t *Transaction) tryReserveMemory(bytes int64) bool {
	c := t.channel.conn
	if c.txMemory.messages.Load()+bytes <= txGuaranteedBytes || c.Config.Spool == nil {
		t.account().Add(bytes)
	} else if !t.account().TryReserve(bytes) {
		return false
	}
	c.txMemory.messages.Add(bytes)
	return true
}

// ReserveMetadata charges memory that the protocol keeps for the transaction until Commit or Discard.
// Metadata cannot be spooled, so it is accepted even if messages have filled the account. It is refused if
// the connection's metadata would exceed the part of the account's limit that the node's metadata leaves
// unused. One connection can therefore take at most half of the limit.
func (t *Transaction) ReserveMetadata(bytes int) error {
	c, n := t.channel.conn, int64(bytes)
	unused := t.account().Share() - c.server.txMetadataBytes.Load()
	if c.txMemory.metadata.Load()+n > max(txGuaranteedBytes, unused) {
		return errTxMetadata
	}
	t.channel.trackTransaction(t)
	t.countMetadata(n)
	t.account().Add(n)
	return nil
}

func (t *Transaction) countMetadata(bytes int64) {
	t.metadataBytes += bytes
	t.channel.conn.txMemory.metadata.Add(bytes)
	t.channel.conn.server.txMetadataBytes.Add(bytes)
}

// Discard drops all messages, and releases the metadata.
func (t *Transaction) Discard() {
	t.releaseMemoryMessages()
	if t.metadataBytes > 0 {
		t.account().Release(t.metadataBytes)
		t.countMetadata(-t.metadataBytes)
	}
	if t.spoolBuffer != nil {
		t.spoolBuffer.Clear()
	}
	if !t.handedOver {
		delete(t.channel.transactions, t)
	}
	*t = Transaction{channel: t.channel, handedOver: t.handedOver}
}

// Detach lets another goroutine commit or discard the transaction while the channel is in use. That goroutine
// must do so before Protocol.Serve returns, because closing the channel does not discard it.
func (t *Transaction) Detach() {
	delete(t.channel.transactions, t)
	t.handedOver = true
}

func (t *Transaction) releaseMemoryMessages() {
	t.account().Release(t.reservedBytes)
	t.channel.conn.txMemory.messages.Add(-t.reservedBytes)
	t.memoryMessages, t.reservedBytes = nil, 0
}

func (ch *Channel) trackTransaction(t *Transaction) {
	if ch.transactions == nil {
		ch.transactions = map[*Transaction]struct{}{}
	}
	ch.transactions[t] = struct{}{}
}
