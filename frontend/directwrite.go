package frontend

// WriteDirect leaves more output than this to the writer's goroutine, so that the reader can go on reading meanwhile.
const directBytesMax, directItemsMax = 16 << 10, 16

// WriteDirect calls produce, which must not wait for the writer. It then encodes the queued items on the caller's
// goroutine, and writes as much as the socket takes at once. It leaves the rest to Run, as it does all output that is
// large, or that follows output which is not written yet. One goroutine at a time may call it.
func (q *WriteQueue[T]) WriteDirect(produce func()) {
	if !q.writer.conn.canWriteNow() {
		produce()
		return
	}
	q.wakeDeferred.Store(true)
	defer q.writeProduced() // also if produce panics
	produce()
}

func (q *WriteQueue[T]) writeProduced() {
	batch := q.borrowWriter()
	if batch == nil {
		return
	}
	w := q.writer
	w.borrowed = true
	w.borrowErr = errInternal // in case the encoder panics
	defer q.returnWriter(batch)
	w.borrowErr = q.encode(batch)
	if w.borrowErr == nil {
		w.flushNow()
	}
}

// borrowWriter takes the Writer from Run, and returns the queued items. It returns nil if they are left to Run.
func (q *WriteQueue[T]) borrowWriter() (batch []T) {
	q.Lock()
	defer q.Unlock()
	q.wakeDeferred.Store(false)
	if !q.writerIdle || len(q.items) == 0 {
		return nil
	}
	isSmall := q.queuedBytes <= directBytesMax && len(q.items) <= directItemsMax
	if !isSmall || q.encode == nil || !q.writerMu.TryLock() {
		q.wakeWriterLocked()
		return nil
	}
	batch, _, _ = q.takeBatchLocked(false)
	return batch
}

// returnWriter gives the Writer back to Run, and wakes that if there is work left.
func (q *WriteQueue[T]) returnWriter(batch []T) {
	w := q.writer
	w.borrowed = false
	clear(batch)
	q.Lock()
	defer q.Unlock()
	defer q.writerMu.Unlock()
	q.recycledItems = batch[:0]
	if w.borrowErr != nil || w.hasPendingOutput() || len(q.items) > 0 || q.finished {
		q.wakeWriterLocked()
		return
	}
	w.releaseBuffer()
	q.takeBatchLocked(true) // there are no items, so this makes the writer idle
}

// flushNow writes what the socket takes at once. It returns the credit only if that is everything.
func (w *Writer) flushNow() {
	if len(w.Buf) > 0 {
		w.wroteSinceTick = true
		written := w.conn.writeNow(w.Buf)
		w.Buf = w.Buf[:copy(w.Buf, w.Buf[written:])]
	}
	if len(w.Buf) == 0 {
		w.ReturnCredit()
	}
}
