package raftlog

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"warren/storage/vfs"
)

// request is something to be written. It is its maker's again after wake.
type request struct {
	group       *GroupLog
	op          requestOp
	logs        []*raft.Log // opStore
	first, last uint64      // opDelete
	rewrites    []liveEntry // opRewrite
	bytes       int         // the room that it may take
	prevState   writeState  // the group's, before this was encoded

	// wake has room for one. True: nobody writes, do it; false: it is done.
	wake     chan bool
	done     bool // owned by whoever writes
	err      error
	deletion deletion // what opDelete came to
}

type requestOp uint8

const (
	opStore requestOp = iota
	opDelete
	opRewrite // in a write of its own
	opDrop
	opClose // nothing but to note what is synced
)

// deletion is what a DeleteRange means for a log as it is when it is written.
type deletion struct {
	kind  kind // 0: nothing
	index uint64
}

// submit has r written, and answers when it is on disk. The last request is
// the one that goes with closing the WAL.
func (w *WAL) submit(r *request, last bool) error {
	r.wake = make(chan bool, 1)
	w.mu.Lock()
	if w.closed {
		w.mu.Unlock()
		return ErrClosed
	}
	w.closed = last
	w.queue = append(w.queue, r)
	wait := w.writing
	w.writing = true
	w.mu.Unlock()
	if wait && !<-r.wake {
		return r.err
	}
	for !r.done { // once: r is the first in the queue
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
	if len(w.queue) > 0 {
		next = w.queue[0]
	}
	w.writing = next != nil
	w.mu.Unlock()
	if next != nil {
		next.wake <- true
	}
	return r.err
}

// takeBatch moves the next batch out of the queue. What is carried was found to be
// needed before anything else in its batch would be in effect: it goes alone.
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

// commitBatch writes the batch, syncs it, and only then lets the logs show it and
// its makers go on: whoever hears of an entry, by an answer or by a read, hears
// of what a power cut leaves. Every reader of the file after a crash sees the
// writes in this order, so what was answered is below the end that it finds.
func (w *WAL) commitBatch() {
	err := w.ensureSpace()
	var buf []byte
	if err == nil {
		buf = w.encode()
		last := w.batch[len(w.batch)-1]
		closing := last.op == opClose && last.err == nil
		if len(buf) > recordHead || closing {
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

// switchToFile makes f the file that is written to.
func (w *WAL) switchToFile(f *walFile) {
	if w.off > headerBytes {
		w.prevSeq, w.prevEnd = w.file.seq, w.off
	}
	w.file, w.off, w.abandoned = f, headerBytes, false
	w.pages.reset(f.header)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.files = append(w.files, f)
}

func (w *WAL) appendBatch(dst []byte) []byte {
	return appendMark(dst, kindBatch, w.prevSeq, uint64(w.off), uint64(w.prevEnd), w.file.seed)
}

// encode makes the batch's records, and refs of its entries.
func (w *WAL) encode() []byte {
	buf := w.appendBatch(w.pages.appendSlice())
	w.batchRefs = w.batchRefs[:0]
	for _, r := range w.batch {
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

func (w *WAL) addRef(at int, l *raft.Log) {
	w.batchRefs = append(w.batchRefs, ref{
		term: l.Term, file: w.file, off: uint32(w.off + int64(at)), size: uint32(len(l.Data) + len(l.Extensions)),
	})
}

func (w *WAL) encodeStore(buf []byte, r *request) []byte {
	g, seed := r.group, w.file.seed
	for _, l := range r.logs {
		switch {
		case g.next == 0:
			g.begin = l.Index
		case l.Index > g.next: // a snapshot stands for all before it
			buf = appendMark(buf, kindTruncPrefix, g.gid, l.Index-1, 0, seed)
			g.begin = l.Index
		case l.Index < g.next:
			buf = appendMark(buf, kindTruncSuffix, g.gid, l.Index, 0, seed)
			g.begin = min(g.begin, l.Index)
		}
		w.addRef(len(buf), l)
		buf = appendEntry(buf, kindEntry, g.gid, l, seed)
		g.next = l.Index + 1
	}
	w.setTruncated(g, false)
	return buf
}

func (w *WAL) encodeDelete(buf []byte, r *request) []byte {
	g := r.group
	switch {
	case g.next == 0 || r.first > r.last || r.last < g.begin || r.first >= g.next:
		return buf // nothing is there
	case r.first <= g.begin:
		r.deletion = deletion{kindTruncPrefix, min(r.last, g.next-1)}
		g.begin = r.deletion.index + 1
		if g.begin == g.next {
			g.next = 0
		}
	case r.last >= g.next-1:
		r.deletion = deletion{kindTruncSuffix, r.first}
		g.next = r.first
		w.setTruncated(g, true)
	default:
		r.err = fmt.Errorf("the log has entries %d..%d: that is neither its beginning nor its end", g.begin, g.next-1)
		return buf
	}
	return appendMark(buf, r.deletion.kind, g.gid, r.deletion.index, 0, w.file.seed)
}

// write puts buf at the end of the file and syncs it, under the watchdog. After
// an error the kernel may call pages clean that it could not write: nothing is
// written any more. Only a full disk that refuses the write itself, which can
// be where blocks cannot be reserved, costs no more than the file.
func (w *WAL) write(buf []byte) error {
	w.watchdog.begin()
	start := time.Now()
	aligned, from := w.pages.withPrefix(w.pad(buf)), w.off-w.off%vfs.PageBytes
	written, err := w.syncer.Write(w.file.f, aligned, from)
	diskFull := !written && vfs.IsFull(err)
	w.watchdog.end()
	switch {
	case diskFull && !w.batchReplacesSuffix():
		// The file may hold records of this write behind its end, which a later
		// write must not lead recovery to: the next one begins a file, and that
		// says where this one ends.
		w.abandoned = true
		if err := w.dropUnused(); err != nil {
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
	w.rounds.Add(1)
	w.writeNanos.Add(int64(time.Since(start)))
	w.written.Add(uint64(len(buf)))
	return nil
}

// pad has buf end where a page ends: only whole pages go past the operating
// system's cache. Blocks that were never written are written by the step: the first
// write to a block changes the file system's records of the file, and a sync that has
// to write these, too, takes twice as long.
//
// That is safe: behind the end of a file, nothing was ever written that counts, and
// what recovery finds there is zeros, as in a new file. The next write goes where buf
// ended.
func (w *WAL) pad(buf []byte) []byte {
	end, step := w.off+int64(len(buf)), int64(vfs.PageBytes)
	if end > w.file.writtenTo {
		step = max(step, min(zeroFillBytes, w.opts.FileBytes/64))
	}
	to := min((end+step-1)/step*step, w.file.size)
	return append(buf, make([]byte, max(0, to-end))...)
}

func (w *WAL) fail(err error) error {
	w.failed = fmt.Errorf("write the log: %w", err)
	w.opts.Fatal(w.failed)
	return w.failed
}

// applyBatch shows the logs what was written.
func (w *WAL) applyBatch() {
	refs := w.batchRefs
	shrunk := false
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
			shrunk = true
		case opRewrite:
			w.applyRewrite(g, r.rewrites)
			shrunk = true
		case opDrop:
			w.applyDrop(g)
			shrunk = true
		}
	}
	w.trimCaches()
	if shrunk {
		w.recycler.wake()
	}
}

// trimCaches has the oldest entries of the longest tail leave memory, until all tails together are
// within their bound.
func (w *WAL) trimCaches() {
	for w.cached.Bytes() > w.opts.CacheBytes {
		longest := slices.MaxFunc(w.allGroups(), func(a, b *GroupLog) int { return cmp.Compare(a.tail.size(), b.tail.size()) })
		longest.tail.evictOldest()
	}
}

func (w *WAL) applyEntries(g *GroupLog, logs []*raft.Log, refs []ref) {
	if w.opts.CacheBytes > 0 { // first: it may still have what these entries replace
		g.tail.add(logs)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, l := range logs {
		g.put(l.Index, refs[i])
	}
}

func (w *WAL) applyDeletion(g *GroupLog, d deletion) {
	// Memory first: an entry must not be found there that is going.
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
