package stomp

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"warren/frontend"
	"warren/frontend/stomp/wire"
	"warren/mq"
)

// transactionBytes is the memory of an open transaction without its name and frames. settlementBytes is the
// memory of one stagedSettlement, including the unused capacity of its slice.
const transactionBytes, settlementBytes = 512, 32

// transaction holds the frames that take effect at COMMIT. It is atomic in the same cases as an AMQP
// transaction.
type transaction struct {
	publishes   *frontend.Transaction
	sends       []stagedSends // the SEND frames of publishes, in the same order
	settlements []stagedSettlement
	bytes       int
}

// stagedSends describes a run of consecutive SEND frames. A frame that requests a receipt is always a run of
// its own.
type stagedSends struct {
	count   int
	receipt receipt // sent after the commit
	// declaration is set for a /queue destination, which republish may have to declare again.
	declaration *wire.Frame
	destination destination
}

func (s *stagedSends) canInclude(next *stagedSends) bool {
	if s.receipt.requested || next.receipt.requested || s.destination != next.destination {
		return false
	}
	return s.declaration == nil || slices.Equal(s.declaration.Headers, next.declaration.Headers)
}

type stagedSettlement struct {
	verdict mq.Verdict
	atomic  bool // it removes a message from a queue with atomic transactions
	tag     uint64
}

// transactions holds the open transactions of a connection. They share one limit on their size.
// Any goroutine may read the totals.
type transactions struct {
	byName                        map[string]*transaction
	bytes, publishes, settlements atomic.Int64
}

// find returns the transaction of a frame, or nil if the frame names none.
func (t *transactions) find(f *wire.Frame) (*transaction, error) {
	name, ok := f.Lookup("transaction")
	tx := t.byName[name]
	switch {
	case !ok:
		return nil, nil
	case tx == nil:
		return nil, rejection("Bad transaction", "Invalid transaction identifier: %q\n", name)
	}
	return tx, nil
}

func (c *connection) beginTransaction(name string) error {
	t := &c.transactions
	if t.byName[name] != nil {
		return rejection("Bad transaction", "Transaction %q has already begun\n", name)
	}
	if t.byName == nil {
		t.byName = map[string]*transaction{}
	}
	tx := &transaction{publishes: c.channel.NewTransaction()}
	t.byName[strings.Clone(name)] = tx
	return c.growTransaction(tx, len(name), transactionBytes+len(name))
}

// growTransaction adds an item of the given size to the connection's total, and reserves metadata bytes of
// memory for it. An error closes the connection.
func (c *connection) growTransaction(tx *transaction, bytes, metadata int) error {
	t := &c.transactions
	if bytes += frontend.ItemBytes; t.bytes.Load()+int64(bytes) > frontend.TxBytesMax {
		return mq.Errorf(mq.PreconditionFailed, "open transactions are larger than %d bytes", frontend.TxBytesMax)
	}
	tx.bytes += bytes
	t.bytes.Add(int64(bytes))
	if metadata == 0 {
		return nil
	}
	return tx.publishes.ReserveMetadata(metadata)
}

func (c *connection) stageSettlement(tx *transaction, s stagedSettlement) error {
	tx.settlements = append(tx.settlements, s)
	c.transactions.settlements.Add(1)
	return c.growTransaction(tx, 0, settlementBytes)
}

func (c *connection) endTransaction(name string) {
	t := &c.transactions
	tx := t.byName[name]
	tx.publishes.Discard()
	delete(t.byName, name)
	t.bytes.Add(-int64(tx.bytes))
	for i := range tx.sends {
		t.publishes.Add(-int64(tx.sends[i].count))
	}
	t.settlements.Add(-int64(len(tx.settlements)))
}

// abortSkippedCommit ends the transaction of a frame that is skipped, if it is a COMMIT. A later one may have its name.
func (c *connection) abortSkippedCommit(f *wire.Frame) {
	name, _ := f.Lookup("transaction")
	if f.Command == "COMMIT" && c.transactions.byName[name] != nil {
		c.endTransaction(name)
	}
}

// stagePublish checks a message, and keeps it for the commit.
func (c *connection) stagePublish(tx *transaction, p *mq.Publish, f *wire.Frame, d destination, r receipt) error {
	p.Confirm = c.out
	if err := c.channel.Stage(c.conn.Context(), p); err != nil {
		return err
	}

	err := c.keepPublish(tx, p, f, d, r)
	if err != nil {
		c.conn.RecordRefusedMessage(err, p.Content)
	}
	return err
}

func (c *connection) keepPublish(tx *transaction, p *mq.Publish, f *wire.Frame, d destination, r receipt) error {
	if limit := c.conn.Config.TxMessageMax; limit > 0 && tx.publishes.Len() >= limit {
		return mq.Errorf(mq.PreconditionFailed, "transaction has reached the maximum of %d uncommitted publishes", limit)
	}
	staged, metadata := stagedSends{count: 1, receipt: r}, frontend.ItemBytes+len(r.id)
	if d.kind == kindQueue {
		staged.destination, staged.declaration = destination{kind: d.kind, key: strings.Clone(d.key)}, copyDeclarationHeaders(f)
		metadata += len(d.key)
		for _, h := range staged.declaration.Headers {
			metadata += frontend.ItemBytes + len(h.Name) + len(h.Value)
		}
	}
	bytes := len(p.Content) + metadata
	if last := len(tx.sends) - 1; last >= 0 && tx.sends[last].canInclude(&staged) {
		tx.sends[last].count++
		metadata = 0
	} else {
		tx.sends = append(tx.sends, staged)
	}
	c.transactions.publishes.Add(1)
	if err := c.growTransaction(tx, bytes, metadata); err != nil {
		return err
	}
	return tx.publishes.Add(c.conn.Context(), p, c.session.Flush)
}

// handleTransactionFrame handles BEGIN, COMMIT and ABORT.
func (c *connection) handleTransactionFrame(f *wire.Frame, r receipt) error {
	name, ok := f.Lookup("transaction")
	if !ok {
		return rejection("Missing transaction", "%q must include a 'transaction' header\n", f.Command)
	}
	if f.Command == "BEGIN" {
		if err := c.beginTransaction(name); err != nil {
			return err
		}
		c.out.sendReceipt(r)
		return nil
	}
	tx, err := c.transactions.find(f)
	if err != nil {
		return err
	}
	defer c.endTransaction(name)
	switch {
	case f.Command != "COMMIT":
		c.out.sendReceipt(r)
		return nil
	case slices.ContainsFunc(tx.settlements, func(s stagedSettlement) bool { return s.atomic }):
		return c.commitAtomically(tx, r)
	}
	return c.commit(tx, r)
}

// awaitConfirms waits for the messages up to a COMMIT. If one is rejected, the writeQueue reports the error.
func (c *connection) awaitConfirms(r receipt) (confirmed bool, err error) {
	c.out.queueResponse(response{receipt: r, omitReceipt: true, cumulative: r.requested})
	err = c.callBroker(func(ctx context.Context) error {
		confirmed = c.out.awaitResponses(ctx)
		return ctx.Err()
	})
	return confirmed, err
}

// commit publishes the transaction's messages and then applies its settlements. It waits for the confirms in
// between, so that the deliveries stay unacknowledged if a message is refused.
func (c *connection) commit(tx *transaction, r receipt) error {
	sends, publishedCount := tx.sends, 0
	tag, isRetry := uint64(0), false
	err := tx.publishes.Commit(c.conn.Context(), func(ctx context.Context, p *mq.Publish) error {
		staged := &sends[0]
		if !isRetry {
			tag = c.out.expectConfirm(publishWithReceipt)
		}
		p.Confirm, p.Tag = c.out, tag
		outcome, err := c.publishStaged(ctx, tx, p, staged)
		if isRetry = err != nil; isRetry {
			return err
		}
		if publishedCount++; publishedCount == staged.count {
			sends, publishedCount = sends[1:], 0
		}
		if outcome != mq.Pending {
			c.out.Confirm(p.Tag, outcome)
		}
		c.out.sendReceipt(staged.receipt)
		return nil
	})
	if err != nil {
		return err
	}
	if len(tx.sends) > 0 && len(tx.settlements) > 0 {
		if confirmed, err := c.awaitConfirms(r); !confirmed || err != nil {
			return err
		}
	}
	for _, s := range tx.settlements {
		if err := c.settle(s.verdict, s.tag, r.requested); err != nil {
			return err
		}
	}
	c.out.queueResponse(response{receipt: r, cumulative: r.requested}) // without a receipt, it still reports a failure
	return nil
}

func (c *connection) publishStaged(ctx context.Context, tx *transaction, p *mq.Publish, staged *stagedSends) (mq.Outcome, error) {
	outcome, err := tx.publishes.Publish(ctx, p)
	if err == nil && outcome == mq.Unroutable && staged.declaration != nil {
		return c.republish(ctx, p, staged.declaration, staged.destination, tx.publishes.Publish)
	}
	return outcome, err
}

// commitAtomically commits a transaction entirely or not at all, and only then sends its receipts.
func (c *connection) commitAtomically(tx *transaction, r receipt) error {
	settlements, ok := c.out.takeSettled(tx.settlements)
	if !ok {
		tx.publishes.RecordDiscarded(&frontend.Failure{Err: frontend.ErrDeliveryLost, Action: "COMMIT"})
		return frontend.ErrDeliveryLost
	}
	peek, stopReadAhead := c.conn.ReadAhead(frontend.OrphanTimeout)
	defer stopReadAhead()
	sends, publishedCount := tx.sends, 0
	err := tx.publishes.CommitAtomically(c.conn.Context(), settlements, func(ctx context.Context, p *mq.Publish) error {
		if _, err := c.publishStaged(ctx, tx, p, &sends[0]); err != nil {
			return err
		}
		if publishedCount++; publishedCount == sends[0].count {
			sends, publishedCount = sends[1:], 0
		}
		return nil
	}, func() { settlements = nil }, c.watchDisconnect(peek))
	for _, s := range settlements { // the end of the connection would not find them
		_ = c.session.Settle(c.conn.Context(), mq.Settlement{Verdict: mq.Fail, Held: s.Held}) // err is reported
	}
	if err != nil {
		return err
	}
	for i := range tx.sends {
		c.channel.CountConfirms(true, tx.sends[i].count)
		c.out.sendReceipt(tx.sends[i].receipt)
	}
	c.out.queueResponse(response{receipt: r, cumulative: r.requested})
	return nil
}

// watchDisconnect returns a function that reports whether a DISCONNECT, or the end of the input, follows the current
// frame, and no message that could overtake its transaction. It may be called only while the reader waits.
func (c *connection) watchDisconnect(peek frontend.PeekFunc) func() bool {
	searchedBytes, disconnects, publishes := -1, false, false
	return func() bool {
		input, ended := peek()
		if len(input) != searchedBytes {
			searchedBytes, disconnects = len(input), c.frames.HasAhead("DISCONNECT", input)
			publishes = c.frames.HasAhead("SEND", input) || c.frames.HasAhead("COMMIT", input)
		}
		return (ended || disconnects) && !publishes
	}
}
