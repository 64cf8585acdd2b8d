package streamclient

import (
	"context"
	"errors"
	"sync"
	"time"
)

// A cursor reserves its buffer from the node's memory account. Stream data can always be read again, so a
// cursor gives up its buffer when another cursor needs the memory:
//
//   - A cursor that cannot reserve memory frees its buffer before it waits.
//   - A cursor that has returned a chunk frees its buffer if other cursors are waiting.
//   - A reader that waits for its client is evicted after a grace period if other cursors are waiting, and in
//     any case after idleTimeout.

const (
	// idleTimeout is how long a reader that waits for its client keeps its buffer.
	idleTimeout = 5 * time.Second
	// While other cursors wait for memory, an idle reader keeps its buffer for a grace period of gracePerMiB
	// for each MiB of the buffer, and at least graceMin. Without it, a reader with a prefetch of 1 would read
	// the chunk again for each message.
	gracePerMiB, graceMin = 20 * time.Millisecond, time.Millisecond
	// gracesPerBuffer limits a reader's total idle time with one buffer to this many grace periods, so that a
	// slow reader does not keep its buffer.
	gracesPerBuffer = 10
	// readBytesMin is the size of one read when a node has many cursors.
	readBytesMin = 16 << 10
)

// errNoSpace means that the memory account is full, so the cursor has freed its buffer and must wait.
var errNoSpace = errors.New("the memory for reading streams is full")

// idleReaders are the readers that hold a buffer while they wait for their clients.
type idleReaders struct {
	mu        sync.Mutex
	evictions map[*time.Timer]time.Time // pending evictions; each timer is set to idleTimeout, and maps to the end of its grace period
	waiters   int                       // cursors that wait for the account
}

// add schedules the eviction of a reader. stop cancels it.
func (r *idleReaders) add(grace time.Duration, evict func()) (stop func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.waiters > 0 {
		timer := time.AfterFunc(grace, evict)
		return func() { timer.Stop() }
	}
	timer := time.AfterFunc(idleTimeout, evict)
	r.evictions[timer] = time.Now().Add(grace)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.evictions, timer)
		timer.Stop()
	}
}

// addWaiter registers a cursor that waits for memory. Until removeWaiter is called, each idle reader is
// evicted as soon as its grace period ends.
func (r *idleReaders) addWaiter() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiters++
	for timer, due := range r.evictions {
		if timer.Stop() {
			timer.Reset(time.Until(due))
		}
		delete(r.evictions, timer)
	}
}

func (r *idleReaders) removeWaiter() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiters--
}

type reservation struct {
	reservedBytes int
	idleTime      time.Duration // total idle time since the memory was reserved
	neededBytes   int           // the reservation that its next chunk needs, if an attempt has failed
	readSize      int           // size of one read from this node's replica
	tookChunk     bool          // the cursor has returned a chunk since its last read
}

// WhileIdle marks the reader as waiting for its client, until it calls stop. If the cursor should free its
// buffer meanwhile, evict is called in a separate goroutine, and the reader must call Rewind.
func (c *cursor) WhileIdle(evict func()) (stop func()) {
	if c.reservedBytes == 0 {
		return func() {}
	}
	start := time.Now()
	grace := gracePerMiB * time.Duration(c.reservedBytes) >> 20
	cancel := c.client.idleReaders.add(max(min(grace, gracesPerBuffer*grace-c.idleTime), graceMin), evict)
	return func() {
		cancel()
		c.idleTime += time.Since(start)
	}
}

// NoteUnpacked reports the memory that the reader uses to unpack the current chunk. That exceeds the
// reservation only if a publisher has understated the size of a sub-batch.
func (c *cursor) NoteUnpacked(bytes int) {
	if extra := c.bufBytes + bytes - c.reservedBytes; extra > 0 {
		c.client.Account.Add(int64(extra))
		c.reservedBytes += extra
	}
}

// tryReserve raises the reservation to bytes. If the account is full, it frees the buffer and returns errNoSpace.
func (c *cursor) tryReserve(bytes int) error {
	if bytes <= c.reservedBytes {
		return nil
	}
	if !c.client.Account.TryReserve(int64(bytes - c.reservedBytes)) {
		c.discardBuffer()
		c.neededBytes = max(c.neededBytes, bytes)
		return errNoSpace
	}
	c.reservedBytes = bytes
	return nil
}

// awaitSpace waits for and reserves the memory that the last tryReserve could not get.
func (c *cursor) awaitSpace(ctx context.Context) error {
	if c.neededBytes == 0 || c.reservedBytes > 0 {
		return nil
	}
	c.client.idleReaders.addWaiter()
	defer c.client.idleReaders.removeWaiter()
	err := c.client.Account.Reserve(ctx, int64(c.neededBytes))
	if err == nil {
		c.reservedBytes = c.neededBytes
	}
	return err
}

// shouldFreeBuffer reports whether a cursor should free a buffer that holds only the beginning of a chunk.
func (c *cursor) shouldFreeBuffer() bool {
	return c.tookChunk && (c.client.Account.Waiting() > 0 || c.reservedBytes > 2*readBytes && c.client.Account.UnderPressure())
}

// fairReadSize returns the read size at which the buffers of all cursors fit the account. A buffer holds up
// to two reads.
func (c *Client) fairReadSize() int {
	return int(min(max(c.Account.Limit()/2/max(c.cursorCount.Load(), 1), readBytesMin), readBytes))
}
