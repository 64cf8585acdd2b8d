package frontend

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"warren/internal/budget"
	"warren/mq"
)

// A commit reads its spooled messages back into memory one at a time. It cannot reserve that memory from the
// transaction account, which other clients can keep full, or from the publish account, which this
// connection's reader may hold.
//
// Instead, all commits share an allowance of txLoadBytes. A commit that blocks moves its reservation to a
// second allowance, txBlockedBytes, so that it does not stop other commits. If the second allowance is full
// too, a commit that is blocked by an alarm drops the message from memory and retries later. A commit that
// waits for space in a queue group's outgoing buffer cannot retry, because other queues may already have the
// message. That wait ends when the group's leader makes progress or the message is rejected.

const (
	// txLoadBytes limits the messages that running commits have read back.
	txLoadBytes = 2 << 20
	// txBlockedBytes limits the messages that blocked commits have read back.
	txBlockedBytes = 8 << 20
	// txBlockedAfter is how long a publish may take before it counts as blocked.
	txBlockedAfter = time.Second
	// txRetryInterval is how long a commit waits before it reads a dropped message again.
	txRetryInterval = 5 * time.Second
)

// spoolRecordHeader precedes the content of a message in the spool.
type spoolRecordHeader struct {
	ContentBytes          uint32
	ExpirationMs          int64
	Priority              uint8
	Mandatory, Persistent bool
}

func (t *Transaction) appendToSpool(p *mq.Publish) error {
	if t.spoolBuffer == nil {
		t.spoolBuffer, t.marks = t.channel.conn.Config.Spool.NewBuffer(), map[int]*mq.Mark{}
	}
	head, err := binary.Append(nil, binary.BigEndian, &spoolRecordHeader{uint32(len(p.Content)), p.ExpirationMs, p.Priority, p.Mandatory, p.Persistent})
	if err == nil {
		err = t.spoolBuffer.Append(head)
	}
	if err == nil {
		err = t.spoolBuffer.Append(p.Content)
	}
	if p.Mark != nil {
		t.marks[t.spooledCount] = p.Mark
	}
	t.spooledCount++
	return err
}

// publishSpooled publishes the next spooled message, and removes it.
func (t *Transaction) publishSpooled(ctx context.Context, mark *mq.Mark, publish PublishFunc) error {
	var head spoolRecordHeader
	encoded := make([]byte, binary.Size(&head))
	if err := t.spoolBuffer.Peek(encoded); err != nil {
		return err
	}
	t.spoolBuffer.Discard(len(encoded))
	if _, err := binary.Decode(encoded, binary.BigEndian, &head); err != nil {
		return err
	}
	defer t.spoolBuffer.Discard(int(head.ContentBytes))
	load := func(ctx context.Context, onWait func(reason string)) error {
		p := mq.Publish{
			Content: make(mq.Content, head.ContentBytes), Mark: mark, Waits: onWait,
			ExpirationMs: head.ExpirationMs, Priority: head.Priority, Mandatory: head.Mandatory, Persistent: head.Persistent,
		}
		if err := t.spoolBuffer.Peek(p.Content); err != nil {
			return err
		}
		return publish(ctx, &p)
	}
	if head.ContentBytes <= ReserveAbove {
		return load(ctx, nil)
	}
	return t.publishLarge(ctx, int64(head.ContentBytes), load)
}

// loadFunc reads a spooled message and publishes it, with onWait as mq.Publish.Waits.
type loadFunc func(ctx context.Context, onWait func(reason string)) error

// publishLarge repeats tryPublishLarge until the message is published or fails.
func (t *Transaction) publishLarge(ctx context.Context, bytes int64, load loadFunc) error {
	c := t.channel.conn
	var stopKeeping func() // nil before the first alarm
	onAlarm := func(reason string) {
		if stopKeeping == nil { // the connection stays blocked between attempts
			stopKeeping = c.keepForCommit()
			c.BeginHold(reason)
		}
	}
	defer func() {
		if stopKeeping != nil {
			stopKeeping()
			c.EndHold()
		}
	}()

	for {
		if dropped, err := t.tryPublishLarge(ctx, bytes, load, onAlarm); !dropped {
			return err
		}
		select {
		case <-time.After(txRetryInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// tryPublishLarge calls load under a reservation. It reports whether it dropped the message because of an alarm.
func (t *Transaction) tryPublishLarge(ctx context.Context, bytes int64, load loadFunc, onAlarm func(reason string)) (dropped bool, err error) {
	c := t.channel.conn
	if !c.server.txLoadAccount.TryReserve(bytes) {
		c.session.Flush() // send the earlier messages before blocking
		if err := c.server.txLoadAccount.Reserve(ctx, bytes); err != nil {
			return false, err
		}
	}
	r := &loadReservation{account: c.server.txLoadAccount, bytes: bytes}
	defer r.release()
	t.account().Add(bytes)
	defer t.account().Release(bytes)
	defer time.AfterFunc(txBlockedAfter, func() { r.moveTo(c.server.txBlockedAccount) }).Stop()

	attemptCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	err = load(attemptCtx, func(reason string) {
		if onAlarm(reason); !r.moveTo(c.server.txBlockedAccount) {
			dropped = true
			cancel()
		}
	})
	return dropped && errors.Is(err, context.Canceled), err
}

// loadReservation is the memory of a message that a commit has read back. It is safe for concurrent use.
type loadReservation struct {
	mu      sync.Mutex
	account *budget.Account // nil after release
	bytes   int64
}

// moveTo moves the reservation to the given account if that has space. It reports whether the reservation is
// now in that account.
func (r *loadReservation) moveTo(target *budget.Account) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.account != nil && r.account != target && target.TryReserve(r.bytes) {
		r.account.Release(r.bytes)
		r.account = target
	}
	return r.account == target
}

func (r *loadReservation) release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.account.Release(r.bytes)
	r.account = nil
}
