package raftlog

import (
	"cmp"
	"fmt"
	"math"
	"runtime"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"warren/storage/vfs"
)

// request is a queued write. Ownership returns to the submitter when wake is signaled.
type request struct {
	group       *GroupLog
	op          requestOp
	logs        []*raft.Log // opStore
	first, last uint64      // opDelete
	rewrites    []liveEntry // opRewrite
	bytes       int         // maximum encoded size
	prevState   writeState  // of the group, before this request was encoded
	previous    *request    // if set, an earlier request without which this one fails
	isAwaited   bool        // its submitter can become the writer; guarded by WAL.mu

	// wake has capacity 1. It receives true if the submitter becomes the writer, and false if the request is
	// done.
	wake     chan bool
	done     bool // owned by the writer
	err      error
	deletion deletion // the effect of opDelete
}

type requestOp uint8

const (
	opStore requestOp = iota
	opDelete
	opRewrite // always alone in its batch
	opDrop
	opClose // writes only a batch record, to mark what is synced
)

// deletion is a DeleteRange resolved against the state of the log when it is encoded.
type deletion struct {
	kind  recordKind // 0 if nothing is deleted
	index uint64
}

// submit queues r and returns when it is durable. If closeAfter is set, the WAL accepts no further requests.
func (w *WAL) submit(r *request, closeAfter bool) error {
	if err := w.enqueue(r, closeAfter); err != nil {
		return err
	}
	return w.complete(r)
}

// enqueue fixes the position of r among the writes. It is written once complete is called for it, or for a later one.
func (w *WAL) enqueue(r *request, closeAfter bool) error {
	r.wake = make(chan bool, 1)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return ErrClosed
	}

	w.closed = closeAfter
	w.queue = append(w.queue, r)
	return nil
}

// complete returns when a queued request is durable. The caller may become the writer.
func (w *WAL) complete(r *request) error {
	w.mu.Lock()
	isDone := len(r.wake) > 0 // a writer signals its batches before it resigns
	startsWrite := !isDone && !w.writing
	r.isAwaited, w.writing = true, w.writing || startsWrite
	w.mu.Unlock()

	if !startsWrite && !<-r.wake {
		return r.err
	}
	if startsWrite && r.bytes < gatherBytesMax {
		// The other groups that are ready to run can share the sync. The order of writes is still that of the queue.
		runtime.Gosched()
	}
	for !r.done { // runs once, unless requests that nobody awaits yet precede r
		w.takeBatch()
		w.commitBatch()
		for _, other := range w.batch {
			if other != r {
				other.wake <- false
			}
		}
		clear(w.batch)
	}
	w.mu.Lock()
	var next *request
	if i := slices.IndexFunc(w.queue, func(r *request) bool { return r.isAwaited }); i >= 0 {
		next = w.queue[i]
	}
	w.writing = next != nil
	w.mu.Unlock()
	if next != nil {
		next.wake <- true
	}
	return r.err
}

// takeBatch moves the next batch out of the queue. A rewrite gets a batch of its own, because encodeRewrite
// checks its entries against the log and would not see the effect of other requests in the same batch.
func (w *WAL) takeBatch() {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, bytes := 0, 0
	for ; n < len(w.queue); n++ {
		r := w.queue[n]
		if n > 0 && (r.op == opRewrite || w.queue[0].op == opRewrite || bytes+r.bytes > batchBytesMax) {
			break
		}
		bytes += r.bytes
	}
	w.batch = append(w.batch[:0], w.queue[:n]...)
	rest := copy(w.queue, w.queue[n:])
	clear(w.queue[rest:])
	w.queue = w.queue[:rest]
}

// commitBatch writes and syncs the batch before it becomes visible to readers and submitters, so every
// observed entry survives a power failure. Recovery sees the writes in the same order, so every acknowledged
// record precedes the end that it finds.
func (w *WAL) commitBatch() {
	err := w.ensureSpace()
	var buf []byte
	if err == nil {
		buf = w.encodeBatch()
		last := w.batch[len(w.batch)-1]
		closing := last.op == opClose && last.err == nil
		if len(buf) > recordHeaderBytes || closing {
			err = w.write(buf)
		}
		if err != nil {
			w.rollBackBatch()
		}
	}
	for _, r := range w.batch {
		r.done = true
		if err != nil && r.err == nil {
			r.err = err
		}
	}
	if err == nil {
		w.applyBatch()
	}
}

func (w *WAL) switchToFile(f *walFile) {
	if w.off > headerBytes {
		w.prevSeq, w.prevEnd = w.file.seq, w.off
	}
	w.file, w.off, w.needsNewFile = f, headerBytes, false
	w.pages.reset(f.header)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.files = append(w.files, f)
}

func (w *WAL) appendBatchRecord(dst []byte) []byte {
	return appendControlRecord(dst, kindBatch, w.prevSeq, uint64(w.off), uint64(w.prevEnd), w.file.seed)
}

// encodeBatch returns the batch's records, and fills w.batchRefs.
func (w *WAL) encodeBatch() []byte {
	buf := w.appendBatchRecord(w.pages.appendSlice())
	w.batchRefs = w.batchRefs[:0]
	for _, r := range w.batch {
		if r.err == nil && r.previous != nil {
			r.err = r.previous.err // its entries would follow a gap, which discards the log before it
		}
		if r.err != nil || r.group == nil {
			continue
		}
		r.prevState = r.group.writeState
		switch r.op {
		case opStore:
			buf = w.encodeStore(buf, r)
		case opDelete:
			buf = w.encodeDelete(buf, r)
		case opRewrite:
			buf = w.encodeRewrite(buf, r)
		case opDrop:
			buf = w.encodeDrop(buf, r.group)
		}
	}
	return buf
}

func (w *WAL) addRef(bufOffset int, l *raft.Log) {
	w.batchRefs = append(w.batchRefs, entryRef{
		term: l.Term, file: w.file, off: uint32(w.off + int64(bufOffset)), size: uint32(len(l.Data) + len(l.Extensions)),
	})
}

func (w *WAL) encodeStore(buf []byte, r *request) []byte {
	g, seed := r.group, w.file.seed
	for _, l := range r.logs {
		switch {
		case g.nextIndex == 0:
			g.firstIndex = l.Index
		case l.Index > g.nextIndex: // a snapshot covers all earlier entries
			buf = appendControlRecord(buf, kindTruncPrefix, g.gid, l.Index-1, 0, seed)
			g.firstIndex = l.Index
		case l.Index < g.nextIndex:
			buf = appendControlRecord(buf, kindTruncSuffix, g.gid, l.Index, 0, seed)
			g.firstIndex = min(g.firstIndex, l.Index)
		}
		w.addRef(len(buf), l)
		buf = appendEntry(buf, kindEntry, g.gid, l, seed)
		g.nextIndex = l.Index + 1
	}
	w.setSuffixDeleted(g, false)
	return buf
}

func (w *WAL) encodeDelete(buf []byte, r *request) []byte {
	g := r.group
	switch {
	case g.nextIndex == 0 || r.first > r.last || r.last < g.firstIndex || r.first >= g.nextIndex:
		return buf // nothing to delete
	case r.first <= g.firstIndex:
		r.deletion = deletion{kindTruncPrefix, min(r.last, g.nextIndex-1)}
		g.firstIndex = r.deletion.index + 1
		if g.firstIndex == g.nextIndex {
			g.nextIndex = 0
		}
	case r.last >= g.nextIndex-1:
		r.deletion = deletion{kindTruncSuffix, r.first}
		g.nextIndex = r.first
		w.setSuffixDeleted(g, true)
	default:
		r.err = fmt.Errorf("the log has entries %d..%d: that is neither its beginning nor its end", g.firstIndex, g.nextIndex-1)
		return buf
	}
	return appendControlRecord(buf, r.deletion.kind, g.gid, r.deletion.index, 0, w.file.seed)
}

// write appends buf to the file and syncs it, under the watchdog. After an error the kernel may mark
// unwritten pages clean, so the WAL fails permanently. The exception is a write rejected by a full disk,
// possible where preallocation is unsupported: it only abandons the file.
func (w *WAL) write(buf []byte) error {
	w.watchdog.begin()
	start := time.Now()
	aligned, from := w.pages.withPrefix(w.padToPage(buf)), w.off-w.off%vfs.PageBytes
	written, err := w.syncer.Write(w.file.f, aligned, from)
	diskFull := !written && vfs.IsFull(err)
	w.watchdog.end()
	switch {
	case diskFull && !w.batchReplacesSuffix():
		// Part of this write may be on disk, and recovery must not reach it. The next write starts a new
		// file, which records where this one ends.
		w.needsNewFile = true
		if err := w.removeActiveFileIfEmpty(); err != nil {
			return w.fail(err)
		}
		return w.reportDiskFull(err)
	case err != nil:
		return w.fail(fmt.Errorf("%s: %w", w.file.path, err))
	}
	w.file.writtenTo = max(w.file.writtenTo, from+int64(len(aligned)))
	w.pages.advance(len(buf))
	if w.off += int64(len(buf)); !w.file.hasRecords.Load() {
		w.file.hasRecords.Store(true)
		w.recycler.wake()
	}

	took := time.Since(start)
	w.writeCount.Add(1)
	w.writeNanos.Add(int64(took))
	w.bytesWritten.Add(uint64(len(buf)))
	w.opts.reportWrite(took)
	return nil
}

// padToPage extends buf with zeros to a page boundary, as direct I/O requires. Blocks that were never written are
// zeroed in larger steps, because the first write to a block changes file system metadata, which doubles the
// time of the sync.
//
// Padding is safe: no valid record lies beyond the end of the log, and recovery finds zeros there, as in a
// new file. The next write starts at the unpadded end.
func (w *WAL) padToPage(buf []byte) []byte {
	end, step := w.off+int64(len(buf)), int64(vfs.PageBytes)
	if end > w.file.writtenTo {
		step = max(step, min(zeroFillBytes, w.opts.FileBytes/64))
	}
	to := min((end+step-1)/step*step, w.file.size)
	return append(buf, make([]byte, max(0, to-end))...)
}

func (w *WAL) fail(err error) error {
	w.writeErr = fmt.Errorf("write the log: %w", err)
	w.opts.Fatal(w.writeErr)
	return w.writeErr
}

// applyBatch makes the written batch visible in the groups' logs.
func (w *WAL) applyBatch() {
	refs := w.batchRefs
	entriesReleased := false
	for _, r := range w.batch {
		if r.err != nil || r.group == nil {
			continue
		}
		switch g := r.group; r.op {
		case opStore:
			w.applyEntries(g, r.logs, refs)
			refs = refs[len(r.logs):]
		case opDelete:
			w.applyDeletion(g, r.deletion)
			entriesReleased = true
		case opRewrite:
			w.applyRewrite(g, r.rewrites)
			entriesReleased = true
		case opDrop:
			w.applyDrop(g)
			entriesReleased = true
		}
	}
	w.trimCaches()
	if entriesReleased {
		w.recycler.wake()
	}
}

// trimCaches evicts the oldest entries of the largest cache until the total is within CacheBytes.
func (w *WAL) trimCaches() {
	for w.cachedBytes.Bytes() > w.opts.CacheBytes {
		largest := slices.MaxFunc(w.allGroups(), func(a, b *GroupLog) int { return cmp.Compare(a.tail.size(), b.tail.size()) })
		largest.tail.evictOldest()
	}
}

func (w *WAL) applyEntries(g *GroupLog, logs []*raft.Log, refs []entryRef) {
	if w.opts.CacheBytes > 0 { // update the cache first: it may hold the entries being replaced
		g.tail.add(logs)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, l := range logs {
		g.putLast(l.Index, refs[i])
	}
}

func (w *WAL) applyDeletion(g *GroupLog, d deletion) {
	// Update the cache first, so that it never serves a deleted entry.
	switch d.kind {
	case kindTruncPrefix:
		g.tail.evict(d.index)
	case kindTruncSuffix:
		g.tail.deleteRange(d.index, math.MaxUint64)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch d.kind {
	case kindTruncPrefix:
		g.dropTo(d.index)
	case kindTruncSuffix:
		g.dropFrom(d.index)
	}
}
