package raftgroup

import (
	"context"
	"reflect"
	"sync"

	"github.com/hashicorp/raft"
)

// Raft answers what its main loop has taken. A future that is still in an inbox when
// Raft shuts down, or gets there afterwards, is never answered (v1.8.0): its Error
// blocks for ever. Raft's futures have a channel that ends the wait; Raft sets it for
// a few of its own.

// futureWaits are the goroutines that wait for answers of one run of Raft.
type futureWaits struct {
	raftDone   chan struct{} // closed when Raft's goroutines have ended: it answers no more
	mu         sync.Mutex
	closed     bool
	work       sync.WaitGroup
	fieldIndex sync.Map // by the type of a future: the index of its ShutdownCh, an []int
}

// setShutdownCh has f.Error return when q is closed. Call it before Error, which alone reads
// what is set here. It is called for each entry, so it remembers where the field is.
func (q *futureWaits) setShutdownCh(f raft.Future) {
	v := reflect.ValueOf(f)
	if v.Kind() != reflect.Pointer { // an answer, and no question
		return
	}
	v = v.Elem()
	at, known := q.fieldIndex.Load(v.Type())
	if !known {
		field, _ := v.Type().FieldByName("ShutdownCh")
		at, _ = q.fieldIndex.LoadOrStore(v.Type(), field.Index)
	}
	if index := at.([]int); len(index) > 0 {
		v.FieldByIndex(index).Set(reflect.ValueOf(q.raftDone))
	}
}

// close ends the wait for what Raft has not answered. Raft has ended.
func (q *futureWaits) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	close(q.raftDone)
	q.work.Wait()
}

// spawn runs a goroutine that close waits for, unless that has been called.
func (q *futureWaits) spawn(f func()) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed {
		q.work.Go(f)
	}
	return !q.closed
}

// awaitFuture puts a question to Raft, which may block until its main loop takes it, and
// waits for the answer, for ctx, or for the end of r's run. heard, if not nil, gets
// the answer in any case, on another goroutine.
func (r *raftRun) awaitFuture(ctx context.Context, submit func() raft.Future, onResult func(error)) error {
	result := make(chan error, 1)
	started := r.futures.spawn(func() {
		f := submit()
		r.futures.setShutdownCh(f)
		err := f.Error()
		if onResult != nil {
			onResult(err)
		}
		result <- err
	})
	if !started {
		return ErrClosed
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-r.ended:
		return ErrClosed
	case <-r.failed:
		return ErrClosed
	}
}

// submit puts data into Raft's inbox for its log.
func (r *raftRun) submit(data []byte) raft.ApplyFuture {
	f := r.ApplyLog(raft.Log{Data: data}, proposeWaitMax)
	r.futures.setShutdownCh(f)
	return f
}
