package frontend

import "warren/mq"

const (
	// WriteBytes is the amount of encoded output at which an encoder writes to the socket.
	WriteBytes = 64 << 10
	// Flush returns a consumer's credit to the broker once creditMessages deliveries or creditBytes bytes
	// have been written for that consumer. All credit is returned when the queue is empty.
	creditMessages, creditBytes = 64, 256 << 10
)

// Writer is the output of a protocol's encoder. It writes to the socket, and returns the link credit of
// written deliveries to the broker, which then sends more. It belongs to the goroutine that calls
// WriteQueue.Run, and WriteQueue.WriteDirect borrows it while that is idle.
type Writer struct {
	// Buf holds the output that Flush writes. The encoder calls AcquireBuffer and then appends to it.
	Buf []byte
	// Deferred, if the encoder sets it, is called once when the queue is next empty. It may append to Buf.
	Deferred func()

	conn            *Conn
	queue           *queueState
	poolEntry       *[]byte // the pool entry that backs Buf
	wroteSinceTick  bool
	batchMemory     int64     // the memory of the current batch that ReleaseMemory has not yet released
	uncreditedBytes int64     // see CountUncredited
	pendingCredits  []*Credit // the consumers' credit that has not been returned
	borrowed        bool      // WriteDirect is encoding, so Flush must not block
	borrowErr       error     // the failure of the encoder within WriteDirect
}

// Credit is the link credit of one consumer's deliveries that are encoded but not yet reported to the broker.
// The protocol keeps it with the consumer, and only the Writer accesses it.
type Credit struct {
	consumer        mq.ConsumerID
	messages, bytes int
}

// Keepalive configures the heartbeats that an idle writer sends.
type Keepalive struct {
	Frame  []byte
	Tick   <-chan struct{} // from Conn.StartHeartbeats
	Always bool            // send Frame even if other output was written since the last tick
}

// Writer returns the Writer for the queue's encoder.
func (q *WriteQueue[T]) Writer() *Writer { return q.writer }

// Run passes batches of items to encode until the queue is finished or a write fails. When it returns, the queue
// is sealed and empty. encode must release the memory of all items, unless it fails.
func (q *WriteQueue[T]) Run(encode func(batch []T) error, k Keepalive) error {
	q.writerMu.Lock()
	defer q.writerMu.Unlock()
	q.encode = encode
	defer q.discard()
	for {
		idle, err := q.writeUntilIdle(encode)
		if idle {
			err = q.writer.waitWhileIdle(k)
		}
		if !idle || err != nil {
			return err
		}
	}
}

// RunOnDemand is like Run without heartbeats, but returns at once. The writer has a goroutine only while there is
// output. It calls done in place of Run's return, with false after a failed write or a panic.
func (q *WriteQueue[T]) RunOnDemand(encode func(batch []T) error, done func(allWritten bool)) {
	q.Lock()
	defer q.Unlock()
	q.startWriter = func() {
		idle, allWritten := false, false
		defer func() {
			if !idle {
				q.discard()
				done(allWritten)
			}
		}()
		defer q.writer.conn.Recover("writer")
		var err error
		idle, err = q.writeUntilIdle(encode)
		allWritten = err == nil
	}
	if q.writerIdle = true; len(q.items) > 0 || q.finished {
		q.wakeWriterLocked()
	}
}

// writeUntilIdle writes until the queue is empty or a write fails. idle reports whether more output may follow. The
// caller has then given up the Writer, which the next item may pass to another goroutine.
func (q *WriteQueue[T]) writeUntilIdle(encode func(batch []T) error) (idle bool, err error) {
	w := q.writer
	var batch []T
	for finished := false; err == nil; {
		maySleep := !w.hasPendingOutput()
		if maySleep {
			w.releaseBuffer()
		}
		switch batch, idle, finished = q.takeBatch(batch, maySleep); {
		case len(batch) > 0:
			err = encode(batch)
		case idle:
			return true, nil
		default:
			err = w.finishPendingOutput()
			if err == nil && w.conn.isSpooled() {
				w.releaseBuffer()
				q.releaseSlices()
				err = w.conn.flushSpool()
			} else if finished {
				return false, err
			}
		}
	}
	return false, err
}

// WriteQueued is like Run, but returns when the queue is empty and leaves it open. It lets tests and benchmarks
// run an encoder on their own goroutine.
func (q *WriteQueue[T]) WriteQueued(encode func(batch []T) error) error {
	var batch []T
	for {
		if batch, _, _ = q.takeBatch(batch, false); len(batch) == 0 {
			return q.writer.finishPendingOutput()
		}
		if err := encode(batch); err != nil {
			return err
		}
	}
}

// hasPendingOutput reports whether finishPendingOutput has anything to do.
func (w *Writer) hasPendingOutput() bool {
	return len(w.Buf) > 0 || w.Deferred != nil || len(w.pendingCredits) > 0 || w.uncreditedBytes > 0
}

// finishPendingOutput runs Deferred, flushes Buf and returns all credit. It is called when the queue is
// empty.
func (w *Writer) finishPendingOutput() error {
	if deferred := w.Deferred; deferred != nil {
		w.Deferred = nil
		deferred()
	}
	if err := w.Flush(); err != nil {
		return err
	}
	w.ReturnCredit()
	return nil
}

// waitWhileIdle blocks until the queue changes or a heartbeat is due. WriteDirect may use the Writer meanwhile.
func (w *Writer) waitWhileIdle(k Keepalive) (err error) {
	ticked := false
	w.queue.writerMu.Unlock()
	select {
	case <-w.queue.wake:
	case <-k.Tick:
		ticked = true
	}
	w.queue.writerMu.Lock()
	if !ticked || w.borrowErr != nil {
		return w.borrowErr
	}
	due := w.conn.departure.probeDue.Swap(false) || k.Always || !w.wroteSinceTick
	w.wroteSinceTick = false
	if due && len(w.Buf) == 0 { // Buf may begin within a frame
		_, err = w.conn.Write(k.Frame)
	}
	return err
}

// Send writes b, which counts in the node's budget until the socket or the spool has taken it. It is for an
// encoder that does not use Buf.
func (w *Writer) Send(b []byte) error {
	w.wroteSinceTick = true
	w.queue.memory.Add(int64(cap(b)))
	defer w.queue.memory.Release(int64(cap(b)))
	_, err := w.conn.Write(b)
	return err
}

// Flush writes and empties Buf, and then returns the credit that has reached creditMessages or creditBytes.
// While the socket blocks, no credit is returned, so deliveries stop.
func (w *Writer) Flush() error {
	if len(w.Buf) == 0 || w.borrowed {
		return nil
	}
	err := w.Send(w.Buf)
	w.Buf = w.Buf[:0]
	if err == nil {
		w.returnCreditAbove(creditMessages)
	}
	return err
}

// ReleaseMemory releases the memory of encoded items. The encoder must also drop their content before it writes,
// because the write may block.
func (w *Writer) ReleaseMemory(bytes int64) {
	w.batchMemory -= bytes
	w.queue.memory.Release(bytes)
}

// CountDelivery adds a delivery that is encoded or skipped to the credit of its consumer.
func (w *Writer) CountDelivery(c *Credit, consumer mq.ConsumerID, contentBytes int) {
	if c.messages == 0 {
		w.pendingCredits = append(w.pendingCredits, c)
	}
	c.consumer = consumer
	c.messages++
	c.bytes += contentBytes
}

// CountUncredited records that the encoder has encoded output which link credit does not bound, such as a
// response; see WriteQueue.AddUncredited.
func (w *Writer) CountUncredited(bytes int) { w.uncreditedBytes += int64(bytes) }

// ReleaseUncredited subtracts the bytes recorded by CountUncredited from the queue's uncredited output, which
// may unblock the reader. It does nothing while output is spooled.
func (w *Writer) ReleaseUncredited() {
	if w.uncreditedBytes > 0 && !w.conn.isSpooled() {
		w.queue.releaseUncredited(w.uncreditedBytes)
		w.uncreditedBytes = 0
	}
}

// ReturnCredit calls ReleaseUncredited and returns all link credit, unless output is spooled. All encoded
// deliveries must have been written.
func (w *Writer) ReturnCredit() {
	w.ReleaseUncredited()
	w.returnCreditAbove(0)
}

// returnCreditAbove returns the credit that has reached messagesMin or creditBytes, unless output is spooled.
func (w *Writer) returnCreditAbove(messagesMin int) {
	if w.conn.isSpooled() {
		return
	}
	kept := w.pendingCredits[:0]
	for _, c := range w.pendingCredits {
		if c.messages < messagesMin && c.bytes < creditBytes {
			kept = append(kept, c)
			continue
		}
		w.conn.session.Drained(c.consumer, c.messages, c.bytes)
		*c = Credit{}
	}
	clear(w.pendingCredits[len(kept):])
	w.pendingCredits = kept
}

// AcquireBuffer takes Buf from a pool, unless the Writer has one. Run returns it before it waits.
func (w *Writer) AcquireBuffer() {
	if w.poolEntry == nil {
		w.poolEntry, _ = w.conn.server.writeBuffers.Get().(*[]byte)
		if w.poolEntry == nil {
			w.poolEntry = new(make([]byte, 0, WriteBytes+4096))
		}
		w.Buf = (*w.poolEntry)[:0]
	}
}

func (w *Writer) releaseBuffer() {
	if w.poolEntry == nil {
		return
	}
	if cap(w.Buf) <= 4*WriteBytes {
		*w.poolEntry = w.Buf[:0]
		w.conn.server.writeBuffers.Put(w.poolEntry)
	}
	w.poolEntry, w.Buf = nil, nil
}
