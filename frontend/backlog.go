package frontend

import (
	"sync"
	"sync/atomic"

	"warren/internal/budget"
)

// BacklogBytesMin is how far every connection may read ahead, even if the node's memory for that is used up.
const BacklogBytesMin = 16 << 10

// backlog is the input that a connection has read behind a request or a publish that waits. Reading on lets
// acknowledgements and other channels pass. Once the backlog is full, the reader stops, and the client waits in its
// socket.
type backlog struct {
	memory    budget.Meter
	workers   sync.WaitGroup // the goroutines of busy queues
	unlimited atomic.Bool    // see LiftBacklogLimit

	mu      sync.Mutex // guards the connection's BacklogQueues; no other lock is taken under it
	changed sync.Cond  // an item is done, a queue has become idle, or the connection closes
}

func (b *backlog) wakeReader() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.changed.Broadcast()
}

// LiftBacklogLimit lets the reader take what is left in a socket that has failed, before that is closed.
func (c *Conn) LiftBacklogLimit() {
	c.backlog.unlimited.Store(true)
	c.backlog.wakeReader()
}

// IsBacklogFull reports whether the reader must stop. bytesMax is the protocol's limit while the node has memory to spare.
func (c *Conn) IsBacklogFull(bytesMax int64) bool {
	if c.backlog.memory.Account.Full() || c.Config.Budget.Backstop().Engaged() {
		bytesMax = BacklogBytesMin
	}
	return c.backlog.memory.Bytes() >= bytesMax && !c.backlog.unlimited.Load()
}

// AwaitBacklog waits until all BacklogQueues of the connection are idle. No item may be added meanwhile.
func (c *Conn) AwaitBacklog() { c.backlog.workers.Wait() }

// BacklogHandler processes the items of a BacklogQueue, on the queue's goroutine.
type BacklogHandler[T any] interface {
	// HandleBacklogItem may block, but only until the connection's context ends.
	HandleBacklogItem(item T)
	// FlushBacklog is called after each batch of items, and thus before the queue becomes idle.
	FlushBacklog()
}

// BacklogQueue is a part of a connection's backlog that is handled in order, such as that of one channel. It has a
// goroutine only while it is busy. One goroutine at a time adds items, usually the connection's reader.
type BacklogQueue[T any] struct {
	conn    *Conn
	handler BacklogHandler[T]
	busy    atomic.Bool

	entries []backlogEntry[T] // those that the handler has not received
	idle    chan struct{}     // see Idle; nil unless it was called while busy
	added   chan struct{}     // cap 1; nil except during Overtake
}

type backlogEntry[T any] struct {
	item  T
	bytes int64
}

// Init must precede all other calls.
func (q *BacklogQueue[T]) Init(c *Conn, handler BacklogHandler[T]) { q.conn, q.handler = c, handler }

// Busy reports whether the queue has a goroutine. If not, the reader may handle an item itself.
func (q *BacklogQueue[T]) Busy() bool { return q.busy.Load() }

// Add appends an item, which counts with the given size until it is handled. It does not block.
func (q *BacklogQueue[T]) Add(item T, bytes int64) {
	b := &q.conn.backlog
	b.memory.Add(bytes)
	b.mu.Lock()
	defer b.mu.Unlock()
	q.entries = append(q.entries, backlogEntry[T]{item, bytes})
	if !q.Busy() {
		q.busy.Store(true)
		b.workers.Go(q.run)
	}

	select {
	case q.added <- struct{}{}:
	default:
	}
}

// AwaitSpace waits while the queue is busy and the connection's backlog is full, unless the connection closes.
// If it has to wait, it first calls beforeWait.
func (q *BacklogQueue[T]) AwaitSpace(bytesMax int64, beforeWait func()) {
	c := q.conn
	mustWait := func() bool { return q.Busy() && c.IsBacklogFull(bytesMax) && !c.Closing() }
	if !mustWait() {
		return
	}
	beforeWait()
	c.backlog.mu.Lock()
	defer c.backlog.mu.Unlock()
	for mustWait() {
		c.backlog.changed.Wait()
	}
}

// Idle returns a channel that is closed when the queue next becomes idle, or nil if it is idle now.
func (q *BacklogQueue[T]) Idle() <-chan struct{} {
	q.conn.backlog.mu.Lock()
	defer q.conn.backlog.mu.Unlock()
	if q.Busy() && q.idle == nil {
		q.idle = make(chan struct{})
	}
	return q.idle
}

// Following yields the items behind the current one. Only the handler calls it.
func (q *BacklogQueue[T]) Following(yield func(T) bool) {
	q.conn.backlog.mu.Lock()
	entries := q.entries // only this goroutine changes the elements
	q.conn.backlog.mu.Unlock()
	for _, e := range entries {
		if !yield(e.item) {
			return
		}
	}
}

func (q *BacklogQueue[T]) run() {
	for n := q.beginBatch(); n > 0; n = q.beginBatch() {
		for range n {
			e, ok := q.takeNext()
			if !ok { // Overtake has handled the rest
				break
			}
			q.handle(e)
		}
		q.flush()
	}
}

func (q *BacklogQueue[T]) takeNext() (e backlogEntry[T], ok bool) {
	b := &q.conn.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	b.changed.Broadcast() // the previous item is done
	if len(q.entries) == 0 {
		return e, false
	}

	e = q.entries[0]
	clear(q.entries[:1])
	q.entries = q.entries[1:]
	return e, true
}

func (q *BacklogQueue[T]) handle(e backlogEntry[T]) {
	defer q.conn.backlog.memory.Release(e.bytes)
	defer q.conn.Recover("backlog")
	q.handler.HandleBacklogItem(e.item)
}

func (q *BacklogQueue[T]) flush() {
	defer q.conn.Recover("backlog")
	q.handler.FlushBacklog()
}

// beginBatch returns the number of items. If there are none, the queue becomes idle.
func (q *BacklogQueue[T]) beginBatch() int {
	b := &q.conn.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(q.entries) > 0 {
		return len(q.entries)
	}
	q.busy.Store(false)
	if q.idle != nil {
		close(q.idle)
	}
	q.entries, q.idle = nil, nil
	b.changed.Broadcast()
	return 0
}
