package frontend

import (
	"context"
	"sync"
	"sync/atomic"

	"warren/internal/budget"
)

const (
	// UncreditedBytesMax limits uncredited output: output that the consumers' link credit does not
	// bound, such as responses. Above the limit, the reader blocks.
	UncreditedBytesMax = 1 << 20
	// ItemBytes is the size accounted for a queued item in addition to its content.
	ItemBytes = 128

	// The largest item slices that a connection retains while it is busy, and while it is idle.
	busyItemsMax, idleItemsMax = 1024, 32
)

// WriteQueue holds a connection's output, in order, until Run passes it to the protocol's encoder. T is the
// protocol's item, such as a frame or a delivery. Any goroutine may add items.
//
// The protocol also uses the queue's lock for the state that decides the order of its output, so that a
// delivery gets its tag and its position atomically. Methods named Locked require that lock.
//
// A queue ends in three steps. BeginClosing releases the reader, SealLocked rejects further items, and Finish
// makes Run return once everything is written.
type WriteQueue[T any] struct {
	queueState
	writer        *Writer
	slicePool     *sync.Pool
	items         []T
	recycledItems []T                   // the writer's last batch, emptied
	encode        func(batch []T) error // set by Run
}

// queueState is the part of a WriteQueue that does not depend on its item type, and so is compiled once.
type queueState struct {
	memory          *budget.Meter
	wake            chan struct{} // cap 1: wakes the writer
	uncreditedBytes atomic.Int64  // see AddUncredited
	wakeDeferred    atomic.Bool   // WriteDirect will look at new items, so they do not wake the writer
	// writerMu is held by the goroutine that uses the Writer. That is Run, except while it is idle.
	writerMu sync.Mutex

	sync.Mutex // guards all below, and the items
	// Changed is broadcast when output has left the queue, and when the queue starts to close. A protocol may
	// also use it for its own state.
	Changed sync.Cond

	queuedBytes, batchBytes int    // message bytes in the items, and in the writer's batch
	queuedMemory            int64  // the memory charged for the queued items
	blockedWaiters          int    // goroutines in WaitNotFull
	writerIdle              bool   // the writer sleeps until wake, or has no goroutine
	startWriter             func() // set by RunOnDemand
	outputSpooled           bool   // earlier output was on disk when the writer last took a batch
	closing                 bool
	sealed                  bool
	finished                bool
}

// NewWriteQueue returns an empty queue for c. slicePool holds *[]T, so that idle connections keep no large
// slices. All connections of a protocol share it.
func NewWriteQueue[T any](c *Conn, slicePool *sync.Pool) *WriteQueue[T] {
	q := &WriteQueue[T]{slicePool: slicePool}
	q.memory, q.wake, q.Changed.L = c.OutputMemory(), make(chan struct{}, 1), &q.Mutex
	q.writer = &Writer{conn: c, queue: &q.queueState}
	return q
}

// AddLocked appends an item and counts it as CountLocked does. It returns false if the queue is sealed.
func (q *WriteQueue[T]) AddLocked(it *T, messageBytes int, memory int64) bool {
	if q.sealed {
		return false
	}
	if q.items == nil {
		if pooled, ok := q.slicePool.Get().(*[]T); ok {
			q.items = *pooled
		}
	}
	q.items = append(q.items, *it)
	q.CountLocked(messageBytes, memory)
	if q.writerIdle && !q.wakeDeferred.Load() {
		q.wakeWriterLocked()
	}
	return true
}

// LastLocked returns the last item, so that the caller can extend it and call CountLocked. It returns nil if the
// queue is empty or sealed.
func (q *WriteQueue[T]) LastLocked() *T {
	if q.sealed || len(q.items) == 0 {
		return nil
	}
	return &q.items[len(q.items)-1]
}

// CountLocked adds queued messageBytes to PendingBytes, and memory to the node's budget. The encoder releases
// the memory with Writer.ReleaseMemory.
func (q *queueState) CountLocked(messageBytes int, memory int64) {
	q.queuedBytes += messageBytes
	q.queuedMemory += memory
	q.memory.Add(memory)
}

func (q *queueState) wakeWriterLocked() {
	wasIdle := q.writerIdle
	if q.writerIdle = false; q.startWriter != nil {
		if wasIdle {
			go q.startWriter()
		}
		return
	}
	select {
	case q.wake <- struct{}{}:
	default: // the previous signal is still pending
	}
}

// QueuedBytesLocked returns the message bytes that the writer has not taken yet.
func (q *queueState) QueuedBytesLocked() int { return q.queuedBytes }

// PendingBytes returns the message bytes in the queue and in the writer's batch, and whether the writer is busy.
func (q *queueState) PendingBytes() (bytes int, busy bool) {
	q.Lock()
	defer q.Unlock()
	return q.queuedBytes + q.batchBytes, !q.writerIdle
}

// AddUncredited counts output against UncreditedBytesMax, until the encoder passes it to
// Writer.CountUncredited. The output need not be queued yet.
func (q *queueState) AddUncredited(bytes int) { q.uncreditedBytes.Add(int64(bytes)) }

func (q *queueState) releaseUncredited(bytes int64) {
	if remaining := q.uncreditedBytes.Add(-bytes); remaining <= UncreditedBytesMax && remaining+bytes > UncreditedBytesMax {
		q.broadcast()
	}
}

func (q *queueState) broadcast() {
	q.Lock()
	defer q.Unlock()
	q.Changed.Broadcast()
}

// IsFull reports whether the uncredited output exceeds UncreditedBytesMax.
func (q *queueState) IsFull() bool { return q.uncreditedBytes.Load() > UncreditedBytesMax }

// WaitNotFull blocks while IsFull, until the queue is closing or sealed, or ctx ends.
func (q *queueState) WaitNotFull(ctx context.Context) {
	if !q.IsFull() {
		return
	}
	q.Lock()
	defer q.Unlock()
	q.blockedWaiters++
	_ = q.WaitLocked(ctx, func() bool { return !q.IsFull() || q.closing || q.sealed }) // the caller checks ctx
	q.blockedWaiters--
}

// WaitQueuedBelow blocks until fewer message bytes than limit are queued and no output is spooled, or ctx
// ends. It bounds the deliveries of a protocol that does not use the broker's link credit.
func (q *queueState) WaitQueuedBelow(ctx context.Context, limit int) error {
	q.Lock()
	defer q.Unlock()
	return q.WaitLocked(ctx, func() bool { return !q.outputSpooled && q.queuedBytes < limit })
}

// WaitLocked waits on Changed until done returns true, or ctx ends.
func (q *queueState) WaitLocked(ctx context.Context, done func() bool) error {
	if done() {
		return nil
	}
	defer context.AfterFunc(ctx, q.broadcast)()
	for !done() {
		if err := ctx.Err(); err != nil {
			return err
		}
		q.Changed.Wait()
	}
	return nil
}

// IsStalled reports whether WaitNotFull is waiting for the writer. It is the value for Heartbeats.Stalled.
func (q *queueState) IsStalled() bool {
	q.Lock()
	defer q.Unlock()
	return q.blockedWaiters > 0 && !q.writerIdle
}

// BeginClosing ends all calls of WaitNotFull. The protocol decides which items it still adds.
func (q *queueState) BeginClosing() {
	q.Lock()
	defer q.Unlock()
	q.closing = true
	q.Changed.Broadcast()
}

// IsClosingLocked reports whether BeginClosing was called.
func (q *queueState) IsClosingLocked() bool { return q.closing }

// SealLocked makes the queue reject further items. Call it after adding the connection's last frame.
func (q *queueState) SealLocked() {
	q.sealed = true
	q.Changed.Broadcast()
}

// Finish makes Run return once it has written everything.
func (q *queueState) Finish() {
	q.Lock()
	defer q.Unlock()
	q.finished = true
	q.wakeWriterLocked()
}

// takeBatch returns the queued items, and keeps lastBatch for reuse. If no items are queued, idle reports
// whether the writer must wait on wake, and finished reports whether the writer must exit after its remaining
// work.
func (q *WriteQueue[T]) takeBatch(lastBatch []T, maySleep bool) (batch []T, idle, finished bool) {
	clear(lastBatch) // let the items' references be collected
	q.Lock()
	defer q.Unlock()
	if cap(lastBatch) > 0 && cap(lastBatch) <= busyItemsMax {
		q.recycledItems = lastBatch[:0]
	}
	return q.takeBatchLocked(maySleep)
}

func (q *WriteQueue[T]) takeBatchLocked(maySleep bool) (batch []T, idle, finished bool) {
	q.batchBytes, q.queuedBytes = q.queuedBytes, 0
	q.writer.batchMemory, q.queuedMemory = q.queuedMemory, 0
	q.outputSpooled = q.writer.conn.isSpooled()
	q.Changed.Broadcast()
	q.writerIdle = len(q.items) == 0 && maySleep && !q.outputSpooled && !q.finished
	if len(q.items) == 0 {
		if q.writerIdle {
			q.releaseSlicesLocked()
		}
		return nil, q.writerIdle, q.finished
	}
	batch, q.items, q.recycledItems = q.items, q.recycledItems, nil
	return batch, false, false
}

// releaseSlices frees the memory of an empty queue whose writer is about to wait for a stalled client.
func (q *WriteQueue[T]) releaseSlices() {
	q.Lock()
	defer q.Unlock()
	if len(q.items) == 0 {
		q.releaseSlicesLocked()
	}
}

func (q *WriteQueue[T]) releaseSlicesLocked() {
	q.items, q.recycledItems = q.recycleSlice(q.items), q.recycleSlice(q.recycledItems)
}

// recycleSlice returns an empty slice to the pool, unless it is small enough to keep.
func (q *WriteQueue[T]) recycleSlice(items []T) (kept []T) {
	if cap(items) <= idleItemsMax {
		return items
	}
	q.slicePool.Put(new(items))
	return nil
}

// discard seals the queue and drops its items and the writer's batch. It releases all waiting goroutines.
func (q *WriteQueue[T]) discard() {
	q.writer.releaseBuffer()
	q.Lock()
	defer q.Unlock()
	q.memory.Release(q.queuedMemory + q.writer.batchMemory)
	q.items, q.queuedMemory, q.queuedBytes, q.batchBytes, q.outputSpooled = nil, 0, 0, 0, false
	q.SealLocked()
}
