package raftgroup

import (
	"context"
	"reflect"
	"sync"

	"github.com/hashicorp/raft"
)

// Raft v1.8.0 completes only the futures that its main loop has taken. If a future is still queued when Raft
// shuts down, or is queued later, its Error method blocks forever. Futures have a ShutdownCh field that ends
// the wait, but Raft sets it for only a few of them.

// futureWaits tracks the goroutines that wait for futures of one run of Raft.
type futureWaits struct {
	raftDone   chan struct{} // closed when Raft's goroutines have exited
	mu         sync.Mutex
	closed     bool
	work       sync.WaitGroup
	fieldIndex sync.Map // by future type: the index of its ShutdownCh field, an []int
}

// setShutdownCh makes f.Error return when q is closed. Call it before f.Error, the only reader of the
// ShutdownCh field. The field's index is cached, because this runs for every entry.
func (q *futureWaits) setShutdownCh(f raft.Future) {
	v := reflect.ValueOf(f)
	if v.Kind() != reflect.Pointer { // an error future, which is already complete
		return
	}
	v = v.Elem()
	cachedIndex, known := q.fieldIndex.Load(v.Type())
	if !known {
		field, _ := v.Type().FieldByName("ShutdownCh")
		cachedIndex, _ = q.fieldIndex.LoadOrStore(v.Type(), field.Index)
	}
	if index := cachedIndex.([]int); len(index) > 0 {
		v.FieldByIndex(index).Set(reflect.ValueOf(q.raftDone))
	}
}

// close ends the waits for incomplete futures. Raft must have stopped.
func (q *futureWaits) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	close(q.raftDone)
	q.work.Wait()
}

// spawn runs f on a goroutine that close waits for. It returns false after close.
func (q *futureWaits) spawn(f func()) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed {
		q.work.Go(f)
	}
	return !q.closed
}

// awaitFuture calls submit, which may block until Raft's main loop takes the request. It waits until the
// result arrives, ctx is done or the run ends. onResult, if not nil, is called with the result on another
// goroutine, even if awaitFuture has already returned.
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

// submit queues data for Raft's log.
func (r *raftRun) submit(data []byte) raft.ApplyFuture {
	f := r.ApplyLog(raft.Log{Data: data}, proposeWaitMax)
	r.futures.setShutdownCh(f)
	return f
}
