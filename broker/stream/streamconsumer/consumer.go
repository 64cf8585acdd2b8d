// Package streamconsumer delivers a stream's messages one by one, to a consumer of a protocol that has
// acknowledgements: AMQP or STOMP. It applies prefetch, link credit and a selector, and tracks offsets.
//
// A consumer exists only on its client's node, so an election does not affect it. The package is independent
// of replicas and protocols.
package streamconsumer

import (
	"context"
	"sync"

	"warren/broker/dispatch"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/timeslice"
	"warren/mq"
	"warren/mq/chunk"
	"warren/mq/chunk/convert"
	"warren/mq/format"
)

// messageCostBytes is the fixed cost of converting one message, expressed as the number of bytes that can be
// copied in the same time.
const messageCostBytes = 512

// Stream is the part of a streamclient.Stream that a consumer uses.
type Stream interface {
	StoredOffset(ctx context.Context, name string) (offset uint64, known bool, err error)
	StoreStart(ctx context.Context, name string, offset uint64) (stored uint64, err error)
	Resolve(ctx context.Context, start mq.StreamStart) (offset uint64, err error)
	Track(name string, offset uint64, c mq.Confirmer, tag uint64) error
	Read(ctx context.Context, spec mq.StreamReadSpec) (mq.StreamCursor, error)
	Stats(ctx context.Context) (mq.StreamStats, error)
	Close()
}

// rewinder is the cursor of a Stream.
type rewinder interface {
	mq.StreamCursor
	Rewind(offset uint64)
	NextToUnpack(ctx context.Context) (chunk.Chunk, error)
	NoteUnpacked(bytes int)
	OnSkip(f func(next uint64))
	WhileIdle(evict func()) (stop func())
}

// Consumer is one consumer of a stream. It is safe for concurrent use.
//
// It reads in passes. A pass reads forward from the first message that is due, and ends when the cursor has
// to be rewound.
type Consumer struct {
	// StampOf may be set before Start. It returns the mq.Delivery.Stamp for the time of a chunk.
	StampOf func(timeMs int64) uint32

	queue           *meta.Queue
	stream          Stream
	cursor          rewinder
	unpacker        *convert.Unpacker
	maxMessageBytes int
	selector        func(mq.Content) bool // may be nil
	flow            *peer.Flow            // set by Start

	// deliverMu is held during a delivery, which takes the sink's lock. mu cannot be held then, because the
	// sink may hold its lock while it calls Settle.
	deliverMu sync.Mutex

	mu          sync.Mutex
	changed     sync.Cond // signaled when there may be credit, or a reason to stop waiting for it
	cancelRead  func()
	started     bool
	stopped     bool
	needsRewind bool   // the pass has ended, because a message was returned or the consumer has stalled
	limit       uint32 // maximum number of unsettled deliveries; see SetLimit
	unread      struct{ messages, bytes int }
	offsets     offsetTracker
	storeState  storeState
	grant       grantState
	gate        gateState
}

// Open checks a consumer's parameters and resolves its start. It closes s if it fails. Otherwise Stop
// must follow.
func Open(ctx context.Context, s Stream, u *convert.Unpacker, q *meta.Queue, spec *mq.ConsumeSpec, nowMs int64) (_ *Consumer, err error) {
	defer func() {
		if err != nil {
			s.Close()
		}
	}()
	o, err := parseOptions(q, spec, nowMs)
	if err != nil {
		return nil, err
	}
	cursor, err := openCursor(ctx, s, o)
	if err != nil {
		return nil, err
	}
	c := &Consumer{queue: q, stream: s, cursor: cursor.(rewinder), unpacker: u, maxMessageBytes: spec.MaxMessageBytes, selector: spec.Selector, cancelRead: func() {}}
	c.changed.L, c.offsets.next = &c.mu, cursor.Start()
	c.storeState = storeState{name: o.offsetName, lastSent: cursor.Start()}
	return c, nil
}

// Start begins the deliveries, unless the consumer is stopped. deliver must not block.
func (c *Consumer) Start(id mq.ConsumerID, flow *peer.Flow, deliver func(mq.Delivery)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flow = flow
	c.started = !c.stopped
	if c.started {
		go c.run(id, deliver)
	}
}

// Stop ends the deliveries; none is made after it returns. Earlier deliveries can still be settled.
func (c *Consumer) Stop() {
	c.mu.Lock()
	if !c.stopped && !c.started {
		c.close()
	}
	c.stopped = true
	c.cancelRead()
	c.changed.Signal()
	c.storeOffsetLocked()
	c.mu.Unlock()
	c.deliverMu.Lock()
	defer c.deliverMu.Unlock()
}

func (c *Consumer) close() {
	c.cursor.Close()
	c.stream.Close()
}

// run delivers messages until Stop is called or the stream is deleted.
func (c *Consumer) run(id mq.ConsumerID, deliver func(mq.Delivery)) {
	defer c.close()
	d := mq.Delivery{Consumer: id, Group: c.queue.Group, Queue: c.queue.ID}
	for {
		ctx, ok := c.beginPass()
		if !ok || c.runPass(ctx, d, deliver) != nil && ctx.Err() == nil {
			return
		}
	}
}

// beginPass moves the cursor back to the first message that is due, which frees its buffer, and waits for
// credit. The returned context is cancelled when the pass ends.
func (c *Consumer) beginPass() (_ context.Context, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; !c.stopped; c.changed.Wait() {
		if c.needsRewind {
			c.needsRewind = false
			c.cursor.Rewind(c.offsets.nextDue())
		}
		if c.hasCreditLocked() {
			ctx, cancel := context.WithCancel(context.Background())
			c.cancelRead = cancel
			return ctx, true
		}
	}
	return nil, false
}

func (c *Consumer) endPass() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endPassLocked()
}

func (c *Consumer) endPassLocked() {
	c.needsRewind, c.grant.examined = true, 0
	c.cancelRead()
	c.changed.Signal()
}

// runPass delivers messages until ctx ends or the stream is deleted.
func (c *Consumer) runPass(ctx context.Context, d mq.Delivery, deliver func(mq.Delivery)) error {
	var slice timeslice.Counter
	for {
		from, ok := c.awaitChunkCredit()
		if !ok {
			return context.Canceled
		}
		next, err := c.cursor.NextToUnpack(ctx)
		if err != nil {
			return err
		}
		if c.StampOf != nil {
			d.Stamp = c.StampOf(next.Header().TimeMs)
		}
		for offset, content := range c.unpacker.ContentsFrom(next, from, c.queue.Name, c.maxMessageBytes, c.cursor.NoteUnpacked) {
			due, ok := c.awaitCredit(offset)
			if !ok {
				return context.Canceled
			}
			if !due {
				continue
			}
			slice.Add(len(content) + messageCostBytes)
			if c.selector != nil && !c.selector(content) {
				c.skip(offset)
				continue
			}
			if !c.awaitGate(offset) {
				return context.Canceled
			}
			err := c.flow.Account.WithSpace(ctx, int64(len(content)), func() {
				d.Seq, d.Content = seqOf(offset), format.WithStreamOffset(content, offset)
				c.deliverMessage(d, deliver)
				d.Content = nil
			})
			if err != nil {
				return err
			}
		}
		c.noteExamined(next.Header().Next())
	}
}

// A delivery's Seq is its offset plus 1, because 0 means that a message is from no queue.
func seqOf(offset uint64) mq.Seq { return mq.Seq(offset + 1) }
func offsetOf(seq mq.Seq) uint64 { return uint64(seq) - 1 }

// awaitCredit reports whether a message is to be delivered, and then waits until it may be. ok is false
// if the pass has ended.
func (c *Consumer) awaitCredit(offset uint64) (due, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.stopped && !c.needsRewind {
		if !c.offsets.advanceTo(offset) {
			return false, true
		}
		if c.hasCreditLocked() {
			return true, true
		}
		c.waitIdleLocked()
	}
	return false, false
}

// awaitChunkCredit waits for credit before a chunk is read, and returns the first offset that is due. ok is
// false if the pass has ended.
func (c *Consumer) awaitChunkCredit() (due uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; !c.stopped && !c.needsRewind; c.waitIdleLocked() {
		if c.hasCreditLocked() {
			return c.offsets.nextDue(), true
		}
	}
	return 0, false
}

// waitIdleLocked waits for a change. The cursor ends the pass if it has to free its buffer meanwhile.
func (c *Consumer) waitIdleLocked() {
	defer c.cursor.WhileIdle(c.endPass)()
	c.changed.Wait()
}

func (c *Consumer) hasCreditLocked() bool {
	return c.limit != mq.NoCredit && (c.limit == 0 || c.offsets.unsettled.Len() < int(c.limit)) &&
		c.hasLinkCreditLocked() && c.grant.allowsDelivery() && c.gate.refusals <= 0
}

// hasLinkCreditLocked narrows the credit in messages as much as that in bytes. All consumers of a stream get each
// message, and even a spooled delivery takes some memory.
func (c *Consumer) hasLinkCreditLocked() bool {
	bytes := c.flow.LinkBytes()
	messages := dispatch.LinkMessages / (dispatch.LinkBytes / bytes)
	return c.unread.messages < messages && c.unread.bytes < bytes
}

// deliverMessage delivers a message, unless the pass has ended meanwhile.
func (c *Consumer) deliverMessage(d mq.Delivery, deliver func(mq.Delivery)) {
	c.deliverMu.Lock()
	defer c.deliverMu.Unlock()
	c.mu.Lock()
	if !c.grant.allowsDelivery() { // the grant was lowered or drained after awaitCredit
		c.endPassLocked()
	}
	if c.stopped || c.needsRewind {
		c.mu.Unlock()
		return
	}
	earlier := c.offsets.recordDelivery(offsetOf(d.Seq))
	d.Redelivered = earlier.returned > 0
	if c.grant.limited { // for the delivery-count of AMQP 1.0
		d.Content = format.WithCounts(d.Content, earlier.failed, earlier.returned)
	}
	c.unread.messages++
	c.unread.bytes += len(d.Content)
	c.grant.delivered++
	report, due := c.takeReportLocked()
	c.mu.Unlock()
	deliver(d)
	if due {
		c.grant.report(report)
	}
}

// skip passes over a due message that the selector has rejected, unless the pass has ended meanwhile.
func (c *Consumer) skip(offset uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.needsRewind {
		c.offsets.takeDue(offset)
	}
}

// SetLimit sets the maximum number of unsettled deliveries. 0 means no limit, and mq.NoCredit stops
// deliveries.
func (c *Consumer) SetLimit(limit uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = limit
	c.changed.Signal()
}

// Drained returns the link credit of deliveries that have left the sink.
func (c *Consumer) Drained(messages, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unread.messages, c.unread.bytes = max(0, c.unread.messages-messages), max(0, c.unread.bytes-bytes)
	c.changed.Signal()
}

// Unsettled returns the number of deliveries that await a settlement.
func (c *Consumer) Unsettled() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.offsets.unsettled.Len()
}

// Settle returns the credit of deliveries. As in RabbitMQ, a requeued message is not delivered again, unless
// redeliver is set. With offset tracking it always is, because the stored offset must not pass it. A message
// that never reached the client is also redelivered.
func (c *Consumer) Settle(v mq.Verdict, redeliver bool, held []mq.Held) {
	c.mu.Lock()
	defer c.mu.Unlock()
	redeliver = v == mq.Unsent || (redeliver || c.storeState.name != "") && (v == mq.Requeue || v == mq.Fail)
	for i := range held {
		offset := offsetOf(held[i].Seq)
		if earlier, ok := c.offsets.settle(offset); ok && redeliver {
			c.offsets.requeue(offset, earlier.add(v))
			c.endPassLocked()
		}
	}
	c.changed.Signal()
	c.storeOffsetLocked()
}
